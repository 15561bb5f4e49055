import { after, type Clock } from '../../base/clock.js';
import type { Unlisten } from '../../base/listeners.js';
import { changeShare, fullShare, lastShare, urgentShare } from '../../base/heap-table.js';
import type { HeapReading } from './heap-guard.js';
import type { Payer } from './machine/quotas.js';

/** Calls the listener after each full collection of garbage. */
export type WatchHeap = (listener: (reading: HeapReading) => void) => Unlisten;

/** A connection from outside. A link to another node of the cluster is none. */
export interface OutsideConnection {
  readonly payer: Payer;
  /** The bytes of the heap that it is charged with. */
  readonly bytes: number;
}

/** What the backstop needs. */
export interface BackstopDeps {
  readonly clock: Clock;
  readonly watchHeap: WatchHeap;
  /** The charges of an owner that end with its connections. */
  readonly weigh: (owner: string) => number;
  /** The charges of all owners that stay when connections end. */
  readonly findStoredBytes: () => number;
  readonly onClosed: ((owner: string) => void) | undefined;
}

/** The reason that a client gets. */
const closedForHeapText = 'the node is near its heap limit, and closes connections of its largest logins';

/** Closed clients come back at once. */
const refuseMs = 10_000;
/** Each connection can have a will. */
const closedPerTurn = 50;
const pauseMs = 10;

/**
 * Saves a node whose heap is filled by something that the heap guard has not counted, or cannot refuse. It goes by the measured heap, and uses the charges only
 * to choose. It takes one step for each full collection, because only that shows what the last step has freed. See docs/decisions/0052-quotas.md.
 */
export class HeapBackstop {
  readonly #deps: BackstopDeps;
  readonly #connections = new Map<OutsideConnection, (why: string) => void>();
  /** Chosen, and not closed yet. */
  readonly #due = new Set<OutsideConnection>();
  readonly #refused = new Set<string>();
  #refusedUntilMs = -Infinity;
  #unwatch: Unlisten | undefined;
  #isClosing = false;
  /** What it has done since the heap was last below `fullShare`. */
  #stage: 'nothing' | 'refused' | 'closed' = 'nothing';
  /** The share of the heap that is not stored, when the heap last had capacity or at the last step. */
  #mark = Infinity;

  constructor(deps: BackstopDeps) {
    this.#deps = deps;
  }

  /** `close` MUST end the connection without waiting for the client. The connection MUST be removed when it ends. */
  add(connection: OutsideConnection, close: (why: string) => void): void {
    this.#connections.set(connection, close);
    this.#unwatch ??= this.#deps.watchHeap((reading) => this.#judge(reading));
  }

  remove(connection: OutsideConnection): void {
    if (!this.#connections.delete(connection)) return;
    this.#due.delete(connection);
    if (this.#connections.size > 0) return;
    this.#unwatch?.();
    this.#unwatch = undefined;
  }

  /** Says whether an owner gets nothing new, whatever its charges are. */
  refuses(owner: string): boolean {
    if (this.#refused.size > 0 && this.#deps.clock.now() >= this.#refusedUntilMs) this.#refused.clear();
    return this.#refused.has(owner);
  }

  #judge({ liveBytes, limitBytes }: HeapReading): void {
    const share = liveBytes / limitBytes;
    const level = (liveBytes - this.#deps.findStoredBytes()) / limitBytes;
    const change = level - this.#mark;
    if (share < fullShare) {
      this.#stage = 'nothing';
      this.#mark = level;
      return;
    }
    const hasHelped = this.#stage === 'closed' && change <= -changeShare;
    if (change >= changeShare || hasHelped || share >= lastShare) {
      this.#mark = level;
      this.#step(share, hasHelped);
    } else if (this.#mark === Infinity) this.#mark = level;
  }

  #step(share: number, hasHelped: boolean): void {
    const before = this.#stage;
    // The memory is then not where the charges say.
    const meansAll = share >= lastShare && before === 'closed' && !hasHelped && this.#due.size === 0;
    const owners = this.#findOwners(meansAll);
    const now = this.#deps.clock.now();
    if (now >= this.#refusedUntilMs) this.#refused.clear();
    this.#refusedUntilMs = now + refuseMs;
    for (const { owner } of owners) this.#refused.add(owner);
    this.#stage = before === 'nothing' && share < urgentShare ? 'refused' : 'closed';
    if (this.#stage === 'refused') return;
    this.#choose(owners, before === 'closed' ? 0.5 : 0.25);
    if (!this.#isClosing) this.#closeDue();
  }

  /** The largest comes first. Each connection has a charge, so among owners with nothing else the number of connections decides. */
  #findOwners(meansAll: boolean): readonly ConnectedOwner[] {
    const byName = new Map<string, ConnectedOwner>();
    for (const connection of this.#connections.keys()) {
      const { owner } = connection.payer;
      const known = byName.get(owner);
      if (known === undefined) byName.set(owner, { owner, bytes: this.#deps.weigh(owner), connections: [connection] });
      else known.connections.push(connection);
    }
    const all = [...byName.values()].toSorted((left, right) => right.bytes - left.bytes);
    const leastBytes = meansAll ? 0 : (all[0]?.bytes ?? 0) / 2;
    return all.filter(({ bytes }) => bytes >= leastBytes);
  }

  /** Takes this part of the connections, the heaviest of each owner. It rounds over all owners, because each device can be one. */
  #choose(owners: readonly ConnectedOwner[], part: number): void {
    let owed = 0;
    for (const { connections } of owners) {
      const open = connections.filter((one) => !this.#due.has(one));
      owed += open.length * part;
      const count = Math.max(0, Math.ceil(owed));
      owed -= count;
      for (const one of open.toSorted((left, right) => right.bytes - left.bytes).slice(0, count)) this.#due.add(one);
    }
  }

  #closeDue(): void {
    const { clock, onClosed } = this.#deps;
    this.#isClosing = this.#due.size > 0;
    if (this.#isClosing) clock.setTimer(after(clock.now(), pauseMs), () => this.#closeDue());
    let left = closedPerTurn;
    for (const connection of this.#due) {
      const close = this.#connections.get(connection);
      this.remove(connection);
      onClosed?.(connection.payer.owner);
      close?.(closedForHeapText);
      left -= 1;
      if (left === 0) return;
    }
  }
}

interface ConnectedOwner {
  readonly owner: string;
  readonly bytes: number;
  readonly connections: OutsideConnection[];
}
