import { after, type Clock } from '../../base/clock.ts';
import type { Unlisten } from '../../base/listeners.ts';
import { changeShare, fullShare, lastResortShare, urgentShare } from '../../base/heap-table.ts';
import type { HeapReading } from './heap-guard.ts';
import type { Payer } from './machine/quotas.ts';

/** Calls the listener after each full garbage collection. */
export type WatchHeap = (listener: (reading: HeapReading) => void) => Unlisten;

/** A connection from outside the cluster. Links between nodes are not included. */
export interface OutsideConnection {
  /** The party that is charged for this connection's memory. */
  readonly payer: Payer;
  /** Heap bytes charged to this connection. */
  readonly bytes: number;
}

export interface BackstopDeps {
  readonly clock: Clock;
  readonly watchHeap: WatchHeap;
  /** Returns the charged bytes of an owner that closing its connections would free. */
  readonly findFreeableBytes: (owner: string) => number;
  /** Returns the charged bytes of all owners that outlive their connections. */
  readonly findStoredBytes: () => number;
  readonly onClosed: ((owner: string) => void) | undefined;
}

/** The reason that is sent to a client whose connection is closed. */
const closedForHeapMessage = 'the node is near its heap limit, and closes connections of its largest logins';

/** How long the selected owners are refused after a step, because disconnected clients reconnect immediately. */
const refusalDurationMs = 10_000;
/** Connections closed per batch. Batches are small, because each close can publish an MQTT will message. */
const closeBatchSize = 50;
const pauseMs = 10;

/**
 * Closes client connections as a last resort, so that a node does not crash when its heap fills up. Normally `Usage`
 * prevents that: it charges estimated heap bytes to each *owner* (a login, or its tenant) and refuses new work. This
 * class handles memory that `Usage` has not counted, or cannot refuse. It acts on the measured heap, and uses the
 * charges only to choose which owners to act against.
 *
 * It takes at most one step per full garbage collection, because only a collection shows what the previous step has
 * freed. The thresholds `fullShare`, `urgentShare` and `lastResortShare` are increasing fractions of the heap limit.
 * Above `fullShare`, the steps escalate: refuse the largest owners, then close a quarter of their connections, then
 * half of the rest at each further step. From `urgentShare`, the first step already closes connections. See
 * docs/decisions/0052-quotas.md.
 */
export class HeapBackstop {
  readonly #deps: BackstopDeps;
  readonly #connections = new Map<OutsideConnection, (why: string) => void>();
  /** Connections that are selected for closing and not closed yet. */
  readonly #connectionsToClose = new Set<OutsideConnection>();
  /** Owners that get no new resources until `#refusedUntilMs`. */
  readonly #refusedOwners = new Set<string>();
  #refusedUntilMs = -Infinity;
  #unwatch: Unlisten | undefined;
  /** True while the timer for the next batch of `#connectionsToClose` is pending. */
  #isClosing = false;
  /** The latest action taken since the heap was last below `fullShare`. */
  #stage: 'nothing' | 'refused' | 'closed' = 'nothing';
  /**
   * Baseline for detecting growth: the used fraction of the heap without stored data, at the last step or the last
   * measurement below `fullShare`. `Infinity` until the first measurement.
   */
  #baselineShare = Infinity;

  constructor(deps: BackstopDeps) {
    this.#deps = deps;
  }

  /**
   * Registers a connection. `close` MUST end it without waiting for the client. The caller MUST call `remove` when it
   * ends.
   */
  add(connection: OutsideConnection, close: (why: string) => void): void {
    this.#connections.set(connection, close);
    this.#unwatch ??= this.#deps.watchHeap((reading) => this.#onHeapReading(reading));
  }

  remove(connection: OutsideConnection): void {
    if (!this.#connections.delete(connection)) return;
    this.#connectionsToClose.delete(connection);
    if (this.#connections.size > 0) return;
    this.#unwatch?.();
    this.#unwatch = undefined;
  }

  /** Checks whether an owner is refused new resources, regardless of its charges. */
  refuses(owner: string): boolean {
    if (this.#refusedOwners.size > 0 && this.#deps.clock.now() >= this.#refusedUntilMs) this.#refusedOwners.clear();
    return this.#refusedOwners.has(owner);
  }

  /**
   * Decides after a full garbage collection whether to take the next step. Above `fullShare`, it does in three cases:
   * - The heap has grown since the last step.
   * - The last step closed connections and the heap has shrunk, so closing more is likely to help too.
   * - The heap has reached `lastResortShare`.
   *
   * Stored data, such as MQTT sessions, does not count as growth, because closing connections would not free it.
   */
  #onHeapReading({ liveBytes, limitBytes }: HeapReading): void {
    const usedShare = liveBytes / limitBytes;
    const shareWithoutStored = (liveBytes - this.#deps.findStoredBytes()) / limitBytes;
    const growth = shareWithoutStored - this.#baselineShare;
    if (usedShare < fullShare) {
      this.#stage = 'nothing';
      this.#baselineShare = shareWithoutStored;
      return;
    }
    const hasHelped = this.#stage === 'closed' && growth <= -changeShare;
    if (growth >= changeShare || hasHelped || usedShare >= lastResortShare) {
      this.#baselineShare = shareWithoutStored;
      this.#escalate(usedShare, hasHelped);
    } else if (this.#baselineShare === Infinity) this.#baselineShare = shareWithoutStored;
  }

  #escalate(usedShare: number, hasHelped: boolean): void {
    const previousStage = this.#stage;
    // If closing has not helped, the charges do not show where the memory is, so select all owners.
    const includesAllOwners =
      usedShare >= lastResortShare && previousStage === 'closed' && !hasHelped && this.#connectionsToClose.size === 0;
    const owners = this.#findOwners(includesAllOwners);
    const now = this.#deps.clock.now();
    if (now >= this.#refusedUntilMs) this.#refusedOwners.clear();
    this.#refusedUntilMs = now + refusalDurationMs;
    for (const { owner } of owners) this.#refusedOwners.add(owner);
    this.#stage = previousStage === 'nothing' && usedShare < urgentShare ? 'refused' : 'closed';
    if (this.#stage === 'refused') return;
    this.#selectForClosing(owners, previousStage === 'closed' ? 0.5 : 0.25);
    if (!this.#isClosing) this.#closeNextBatch();
  }

  /**
   * Returns the owners with at least half the charges of the largest, or all owners, largest first. Every connection
   * has a charge, so owners that hold nothing else rank by their number of connections.
   */
  #findOwners(includesAllOwners: boolean): readonly ConnectedOwner[] {
    const byName = new Map<string, ConnectedOwner>();
    for (const connection of this.#connections.keys()) {
      const { owner } = connection.payer;
      const entry = byName.get(owner);
      if (entry === undefined) {
        byName.set(owner, { owner, bytes: this.#deps.findFreeableBytes(owner), connections: [connection] });
      } else entry.connections.push(connection);
    }
    const all = [...byName.values()].toSorted((left, right) => right.bytes - left.bytes);
    const bytesMin = includesAllOwners ? 0 : (all[0]?.bytes ?? 0) / 2;
    return all.filter(({ bytes }) => bytes >= bytesMin);
  }

  /**
   * Selects this fraction of the connections for closing, the largest of each owner first. Every device can be an owner
   * with a single connection, and rounding up for each owner would then close all of them. So the rounding error is
   * carried over to the next owner.
   */
  #selectForClosing(owners: readonly ConnectedOwner[], fraction: number): void {
    let remainder = 0;
    for (const { connections } of owners) {
      const open = connections.filter((one) => !this.#connectionsToClose.has(one));
      remainder += open.length * fraction;
      const count = Math.max(0, Math.ceil(remainder));
      remainder -= count;
      for (const one of open.toSorted((left, right) => right.bytes - left.bytes).slice(0, count)) {
        this.#connectionsToClose.add(one);
      }
    }
  }

  #closeNextBatch(): void {
    const { clock, onClosed } = this.#deps;
    this.#isClosing = this.#connectionsToClose.size > 0;
    if (this.#isClosing) clock.setTimer(after(clock.now(), pauseMs), () => this.#closeNextBatch());
    let remaining = closeBatchSize;
    for (const connection of this.#connectionsToClose) {
      const close = this.#connections.get(connection);
      this.remove(connection);
      onClosed?.(connection.payer.owner);
      close?.(closedForHeapMessage);
      remaining -= 1;
      if (remaining === 0) return;
    }
  }
}

interface ConnectedOwner {
  readonly owner: string;
  readonly bytes: number;
  readonly connections: OutsideConnection[];
}
