import type { Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import { RateLimit } from '../../base/time/rate-limit.ts';
import { fullShare, lastResortShare, nearlyFullShare, shareOfHeap } from '../../base/heap-table.ts';
import { HeapBackstop, type WatchHeap } from './heap-backstop.ts';
import { findHeapShares, type HeapReading, type HeapShares, isLargeOwner } from './heap-guard.ts';
import { HeldItems, type RetainedItems } from './held-items.ts';
import { LateHandlers } from './late-handlers.ts';
import { LeftoverDevices } from './leftover-devices.ts';
import { findQueuePressure, type MemoryReading, type QueuePressure } from './memory-guard.ts';
import { OpenRequests } from './open-requests.ts';
import { RecordBytes, type RecordGrowth, type RecordCapacity } from './record-bytes.ts';
import { UsageMeter } from './usage-meter.ts';
import { type ResourceKind, type Payer, quotaNames, type Quotas } from './machine/quotas.ts';

/** The reason why an owner is refused: one of its quotas, or the heap of the node. */
export interface UsageRefusal {
  readonly owner: string;
  readonly limit: keyof Quotas | 'heap';
  readonly why: string;
}

/** Memory pressure from queued messages. Publishers are refused from `heavy`, and queues may not grow from `full`. */
export type QueueState = 'light' | 'heavy' | 'full';

export interface UsageDeps {
  readonly clock: Clock;
  /** Measures the heap. If undefined, only quotas cause refusals. */
  readonly readHeap?: (() => HeapReading) | undefined;
  /**
   * Measures the process's memory. If undefined, only quotas limit queued payloads, and device records are unlimited.
   */
  readonly readMemory?: (() => MemoryReading) | undefined;
  /** The size of the state store, if the node has one. */
  readonly readStore?: () => RecordCapacity | undefined;
  /** Reports full garbage collections. If undefined, the node never closes connections to free heap. */
  readonly watchHeap?: WatchHeap | undefined;
  /** Called when a connection of this owner is closed to free heap. */
  readonly onClosed?: (owner: string) => void;
  readonly onRefusal?: (refusal: UsageRefusal) => void;
  /** Called when a message is dropped although its publisher gets an acknowledgement. */
  readonly onLoss?: ((why: string) => void) | undefined;
}

/** The resource counts of one owner. */
interface Tally extends Record<ResourceKind, number> {
  /** Number of open holdings. */
  holdings: number;
  /** Estimated heap bytes of all holdings. */
  bytes: number;
  /** The part of `bytes` that queued messages use. */
  queueBytes: number;
  /** The part of `bytes` that outlives connections. */
  storedBytes: number;
  /** Messages that several sessions of the owner have queued. Each is charged only once. */
  sharedMessages?: Map<object, SharedMessage>;
  rate: RateLimit | undefined;
  /** The quota for which `rate` was created. */
  perSecond: number;
}

/** A message that is charged once, with the number of references to it from one owner's sessions. */
interface SharedMessage {
  readonly holding: Holding;
  count: number;
}

const readPeriodMs = 100;
const sweepPeriodMs = 60_000;
/** How long the publishers of other owners wait for full queues. A subscriber can restart in this time. */
const publisherWaitMs = 30_000;
/** Time without full queues after which other owners can be made to wait again. */
const publisherWaitCooldownMs = 600_000;
/**
 * A response stream that holds at most this many bytes is exempt from the per-owner limit on open requests, so that one
 * large stream does not make the owner's small ones fail.
 */
const smallStreamBytes = 65_536;
/** Bytes that a connection may always retain beyond its fixed cost, even while its owner is refused. */
const freeRetainedBytes = 4096;
const noShares: HeapShares = { used: 0, withReserve: 0 };

/**
 * Resource accounting and admission control for one node. Entry points, such as the MQTT broker and the console, call
 * it before they accept a connection, session, filter, request or message from outside the cluster.
 *
 * Usage is charged to an *owner*: a login, or its tenant. A `Payer` is an owner with its quotas, and a *tally* is the
 * owner's current totals. Each connection, session or request charges through a `Holding`, which releases everything
 * when it closes.
 *
 * Work is refused for two reasons:
 * - A quota of the owner, or of the login within a tenant (`Payer.part`), would be exceeded.
 * - The heap or the process's memory is running out. How full it is, is expressed as a fraction (a *share*). From
 *   `nearlyFullShare`, the largest owners get nothing new; from `fullShare`, nobody does. Messages for the queues of
 *   MQTT sessions are refused last, because that loses them. If refusing is not enough, `HeapBackstop` closes
 *   connections.
 *
 * When another node fails, this node must load a part of its stored data. Most checks therefore count this node's
 * stored data twice, which keeps a *reserve* free.
 *
 * Byte counts are estimates, which are compared with a measurement at most `readPeriodMs` old. Invariants: a tally is
 * the sum of its owner's open holdings, and is never removed while one is open. Every refusal is reported to
 * `onRefusal`. See docs/decisions/0052-quotas.md.
 */
export class Usage {
  /** Limits handlers that outlive their callers. Undefined without `readHeap`. */
  readonly lateHandlers: LateHandlers | undefined;
  /** The heap that device records still take after their owners have disconnected. */
  readonly leftoverDevices = new LeftoverDevices();
  /** The size of the device records that this node owns, outside the heap. */
  readonly records = new RecordBytes();
  readonly #limitBytes: number | undefined;
  readonly #deps: UsageDeps;
  readonly #backstop: HeapBackstop | undefined;
  readonly #tallies = new Map<string, Tally>();
  readonly #meters = new Map<string, UsageMeter>();
  /** Estimated heap bytes of all owners. Holdings update this object directly. */
  readonly #totals = { all: 0, stored: 0, leftover: 0 };
  /** The contexts that all holdings outside tenants share, to save an object per holding. */
  readonly #contexts: Readonly<Record<'memory' | 'stored', HoldingContext>>;
  readonly #requests = new OpenRequests();
  #heap: HeapReading | undefined;
  /** Memory pressure from queued payloads at the last reading, if there was any. */
  #queuePressure: QueuePressure | undefined;
  #readAtMs = -Infinity;
  #sweptAtMs = -Infinity;
  /** When `mustOtherPublishersWait` was last called, and so when queues were last full. */
  #fullAtMs = -Infinity;
  /** End of the period in which the publishers of other owners wait for full queues. */
  #publishersWaitUntilMs = -Infinity;
  /** Cached size of the largest owner. Each reading resets it to `undefined`. */
  #largestBytes: number | undefined;

  constructor(deps: UsageDeps) {
    this.#deps = deps;
    this.#limitBytes = deps.readHeap?.().limitBytes;
    const onRefusal = (owner: string, why: string): void => void this.#report({ owner, limit: 'heap', why });
    this.lateHandlers = this.#limitBytes === undefined ? undefined : new LateHandlers(this.#limitBytes, onRefusal);
    const { clock, watchHeap, onClosed } = deps;
    const findFreeable = (owner: string): number => {
      const tally = this.#tallies.get(owner);
      return tally === undefined ? 0 : tally.bytes - tally.storedBytes;
    };
    const findStoredBytes = (): number => this.#totals.stored;
    this.#backstop =
      watchHeap && new HeapBackstop({ clock, watchHeap, onClosed, findFreeableBytes: findFreeable, findStoredBytes });
    const memory = {
      totals: this.#totals,
      isStored: false,
      loginHolding: undefined,
      backstop: this.#backstop,
      meter: undefined,
    };
    this.#contexts = { memory, stored: { ...memory, isStored: true } };
  }

  /** Returns how full the heap is, and first refreshes the readings if they are older than `readPeriodMs`. */
  #readHeapShares(): HeapShares {
    const { clock, readHeap, readMemory } = this.#deps;
    if (readHeap === undefined) return noShares;
    if (this.#heap === undefined || clock.now() - this.#readAtMs >= readPeriodMs) {
      this.#readAtMs = clock.now();
      this.#heap = readHeap();
      const memory = readMemory?.();
      this.#queuePressure = memory && findQueuePressure(memory, this.#tallies.values());
      if (memory !== undefined) this.records.measure(memory, this.#deps.readStore?.());
      this.#largestBytes = undefined;
      this.#sweep();
    }
    this.#totals.leftover = this.leftoverDevices.bytes;
    return findHeapShares(this.#heap, this.#totals);
  }

  /**
   * Starts counting for a connection or a session. `place` is `stored` for data that outlives connections. The holding
   * MUST be closed.
   */
  open(payer: Payer, place: 'memory' | 'stored' = 'memory'): Holding {
    const tally = this.#tallyOf(payer.owner);
    tally.holdings += 1;
    const loginHolding = payer.part && this.open(payer.part, place);
    const meter = this.#findMeter(payer);
    const sharedContext = this.#contexts[place];
    return new Holding(
      this,
      payer,
      tally,
      (loginHolding ?? meter) === undefined ? sharedContext : { ...sharedContext, loginHolding, meter },
    );
  }

  /** Traffic meters, by tenant. */
  get meters(): ReadonlyMap<string, UsageMeter> {
    return this.#meters;
  }

  #findMeter({ tenant }: Payer): UsageMeter | undefined {
    if (tenant === undefined) return undefined;
    let meter = this.#meters.get(tenant);
    if (meter === undefined) this.#meters.set(tenant, (meter = new UsageMeter(this.#deps.clock)));
    return meter;
  }

  /** Returns how much of one kind an owner holds now. Some kinds are counted only while a quota limits them. */
  countHeld(owner: string, kind: ResourceKind): number {
    return this.#tallies.get(owner)?.[kind] ?? 0;
  }

  /**
   * Charges the estimated heap bytes of a request until the returned function is called, which must happen exactly
   * once. Throws `overloaded`.
   */
  openRequest(payer: Payer, bytes: number): () => void {
    if (!this.#requests.isSmall(payer.owner, bytes)) throwRefusal(this.#findRequestRefusal(payer, bytes));
    return this.#chargeRequest(payer, bytes);
  }

  /**
   * Charges the items of a response stream to their reader, like a request. Returns `undefined` without `readHeap`. The
   * result MUST be closed.
   */
  holdItems(payer: Payer, retained: RetainedItems = 'last'): HeldItems | undefined {
    const limitBytes = this.#limitBytes;
    if (limitBytes === undefined) return undefined;
    const keep = (bytes: number): (() => void) => this.#chargeRequest(payer, bytes);
    const open = (bytes: number): (() => void) =>
      bytes <= smallStreamBytes && !this.#requests.isFull(limitBytes) ? keep(bytes) : this.openRequest(payer, bytes);
    return new HeldItems(
      { bytesMax: shareOfHeap('openRequestsOfOwner', limitBytes), charge: open, forceCharge: keep },
      retained,
    );
  }

  #chargeRequest(payer: Payer, bytes: number): () => void {
    const { owner } = payer;
    const holding = this.open(payer);
    // An amount of 0 charges only the bytes, and counts no connection.
    holding.add('connections', 0, bytes);
    this.#requests.add(owner, bytes);
    return () => {
      holding.close();
      this.#requests.add(owner, -bytes);
    };
  }

  #findRequestRefusal(payer: Payer, bytes: number): UsageRefusal | undefined {
    const { owner } = payer;
    if (this.#isHeapExhaustedFor(owner, 'connections')) return this.refuseByHeap(payer);
    if (this.#requests.hasCapacity(owner, bytes, this.#heap?.limitBytes ?? Infinity)) return undefined;
    const why = `open requests take too much of the heap, so ${nameOf(owner)} must wait for answers first`;
    return this.#report({ owner, limit: 'heap', why });
  }

  /** Returns the reason why the owner may not hold `amount` more, if there is one, and reports it. */
  findRefusal(payer: Payer, kind: ResourceKind, amount = 1): UsageRefusal | undefined {
    const refusal = this.#findQuotaRefusal(payer, kind, amount);
    return refusal ?? (this.#isHeapExhaustedFor(payer.owner, kind) ? this.refuseByHeap(payer) : undefined);
  }

  /** True if a quota leaves no room for one more. Unlike `findRefusal`, it ignores the heap and reports nothing. */
  isAtQuota({ owner, quotas, part }: Payer, kind: ResourceKind): boolean {
    if (this.countHeld(owner, kind) >= (quotas[quotaNames[kind]] ?? Infinity)) return true;
    return part !== undefined && this.isAtQuota(part, kind);
  }

  #findQuotaRefusal(payer: Payer, kind: ResourceKind, amount: number): UsageRefusal | undefined {
    const limit = quotaNames[kind];
    const max = payer.quotas[limit];
    if (max !== undefined && this.countHeld(payer.owner, kind) + amount > max) {
      return this.#refuseByQuota(payer, limit);
    }
    return payer.part && this.#findQuotaRefusal(payer.part, kind, amount);
  }

  /** Creates and reports a refusal for shortage of heap or memory. */
  refuseByHeap({ owner }: Payer): UsageRefusal {
    const isMemoryShortage = this.#findMemoryShares(owner).withReserve >= nearlyFullShare;
    const state = isMemoryShortage
      ? 'has nearly filled the memory of its machine or container'
      : 'is near its heap limit';
    const why = `the node ${state}, and takes nothing new from ${nameOf(owner)}`;
    return this.#report({ owner, limit: 'heap', why });
  }

  /** Checks whether device records are putting pressure on the memory or the state store. */
  hasHeavyRecords(): boolean {
    this.#readHeapShares();
    return this.records.isNearLimit;
  }

  /** Returns the reason why a device record may not grow, if there is one, and reports it. */
  findRecordRefusal(growth: RecordGrowth): UsageRefusal | undefined {
    if (!this.hasHeavyRecords() || this.records.hasCapacity(growth)) return undefined;
    const subject = growth.tenant === undefined ? 'they' : `those of tenant ${growth.tenant}`;
    const why = `the records of devices have nearly filled the memory or the state store of a node, so ${subject} cannot grow: remove devices or settings, or add memory or nodes`;
    return this.#report({ owner: '', limit: 'heap', why });
  }

  /** Reports a message that is dropped although its publisher gets an acknowledgement. */
  reportLoss(why: string): void {
    this.#deps.onLoss?.(why);
  }

  /** Checks whether the heap is currently too full to accept more from an owner. */
  isShortOfHeap(owner: string): boolean {
    return this.#isHeapExhaustedFor(owner, 'sessions');
  }

  /**
   * Checks whether an owner's connections may retain more memory. They may as long as the heap allows the owner new
   * connections.
   */
  hasCapacityToRetain(owner: string): boolean {
    return !this.#isHeapExhaustedFor(owner, 'connections');
  }

  /**
   * Checks whether an owner's queues are putting pressure on the heap or the process's memory. Its publishers are then
   * refused, before any message has to be dropped.
   */
  hasHeavyQueues(owner: string, threshold: number = nearlyFullShare): boolean {
    const queueBytes = this.#tallies.get(owner)?.queueBytes ?? 0;
    if (queueBytes === 0) return false;
    const { withReserve: withCopies } = this.#readHeapShares();
    if (this.#findMemoryShares(owner).withReserve >= threshold) return true;
    if (withCopies < threshold || this.#heap === undefined) return false;
    // Blame the queues only if they are large enough for a refusal to help, and the owner is among the largest. With 0
    // as the size of the largest owner, `isLargeOwner` tests only the minimum size.
    return isLargeOwner(queueBytes, 0, this.#heap) && this.#isAmongLargest(owner);
  }

  /**
   * Returns how full the process's memory was at the last reading, or zero if this owner's payloads are not a cause.
   */
  #findMemoryShares(owner: string): HeapShares {
    const pressure = this.#queuePressure;
    if (pressure === undefined) return noShares;
    return (this.#tallies.get(owner)?.queued ?? 0) >= pressure.ownerQueuedBytesMin ? pressure.shares : noShares;
  }

  /** Checks whether an owner's queues may not grow any further. */
  hasFullQueues(owner: string): boolean {
    return this.hasHeavyQueues(owner, fullShare);
  }

  /** Returns the state that currently applies to the largest owners, if they have large queues. */
  findQueueState(): QueueState {
    const withCopies = Math.max(this.#readHeapShares().withReserve, this.#queuePressure?.shares.withReserve ?? 0);
    if (withCopies < nearlyFullShare) return 'light';
    return withCopies < fullShare ? 'heavy' : 'full';
  }

  /**
   * While one owner's queues are full, decides whether the clients of other owners must wait before they publish to
   * those queues. Waiting loses no messages, but lets one stuck subscriber stall a whole fleet. So unless
   * `isIndefinite` is set, they wait for at most `publisherWaitMs`, and again only after no queue has been full for
   * `publisherWaitCooldownMs`. Call it only while there are full queues, because each call records that fact.
   */
  mustOtherPublishersWait(isIndefinite: boolean): boolean {
    const now = this.#deps.clock.now();
    if (now - this.#fullAtMs >= publisherWaitCooldownMs) this.#publishersWaitUntilMs = now + publisherWaitMs;
    this.#fullAtMs = now;
    return isIndefinite || now < this.#publishersWaitUntilMs;
  }

  /**
   * Like `findRefusal`, for a message that is about to be queued in a client's session, where a refusal drops it. While
   * publishers are made to wait (see `mustOtherPublishersWait`), few messages arrive, so those may use up the reserve
   * instead of being dropped.
   */
  findQueueingRefusal(payer: Payer, bytes: number, waitsIndefinitely: boolean): UsageRefusal | undefined {
    const refusal = this.#findQuotaRefusal(payer, 'queued', bytes);
    if (refusal !== undefined || !this.hasFullQueues(payer.owner)) return refusal;
    const hasCapacity = this.mustOtherPublishersWait(waitsIndefinitely) && !this.hasExhaustedReserve(payer.owner);
    return hasCapacity ? undefined : this.refuseByHeap(payer);
  }

  /**
   * Like `findQueueingRefusal`, for a durable MQTT session, which is on disk or strictly replicated. Its publishers
   * are refused much earlier, so a message that still arrives is already acknowledged, or is an MQTT will, which has no
   * publisher to refuse. It is dropped for lack of memory only when a crash is imminent.
   */
  findStrictRefusal(payer: Payer, bytes: number): UsageRefusal | undefined {
    const refusal = this.#findQuotaRefusal(payer, 'queued', bytes);
    return refusal ?? (this.hasExhaustedReserve(payer.owner, lastResortShare) ? this.refuseByHeap(payer) : undefined);
  }

  /**
   * Checks whether an owner's queues are full and have also used up the capacity that is reserved for the replicas of
   * other nodes.
   */
  hasExhaustedReserve(owner: string, threshold: number = fullShare): boolean {
    return (
      this.hasFullQueues(owner) &&
      Math.max(this.#readHeapShares().used, this.#findMemoryShares(owner).used) >= threshold
    );
  }

  #isHeapExhaustedFor(owner: string, kind: ResourceKind): boolean {
    // A refused message is lost, so messages are refused last, and only if that frees memory.
    if (kind === 'queued') return this.hasFullQueues(owner);
    if (this.#backstop?.refuses(owner) === true) return true;
    const { used, withReserve: withCopies } = this.#readHeapShares();
    // A new connection may use the reserve, because a client must connect to drain or end its stored session, which
    // frees memory.
    return (
      used >= fullShare ||
      ((kind === 'connections' ? used : withCopies) >= nearlyFullShare && this.#isAmongLargest(owner))
    );
  }

  /** Checks whether an owner is among the largest, which are refused first. */
  #isAmongLargest(owner: string): boolean {
    if (this.#heap === undefined) return false;
    if (this.#largestBytes === undefined) {
      this.#largestBytes = 0;
      for (const owners of [this.#tallies.keys(), this.leftoverDevices.owners()]) {
        for (const one of owners) this.#largestBytes = Math.max(this.#largestBytes, this.#chargedBytesOf(one));
      }
    }
    return isLargeOwner(this.#chargedBytesOf(owner), this.#largestBytes, this.#heap);
  }

  #chargedBytesOf(owner: string): number {
    return (this.#tallies.get(owner)?.bytes ?? 0) + this.leftoverDevices.bytesOf(owner);
  }

  findSizeRefusal(payer: Payer, bytes: number): UsageRefusal | undefined {
    if (bytes > (payer.quotas.messageBytesMax ?? bytes)) return this.#refuseByQuota(payer, 'messageBytesMax');
    return payer.part && this.findSizeRefusal(payer.part, bytes);
  }

  /**
   * Counts a message against the rate quota, or returns a refusal if it is too large or exceeds the rate. A tenant's
   * meter counts it in any case.
   */
  takeMessage(payer: Payer, bytes: number): UsageRefusal | undefined {
    this.#findMeter(payer)?.countIn(bytes);
    // Check the login first, so that its refused messages do not use up its tenant's rate.
    const refusal = this.findSizeRefusal(payer, bytes) ?? (payer.part && this.takeMessage(payer.part, bytes));
    if (refusal !== undefined || this.#rateOf(payer)?.take(this.#deps.clock.now()) !== false) return refusal;
    return this.#refuseByQuota(payer, 'messagesPerSecondMax');
  }

  /**
   * Counts messages from a client that can be slowed down instead of refused. Returns how many milliseconds it must
   * wait.
   */
  spendMessage(payer: Payer, count = 1): number {
    const rate = this.#rateOf(payer);
    const loginWaitMs = payer.part === undefined ? 0 : this.spendMessage(payer.part, count);
    if (rate === undefined) return loginWaitMs;
    const now = this.#deps.clock.now();
    rate.spend(count, now);
    return Math.max(loginWaitMs, rate.waitMs(now));
  }

  /** Returns the time until the owner's rate limit allows this many messages. */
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
    const existing = this.#tallies.get(owner);
    if (existing !== undefined) return existing;
    this.#sweep();
    const tally = { holdings: 0, bytes: 0, queueBytes: 0, storedBytes: 0, rate: undefined, perSecond: 0, ...noCounts };
    this.#tallies.set(owner, tally);
    return tally;
  }

  /** Removes the tallies of owners that have no holdings and whose rate limit has fully recovered. */
  #sweep(): void {
    const now = this.#deps.clock.now();
    if (now - this.#sweptAtMs < sweepPeriodMs) return;
    this.#sweptAtMs = now;
    this.leftoverDevices.sweep(now);
    for (const [owner, tally] of this.#tallies) {
      const isRateRecovering = tally.rate !== undefined && tally.rate.available(now) < tally.perSecond;
      if (tally.holdings === 0 && !isRateRecovering) this.#tallies.delete(owner);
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

/** The node-wide objects that a holding updates. */
interface HoldingContext {
  readonly totals: { all: number; stored: number };
  readonly isStored: boolean;
  /** The holding of `Payer.part`, which receives the same counts but no bytes. */
  readonly loginHolding: Holding | undefined;
  readonly backstop: HeapBackstop | undefined;
  readonly meter: UsageMeter | undefined;
}

/** The resources that one connection, session or request charges to its owner. `close` releases all of them. */
export class Holding {
  readonly usage: Usage;
  readonly payer: Payer;
  readonly #context: HoldingContext;
  readonly #counts: Record<ResourceKind, number> = { ...noCounts };
  /** Number of references to each shared message. */
  #sharedMessageCounts: Map<object, number> | undefined;
  /** The owner's counts. `undefined` once the holding is closed. */
  #tally: Tally | undefined;
  #bytes = 0;
  #queueBytes = 0;
  /** The part of `#bytes` that was charged through `tryRetain`. */
  #retainedBytes = 0;

  constructor(usage: Usage, payer: Payer, tally: Tally, context: HoldingContext) {
    this.usage = usage;
    this.payer = payer;
    this.#tally = tally;
    this.#context = context;
  }

  /** The traffic meter, if the owner is a tenant. */
  get meter(): UsageMeter | undefined {
    return this.#context.meter;
  }

  /** Estimated heap bytes charged to this holding. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Lets `HeapBackstop` close this external connection as a last resort. `close` MUST NOT wait for the client. */
  allowClosing(close: (why: string) => void): void {
    if (this.#tally !== undefined) this.#context.backstop?.add(this, close);
  }

  /**
   * Charges the heap bytes by which a connection grows or shrinks. Returns false, and charges nothing, if there is no
   * capacity for them.
   */
  tryRetain(bytes: number): boolean {
    const needsCapacity = bytes > 0 && this.#retainedBytes + bytes > freeRetainedBytes;
    if (needsCapacity && !this.usage.hasCapacityToRetain(this.payer.owner)) return false;
    this.#retainedBytes += bytes;
    this.add('connections', 0, bytes);
    return true;
  }

  findRefusal(kind: ResourceKind, amount = 1): UsageRefusal | undefined {
    return this.usage.findRefusal(this.payer, kind, amount);
  }

  /** Charges an amount and its estimated heap bytes. Negative numbers release them. Does nothing after `close`. */
  add(kind: ResourceKind, amount: number, bytes: number): void {
    if (this.#tally === undefined) return;
    this.#context.loginHolding?.add(kind, amount, 0);
    this.#counts[kind] += amount;
    this.#tally[kind] += amount;
    this.#addBytes(this.#tally, bytes);
    if (kind === 'connections') this.meter?.countConnections(amount);
    if (kind !== 'queued') return;
    this.#queueBytes += bytes;
    this.#tally.queueBytes += bytes;
  }

  /**
   * Adds or removes references to a message that other sessions may also hold. Its heap `bytes` are charged to the
   * owner's queues only once.
   */
  countSharedMessage(message: object, change: number, bytes: number): void {
    if (this.#tally === undefined) return;
    const referenceCounts = (this.#sharedMessageCounts ??= new Map<object, number>());
    const ownerMessages = (this.#tally.sharedMessages ??= new Map<object, SharedMessage>());
    const count = (referenceCounts.get(message) ?? 0) + change;
    if (count > 0) referenceCounts.set(message, count);
    else referenceCounts.delete(message);
    let entry = ownerMessages.get(message);
    if (entry === undefined) {
      entry = { holding: this.usage.open(this.payer, this.#context.isStored ? 'stored' : 'memory'), count: 0 };
      entry.holding.add('queued', 0, bytes);
      ownerMessages.set(message, entry);
    }
    entry.count += change;
    if (entry.count > 0) return;
    entry.holding.close();
    ownerMessages.delete(message);
  }

  /** Charges the record of a device, which outlives this holding. */
  chargeLeftover(device: string, bytes: number): void {
    if (this.#tally !== undefined) this.usage.leftoverDevices.markSeen(this.payer.owner, device, bytes);
  }

  /** Releases all charges. Idempotent. */
  close(): void {
    const tally = this.#tally;
    if (tally === undefined) return;
    for (const [message, count] of this.#sharedMessageCounts ?? []) this.countSharedMessage(message, -count, 0);
    this.#tally = undefined;
    this.#context.loginHolding?.close();
    this.#context.backstop?.remove(this);
    this.meter?.countConnections(-this.#counts.connections);
    tally.holdings -= 1;
    tally.queueBytes -= this.#queueBytes;
    for (const kind of heldKinds) tally[kind] -= this.#counts[kind];
    this.#addBytes(tally, -this.#bytes);
  }

  #addBytes(tally: Tally, bytes: number): void {
    const { totals: held, isStored } = this.#context;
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

/** All kinds of resources that an owner can hold. */
export const heldKinds: readonly ResourceKind[] = [
  'connections',
  'sessions',
  'filters',
  'devices',
  'queued',
  'retained',
];
const noCounts: Record<ResourceKind, number> = {
  connections: 0,
  sessions: 0,
  filters: 0,
  devices: 0,
  queued: 0,
  retained: 0,
};

/**
 * Returns the name that messages and the manual use for a quota, such as `retainedMax` for `retainedBytesMax`. The
 * longer name could be mistaken for the broker option `retainedBytesMax`.
 */
export function toQuotaName(field: string): string {
  return field.replace('BytesMax', 'Max');
}

/** Formats an owner for error messages. */
export function nameOf(owner: string): string {
  return owner === '' ? 'clients without a name' : owner.slice(0, 100);
}
