import type { Clock } from '../../base/clock.js';
import { ClusterError } from '../../base/errors.js';
import { RateLimit } from '../../base/time/rate-limit.js';
import { fullShare, lastShare, nearShare, shareOfHeap } from '../../base/heap-table.js';
import { HeapBackstop, type WatchHeap } from './heap-backstop.js';
import { findHeapShares, type HeapReading, type HeapShares, isLargeOwner } from './heap-guard.js';
import { HeldItems, type KeptItems } from './held-items.js';
import { LateHandlers } from './late-handlers.js';
import { LeftDevices } from './left-devices.js';
import { findQueuePressure, type MemoryReading, type QueuePressure } from './memory-guard.js';
import { OpenRequests } from './open-requests.js';
import { RecordBytes, type RecordGrowth, type RecordCapacity } from './record-bytes.js';
import { UsageMeter } from './usage-meter.js';
import { type Held, type Payer, quotaNames, type Quotas } from './machine/quotas.js';

/** Why an owner gets no more: a quota, or the heap of the node. */
export interface UsageRefusal {
  readonly owner: string;
  readonly limit: keyof Quotas | 'heap';
  readonly why: string;
}

/** See `Usage.hasHeavyQueues` and `Usage.hasFullQueues`. */
export type QueueState = 'light' | 'heavy' | 'full';

/** What the counts of a node need. */
export interface UsageDeps {
  readonly clock: Clock;
  /** Without it only quotas refuse. */
  readonly readHeap?: (() => HeapReading) | undefined;
  /** Without it only quotas limit the payloads in queues, and nothing limits the records of devices. */
  readonly readMemory?: (() => MemoryReading) | undefined;
  /** The size of the state store, if the node has one. */
  readonly readStore?: () => RecordCapacity | undefined;
  /** Without it the node closes no connection for its heap. */
  readonly watchHeap?: WatchHeap | undefined;
  /** A connection of this owner was closed for the heap. */
  readonly onClosed?: (owner: string) => void;
  readonly onRefusal?: (refusal: UsageRefusal) => void;
  /** A message was dropped although its publisher gets an acknowledgement. */
  readonly onLoss?: ((why: string) => void) | undefined;
}

/** The counts of one owner. */
interface Tally extends Record<Held, number> {
  holdings: number;
  bytes: number;
  /** The part of `bytes` that queued messages take. */
  queueBytes: number;
  /** The part of `bytes` that stays without connections. */
  storedBytes: number;
  /** See `Holding.share`. */
  shared?: Map<object, SharedMessage>;
  rate: RateLimit | undefined;
  perSecond: number;
}

/** A message, with the number of places where the sessions of one owner hold it. */
interface SharedMessage {
  readonly holding: Holding;
  count: number;
}

const readPeriodMs = 100;
const sweepPeriodMs = 60_000;
/** A subscriber can restart in this time. */
const holdMs = 30_000;
/** Other owners wait again only after this time without full queues. */
const holdPauseMs = 600_000;
/** A stream with so little goes on while a heavy one of its owner takes the capacity. */
const lightItemsBytes = 65_536;
/** A connection may keep so much beside its fixed cost, also while its owner gets nothing new. */
const freeKeptBytes = 4096;
const noShares: HeapShares = { used: 0, withCopies: 0 };

/** What each owner uses on this node. It decides by the quotas and by the heap. See docs/decisions/0052-quotas.md. */
export class Usage {
  /** Only if the node knows its heap. */
  readonly late: LateHandlers | undefined;
  readonly left = new LeftDevices();
  readonly records = new RecordBytes();
  readonly #limitBytes: number | undefined;
  readonly #deps: UsageDeps;
  readonly #backstop: HeapBackstop | undefined;
  readonly #tallies = new Map<string, Tally>();
  readonly #meters = new Map<string, UsageMeter>();
  readonly #held = { all: 0, stored: 0, left: 0 };
  /** All holdings outside of tenants share these. */
  readonly #places: Readonly<Record<'memory' | 'stored', HoldingPlace>>;
  readonly #requests = new OpenRequests();
  #heap: HeapReading | undefined;
  #pressure: QueuePressure | undefined;
  #readAtMs = -Infinity;
  #sweptAtMs = -Infinity;
  /** When queues were last full. */
  #fullAtMs = -Infinity;
  #holdUntilMs = -Infinity;
  /** `undefined` until it is needed after a reading. */
  #largestBytes: number | undefined;

  constructor(deps: UsageDeps) {
    this.#deps = deps;
    this.#limitBytes = deps.readHeap?.().limitBytes;
    const onRefusal = (owner: string, why: string): void => void this.#report({ owner, limit: 'heap', why });
    this.late = this.#limitBytes === undefined ? undefined : new LateHandlers(this.#limitBytes, onRefusal);
    const { clock, watchHeap, onClosed } = deps;
    const weigh = (owner: string): number => {
      const tally = this.#tallies.get(owner);
      return tally === undefined ? 0 : tally.bytes - tally.storedBytes;
    };
    const findStoredBytes = (): number => this.#held.stored;
    this.#backstop = watchHeap && new HeapBackstop({ clock, watchHeap, onClosed, weigh, findStoredBytes });
    const memory = { held: this.#held, isStored: false, part: undefined, backstop: this.#backstop, meter: undefined };
    this.#places = { memory, stored: { ...memory, isStored: true } };
  }

  #readShares(): HeapShares {
    const { clock, readHeap, readMemory } = this.#deps;
    if (readHeap === undefined) return noShares;
    if (this.#heap === undefined || clock.now() - this.#readAtMs >= readPeriodMs) {
      this.#readAtMs = clock.now();
      this.#heap = readHeap();
      const memory = readMemory?.();
      this.#pressure = memory && findQueuePressure(memory, this.#tallies.values());
      if (memory !== undefined) this.records.measure(memory, this.#deps.readStore?.());
      this.#largestBytes = undefined;
      this.#sweep();
    }
    this.#held.left = this.left.bytes;
    return findHeapShares(this.#heap, this.#held);
  }

  /** Begins to count for a connection or a session. The holding MUST be closed. */
  open(payer: Payer, place: 'memory' | 'stored' = 'memory'): Holding {
    const tally = this.#tallyOf(payer.owner);
    tally.holdings += 1;
    const part = payer.part && this.open(payer.part, place);
    const meter = this.#findMeter(payer);
    const usual = this.#places[place];
    return new Holding(this, payer, tally, (part ?? meter) === undefined ? usual : { ...usual, part, meter });
  }

  /** By tenant. */
  get meters(): ReadonlyMap<string, UsageMeter> {
    return this.#meters;
  }

  #findMeter({ tenant }: Payer): UsageMeter | undefined {
    if (tenant === undefined) return undefined;
    let meter = this.#meters.get(tenant);
    if (meter === undefined) this.#meters.set(tenant, (meter = new UsageMeter(this.#deps.clock)));
    return meter;
  }

  /** How much an owner holds now. Some kinds are counted only while a quota limits them. */
  countHeld(owner: string, kind: Held): number {
    return this.#tallies.get(owner)?.[kind] ?? 0;
  }

  /** Counts a request with its estimated bytes of the heap, until the returned function is called once. Throws `overloaded`. */
  openRequest(payer: Payer, bytes: number): () => void {
    if (!this.#requests.isSmall(payer.owner, bytes)) throwRefusal(this.#findRequestRefusal(payer, bytes));
    return this.#keepRequest(payer, bytes);
  }

  /** Counts the items of a stream for their reader like a request, if the node knows its heap. The result MUST be closed. */
  holdItems(payer: Payer, kept: KeptItems = 'last'): HeldItems | undefined {
    const limitBytes = this.#limitBytes;
    if (limitBytes === undefined) return undefined;
    const keep = (bytes: number): (() => void) => this.#keepRequest(payer, bytes);
    const open = (bytes: number): (() => void) =>
      bytes <= lightItemsBytes && !this.#requests.isFull(limitBytes) ? keep(bytes) : this.openRequest(payer, bytes);
    return new HeldItems({ bytesMax: shareOfHeap('openRequestsOfOwner', limitBytes), open, keep }, kept);
  }

  #keepRequest(payer: Payer, bytes: number): () => void {
    const { owner } = payer;
    const holding = this.open(payer);
    holding.add('connections', 0, bytes);
    this.#requests.add(owner, bytes);
    return () => {
      holding.close();
      this.#requests.add(owner, -bytes);
    };
  }

  #findRequestRefusal(payer: Payer, bytes: number): UsageRefusal | undefined {
    const { owner } = payer;
    if (this.#isShortFor(owner, 'connections')) return this.refuseByHeap(payer);
    if (this.#requests.hasCapacity(owner, bytes, this.#heap?.limitBytes ?? Infinity)) return undefined;
    const why = `open requests take too much of the heap, so ${nameOf(owner)} must wait for answers first`;
    return this.#report({ owner, limit: 'heap', why });
  }

  /** Says why the owner may not hold `amount` more, and reports it. */
  findRefusal(payer: Payer, kind: Held, amount = 1): UsageRefusal | undefined {
    const refusal = this.#findQuotaRefusal(payer, kind, amount);
    return refusal ?? (this.#isShortFor(payer.owner, kind) ? this.refuseByHeap(payer) : undefined);
  }

  #findQuotaRefusal(payer: Payer, kind: Held, amount: number): UsageRefusal | undefined {
    const limit = quotaNames[kind];
    const most = payer.quotas[limit];
    if (most !== undefined && this.countHeld(payer.owner, kind) + amount > most) {
      return this.#refuseByQuota(payer, limit);
    }
    return payer.part && this.#findQuotaRefusal(payer.part, kind, amount);
  }

  /** Reports that the heap is the reason of a refusal. */
  refuseByHeap({ owner }: Payer): UsageRefusal {
    const isMemory = this.#findMemoryShares(owner).withCopies >= nearShare;
    const state = isMemory ? 'has nearly filled the memory of its machine or container' : 'is near its heap limit';
    const why = `the node ${state}, and takes nothing new from ${nameOf(owner)}`;
    return this.#report({ owner, limit: 'heap', why });
  }

  /** Says whether the records of devices press on the memory. */
  hasHeavyRecords(): boolean {
    this.#readShares();
    return this.records.isShort;
  }

  /** Says why the record of a device may not grow, and reports it. */
  findRecordRefusal(growth: RecordGrowth): UsageRefusal | undefined {
    if (!this.hasHeavyRecords() || this.records.hasCapacity(growth)) return undefined;
    const whose = growth.tenant === undefined ? 'they' : `those of tenant ${growth.tenant}`;
    const why = `the records of devices have nearly filled the memory or the state store of a node, so ${whose} cannot grow: remove devices or settings, or add memory or nodes`;
    return this.#report({ owner: '', limit: 'heap', why });
  }

  /** Reports a message that is dropped although its publisher gets an acknowledgement. */
  reportLoss(why: string): void {
    this.#deps.onLoss?.(why);
  }

  /** Says whether the heap has no capacity for more of an owner now. */
  isShortOfHeap(owner: string): boolean {
    return this.#isShortFor(owner, 'sessions');
  }

  /** Says whether the connections of an owner may keep more than they do. That ends when it gets no new ones. */
  hasCapacityToKeep(owner: string): boolean {
    return !this.#isShortFor(owner, 'connections');
  }

  /** Says whether the queues of an owner press on the heap or on all memory. Its publishers are refused then, before any message must be dropped. */
  hasHeavyQueues(owner: string, share: number = nearShare): boolean {
    const queueBytes = this.#tallies.get(owner)?.queueBytes ?? 0;
    if (queueBytes === 0) return false;
    const { withCopies } = this.#readShares();
    if (this.#findMemoryShares(owner).withCopies >= share) return true;
    if (withCopies < share || this.#heap === undefined) return false;
    return isLargeOwner(queueBytes, 0, this.#heap) && this.#isLarge(owner);
  }

  /** How full all memory was at the last reading, if the payloads of this owner are a cause of that. */
  #findMemoryShares(owner: string): HeapShares {
    const pressure = this.#pressure;
    if (pressure === undefined) return noShares;
    return (this.#tallies.get(owner)?.queued ?? 0) >= pressure.queuedMin ? pressure.shares : noShares;
  }

  /** Says whether the queues of an owner may not grow any more. */
  hasFullQueues(owner: string): boolean {
    return this.hasHeavyQueues(owner, fullShare);
  }

  /** What the queues of the largest owners are now, if these have large ones. */
  findQueueState(): QueueState {
    const withCopies = Math.max(this.#readShares().withCopies, this.#pressure?.shares.withCopies ?? 0);
    if (withCopies < nearShare) return 'light';
    return withCopies < fullShare ? 'heavy' : 'full';
  }

  /**
   * Says whether the publishers of other owners must wait for full queues. Call it only while there are such queues. Unless `isForEver`, the wait is
   * short and rare, or one subscriber could stop a whole fleet.
   */
  holdsOtherOwners(isForEver: boolean): boolean {
    const now = this.#deps.clock.now();
    if (now - this.#fullAtMs >= holdPauseMs) this.#holdUntilMs = now + holdMs;
    this.#fullAtMs = now;
    return isForEver || now < this.#holdUntilMs;
  }

  /** Like `findRefusal`, for a stored message of a client. While all publishers are being stopped, it may also use the capacity of the copies of other nodes. */
  findLastRefusal(payer: Payer, bytes: number, holdsForEver: boolean): UsageRefusal | undefined {
    const refusal = this.#findQuotaRefusal(payer, 'queued', bytes);
    if (refusal !== undefined || !this.hasFullQueues(payer.owner)) return refusal;
    const hasCapacity = this.holdsOtherOwners(holdsForEver) && !this.hasUsedUp(payer.owner);
    return hasCapacity ? undefined : this.refuseByHeap(payer);
  }

  /** Like `findLastRefusal`, for a strict session. Its publishers are refused much earlier, so what still arrives has its acknowledgement, or is a will. */
  findStrictRefusal(payer: Payer, bytes: number): UsageRefusal | undefined {
    const refusal = this.#findQuotaRefusal(payer, 'queued', bytes);
    return refusal ?? (this.hasUsedUp(payer.owner, lastShare) ? this.refuseByHeap(payer) : undefined);
  }

  /** Says whether the queues of an owner are full, and have also taken the capacity of the copies of other nodes. */
  hasUsedUp(owner: string, share: number = fullShare): boolean {
    return this.hasFullQueues(owner) && Math.max(this.#readShares().used, this.#findMemoryShares(owner).used) >= share;
  }

  #isShortFor(owner: string, kind: Held): boolean {
    // A refused message is lost, so that comes last, and only where it helps.
    if (kind === 'queued') return this.hasFullQueues(owner);
    if (this.#backstop?.refuses(owner) === true) return true;
    const { used, withCopies } = this.#readShares();
    // Only a client that connects can empty or end its stored session.
    return used >= fullShare || ((kind === 'connections' ? used : withCopies) >= nearShare && this.#isLarge(owner));
  }

  #isLarge(owner: string): boolean {
    if (this.#heap === undefined) return false;
    if (this.#largestBytes === undefined) {
      this.#largestBytes = 0;
      for (const owners of [this.#tallies.keys(), this.left.owners()]) {
        for (const one of owners) this.#largestBytes = Math.max(this.#largestBytes, this.#weigh(one));
      }
    }
    return isLargeOwner(this.#weigh(owner), this.#largestBytes, this.#heap);
  }

  #weigh(owner: string): number {
    return (this.#tallies.get(owner)?.bytes ?? 0) + this.left.bytesOf(owner);
  }

  findSizeRefusal(payer: Payer, bytes: number): UsageRefusal | undefined {
    if (bytes > (payer.quotas.messageBytesMax ?? bytes)) return this.#refuseByQuota(payer, 'messageBytesMax');
    return payer.part && this.findSizeRefusal(payer.part, bytes);
  }

  /** Counts a message for the rate, unless it is too large or above it. The meter of a tenant counts it in any case. */
  takeMessage(payer: Payer, bytes: number): UsageRefusal | undefined {
    this.#findMeter(payer)?.countIn(bytes);
    // The part comes first, so that its refused messages cost the rest of its tenant nothing.
    const refusal = this.findSizeRefusal(payer, bytes) ?? (payer.part && this.takeMessage(payer.part, bytes));
    if (refusal !== undefined || this.#rateOf(payer)?.take(this.#deps.clock.now()) !== false) return refusal;
    return this.#refuseByQuota(payer, 'messagesPerSecondMax');
  }

  /** Counts messages of a client that can be slowed down. Returns how many milliseconds it must wait. */
  spendMessage(payer: Payer, count = 1): number {
    const rate = this.#rateOf(payer);
    const partMs = payer.part === undefined ? 0 : this.spendMessage(payer.part, count);
    if (rate === undefined) return partMs;
    const now = this.#deps.clock.now();
    rate.spend(count, now);
    return Math.max(partMs, rate.waitMs(now));
  }

  /** The time until the rate of the owner has capacity for this many messages. */
  findWaitMs(payer: Payer, count: number): number {
    return this.#rateOf(payer)?.waitMs(this.#deps.clock.now(), count) ?? 0;
  }

  #rateOf({ owner, quotas: { messagesPerSecondMax: perSecond } }: Payer): RateLimit | undefined {
    if (perSecond === undefined) return undefined;
    const tally = this.#tallyOf(owner);
    if (tally.perSecond !== perSecond) tally.rate = new RateLimit(perSecond);
    tally.perSecond = perSecond;
    return tally.rate;
  }

  #tallyOf(owner: string): Tally {
    const known = this.#tallies.get(owner);
    if (known !== undefined) return known;
    this.#sweep();
    const tally = { holdings: 0, bytes: 0, queueBytes: 0, storedBytes: 0, rate: undefined, perSecond: 0, ...noCounts };
    this.#tallies.set(owner, tally);
    return tally;
  }

  /** Forgets the owners that hold nothing and owe nothing of their rate. */
  #sweep(): void {
    const now = this.#deps.clock.now();
    if (now - this.#sweptAtMs < sweepPeriodMs) return;
    this.#sweptAtMs = now;
    this.left.sweep(now);
    for (const [owner, tally] of this.#tallies) {
      const owes = tally.rate !== undefined && tally.rate.available(now) < tally.perSecond;
      if (tally.holdings === 0 && !owes) this.#tallies.delete(owner);
    }
  }

  #refuseByQuota({ owner, quotas }: Payer, limit: keyof Quotas): UsageRefusal {
    const name = toQuotaName(limit);
    return this.#report({ owner, limit, why: `the quota ${name} of ${nameOf(owner)} is ${quotas[limit]}` });
  }

  #report(refusal: UsageRefusal): UsageRefusal {
    this.#deps.onRefusal?.(refusal);
    return refusal;
  }
}

/** The sums of a node that a holding adds to. */
interface HoldingPlace {
  readonly held: { all: number; stored: number };
  readonly isStored: boolean;
  /** That of `Payer.part`. */
  readonly part: Holding | undefined;
  readonly backstop: HeapBackstop | undefined;
  readonly meter: UsageMeter | undefined;
}

/** What one connection or session adds to the counts of its owner. */
export class Holding {
  readonly usage: Usage;
  readonly payer: Payer;
  readonly #place: HoldingPlace;
  readonly #own: Record<Held, number> = { ...noCounts };
  /** How often it holds each shared message. */
  #shared: Map<object, number> | undefined;
  #tally: Tally | undefined;
  #bytes = 0;
  #queueBytes = 0;
  #keptBytes = 0;

  constructor(usage: Usage, payer: Payer, tally: Tally, place: HoldingPlace) {
    this.usage = usage;
    this.payer = payer;
    this.#tally = tally;
    this.#place = place;
  }

  /** Only a tenant has one. */
  get meter(): UsageMeter | undefined {
    return this.#place.meter;
  }

  /** Its estimated bytes of the heap. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Says how the node closes this connection from outside when nothing else saves its heap. `close` MUST NOT wait for the client. */
  allowClosing(close: (why: string) => void): void {
    if (this.#tally !== undefined) this.#place.backstop?.add(this, close);
  }

  /** Counts bytes of the heap by which a connection grows or shrinks. Returns false, and counts nothing, if there is no capacity for them. */
  keep(bytes: number): boolean {
    const needsCapacity = bytes > 0 && this.#keptBytes + bytes > freeKeptBytes;
    if (needsCapacity && !this.usage.hasCapacityToKeep(this.payer.owner)) return false;
    this.#keptBytes += bytes;
    this.add('connections', 0, bytes);
    return true;
  }

  /** See `Usage.findRefusal`. */
  findRefusal(kind: Held, amount = 1): UsageRefusal | undefined {
    return this.usage.findRefusal(this.payer, kind, amount);
  }

  /** Counts an amount and its estimated bytes of the heap. Negative numbers give them back. After `close` it does nothing. */
  add(kind: Held, amount: number, bytes: number): void {
    if (this.#tally === undefined) return;
    this.#place.part?.add(kind, amount, 0);
    this.#own[kind] += amount;
    this.#tally[kind] += amount;
    this.#addBytes(this.#tally, bytes);
    if (kind === 'connections') this.meter?.countConnections(amount);
    if (kind !== 'queued') return;
    this.#queueBytes += bytes;
    this.#tally.queueBytes += bytes;
  }

  /** Takes or gives back a message that other sessions may hold too. Its `bytes` of the heap count once for the queues of the owner. */
  share(message: object, change: number, bytes: number): void {
    if (this.#tally === undefined) return;
    const own = (this.#shared ??= new Map<object, number>());
    const all = (this.#tally.shared ??= new Map<object, SharedMessage>());
    const count = (own.get(message) ?? 0) + change;
    if (count > 0) own.set(message, count);
    else own.delete(message);
    let entry = all.get(message);
    if (entry === undefined) {
      entry = { holding: this.usage.open(this.payer, this.#place.isStored ? 'stored' : 'memory'), count: 0 };
      entry.holding.add('queued', 0, bytes);
      all.set(message, entry);
    }
    entry.count += change;
    if (entry.count > 0) return;
    entry.holding.close();
    all.delete(message);
  }

  /** Counts the record of a device, which outlives this holding. */
  leave(device: string, bytes: number): void {
    if (this.#tally !== undefined) this.usage.left.see(this.payer.owner, device, bytes);
  }

  /** Gives everything back. Idempotent. */
  close(): void {
    const tally = this.#tally;
    if (tally === undefined) return;
    for (const [message, count] of this.#shared ?? []) this.share(message, -count, 0);
    this.#tally = undefined;
    this.#place.part?.close();
    this.#place.backstop?.remove(this);
    this.meter?.countConnections(-this.#own.connections);
    tally.holdings -= 1;
    tally.queueBytes -= this.#queueBytes;
    for (const kind of heldKinds) tally[kind] -= this.#own[kind];
    this.#addBytes(tally, -this.#bytes);
  }

  #addBytes(tally: Tally, bytes: number): void {
    const { held, isStored } = this.#place;
    this.#bytes += bytes;
    tally.bytes += bytes;
    held.all += bytes;
    if (!isStored) return;
    held.stored += bytes;
    tally.storedBytes += bytes;
  }
}

/** Throws `too-large` or `overloaded` for a refusal. */
export function throwRefusal(refusal: UsageRefusal | undefined): void {
  if (refusal === undefined) return;
  throw new ClusterError(refusal.limit === 'messageBytesMax' ? 'too-large' : 'overloaded', refusal.why, { ran: false });
}

/** All that an owner can hold. */
export const heldKinds: readonly Held[] = ['connections', 'sessions', 'filters', 'devices', 'queued', 'retained'];
const noCounts: Record<Held, number> = { connections: 0, sessions: 0, filters: 0, devices: 0, queued: 0, retained: 0 };

/** A quota as the manual names it. `retainedBytesMax` would also read as the option of the broker. */
export function toQuotaName(field: string): string {
  return field.replace('BytesMax', 'Max');
}

/** An owner as messages name it. */
export function nameOf(owner: string): string {
  return owner === '' ? 'clients without a name' : owner.slice(0, 100);
}
