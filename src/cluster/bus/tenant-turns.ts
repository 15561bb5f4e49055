/**
 * Keeps one tenant, a customer who shares the cluster, from monopolizing the event loop of a node. Work is measured in
 * *deliveries*: one message passed to one recipient, such as a rule. A *turn* is one iteration of the event loop, and a
 * tenant's *slice* is its budget of deliveries and time in that turn.
 */
import { after, type CancelTimer, type Clock, setSharedTimer } from '../../base/clock.ts';
import { BoundedQueue } from '../../base/collections/bounded-queue.ts';
import type { Unlisten } from '../../base/listeners.ts';
import { perClock } from '../../base/time/per-clock.ts';
import { endTurnWith } from '../../base/time/slices.ts';

/**
 * Maximum deliveries of one tenant per turn of the event loop. Each takes up to 20 µs. Turns must stay short, because
 * one write to the cluster's registry takes several of them.
 */
export const turnDeliveriesMax = 250;

/**
 * Time limit of a tenant's slice. The count alone is not enough, because code that runs for the first time takes ten
 * times as long.
 */
export const tenantSliceMs = 10;

/**
 * Replaces `turnDeliveriesMax` when an MQTT client reconnects and its old connection still has unprocessed messages.
 * The old connection is closing, so those cannot wait for a later turn. Up to this many deliveries are made
 * immediately, and the rest are dropped.
 */
export const takeoverDeliveriesMax = 4000;

/** Maximum deliveries of one tenant that other nodes have not acknowledged. It must be enough to cover a round trip. */
export const remoteDeliveriesMax = 2000;

/** A delivery that waits for its acknowledgement counts as this many, because it needs promises and an id. */
export const acknowledgedDeliveryWeight = 10;

/** The work of a timer counts as this many deliveries. */
const timerDeliveryWeight = 5;

/**
 * Maximum time for which an unresponsive node, or a rule that has used up its quota, blocks a tenant's senders. They
 * then get another turn.
 */
const waitMsMax = 1000;

/**
 * Why the senders of a tenant wait:
 * - `steps`: its rules have used up their quota of computation, which is measured in steps, so `holdSenders` is in
 *   effect.
 * - `answers`: too many of its deliveries are unacknowledged.
 * - `slices`: it uses up its time slice in each turn.
 */
export type WaitCause = 'steps' | 'answers' | 'slices';

/** A tenant's usage in the current turn. */
interface TimeSlice {
  deliveries: number;
  readonly sinceMs: number;
}

/**
 * A count that blocks a tenant's senders when it is too high: of unacknowledged deliveries, or of active calls of
 * `holdSenders`.
 */
interface SenderBlocker {
  count: number;
  /** Cancels the `waitMsMax` timer. Defined while the senders are blocked; only the end of a turn clears it. */
  cancelBlockTimer: CancelTimer | undefined;
  /** True once the senders have been blocked for `waitMsMax`. */
  isOverdue: boolean;
}

/**
 * Fair scheduling of tenants on one node. A tenant decides how many rules each message triggers, and the bus cannot
 * pause between the recipients of one message, so the tenant's next messages are delayed instead.
 *
 * Each tenant gets one time slice per turn of the event loop, limited by `turnDeliveriesMax` and `tenantSliceMs`. Two
 * kinds of callers wait for it:
 * - *Senders* (`admit`, `wait`) bring new messages: the MQTT broker, the device gateway and the console. They also
 *   wait, for at most `waitMsMax` at a time, while `remoteDeliveriesMax` deliveries are unacknowledged or `holdSenders`
 *   is in effect.
 * - *Work* (`run`) has been accepted already. It waits only for a slice, never for other nodes.
 *
 * At the end of a turn, `#renewSlices` resets the slices, checks the blocked tenants again, and resumes both kinds of
 * callers, each in FIFO order. So that an idle node does nothing, it is scheduled only by the first `count` of a turn.
 * Code that needs it without charging anything calls `count(tenant, 0)`. See docs/decisions/0071-share-of-rules.md.
 */
export class TenantTurns {
  readonly #clock: Clock;
  /**
   * Unacknowledged deliveries, by tenant. When the senders have been blocked for `waitMsMax`, the tenant's entry is
   * removed and counting starts again at 0. Acknowledgements that arrive later only change the removed entry.
   */
  readonly #unacknowledged = new Map<string, SenderBlocker>();
  /**
   * Active calls of `holdSenders`, by tenant. An entry stays after `waitMsMax`: the senders get one turn, and are then
   * blocked again.
   */
  readonly #holds = new Map<string, SenderBlocker>();
  readonly #slices = new Map<string, TimeSlice>();
  /**
   * Paused senders, by tenant, oldest first. Senders wait only while `mustWait` is true, so a new one cannot overtake
   * them.
   */
  readonly #pausedSenders = new Map<string, Set<() => void>>();
  /** The time since which each set in `#pausedSenders` has had senders. */
  readonly #pausedSinceMs = new WeakMap<object, number>();
  /** Accepted work that waits for a slice, by tenant. No queue in this map is empty. */
  readonly #queuedWork = new Map<string, BoundedQueue<() => void>>();
  /** Alternates each turn, so that neither queued work nor senders starve the other. */
  #isWorkFirst = false;
  /** True if the last `#renewSlices` postponed the new slices after a long turn. That never happens twice in a row. */
  #hasPostponedRenewal = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Charges deliveries to the tenant's slice of this turn. */
  count(tenant: string, deliveries: number): void {
    if (this.#slices.size === 0) endTurnWith(this.#clock, this.#renewSlices);
    const slice = this.#slices.get(tenant);
    if (slice === undefined) this.#slices.set(tenant, { deliveries, sinceMs: this.#clock.now() });
    else slice.deliveries += deliveries;
  }

  /** Returns the number of deliveries of a tenant in this turn. */
  countOf(tenant: string): number {
    return this.#slices.get(tenant)?.deliveries ?? 0;
  }

  /**
   * Counts deliveries that another node, or a stream, rule or bridge, must acknowledge. The returned function MUST be
   * called once, when it has done so or never will.
   */
  countUnacknowledged(tenant: string, deliveries: number): () => void {
    const unacknowledged = this.#addOutstanding(this.#unacknowledged, tenant, deliveries);
    if (unacknowledged.count >= remoteDeliveriesMax) this.#blockSenders(tenant, unacknowledged);
    return () => this.#removeOutstanding(unacknowledged, tenant, deliveries);
  }

  /**
   * Pauses the tenant's senders from the end of this turn until the returned function is called. It MUST be called
   * once.
   */
  holdSenders(tenant: string): () => void {
    const holds = this.#addOutstanding(this.#holds, tenant, 1);
    this.count(tenant, 0);
    return () => this.#removeOutstanding(holds, tenant, 1);
  }

  /** Checks whether the tenant has used up its slice of this turn. */
  isFull(tenant: string): boolean {
    const slice = this.#slices.get(tenant);
    if (slice === undefined) return false;
    return slice.deliveries >= turnDeliveriesMax || this.#clock.now() - slice.sinceMs >= tenantSliceMs;
  }

  /** Checks whether the tenant's senders must wait, for any reason. */
  mustWait(tenant: string): boolean {
    return (
      this.isFull(tenant) ||
      (this.#unacknowledged.get(tenant)?.cancelBlockTimer ?? this.#holds.get(tenant)?.cancelBlockTimer) !== undefined
    );
  }

  /**
   * Calls `proceed` in a later turn that has capacity, after the senders that have waited longer. Call it only while
   * `mustWait` is true.
   */
  wait(tenant: string, proceed: () => void): Unlisten {
    const senders = this.#pausedSenders.get(tenant) ?? new Set();
    if (!this.#pausedSenders.has(tenant)) this.#pausedSinceMs.set(senders, this.#clock.now());
    this.#pausedSenders.set(tenant, senders.add(proceed));
    return () => void senders.delete(proceed);
  }

  /** Returns the tenants that have had waiting senders continuously for at least `forMs`, with the cause. */
  findHeldBack(forMs: number): readonly { readonly tenant: string; readonly cause: WaitCause }[] {
    return [...this.#pausedSenders].flatMap(([tenant, senders]) => {
      if (senders.size === 0 || this.#clock.now() - (this.#pausedSinceMs.get(senders) ?? Infinity) < forMs) return [];
      const isUnacknowledged = this.#unacknowledged.get(tenant)?.cancelBlockTimer !== undefined;
      return [{ tenant, cause: this.#holds.has(tenant) ? 'steps' : isUnacknowledged ? 'answers' : 'slices' } as const];
    });
  }

  /**
   * Runs the work of a sender now, or after waiting for capacity. The deliveries that it makes synchronously are
   * counted before the next sender resumes.
   */
  admit<Result>(tenant: string | undefined, work: () => Result | Promise<Result>): Result | Promise<Result> {
    if (tenant === undefined || !this.mustWait(tenant)) return work();
    const attempt = async (): Promise<Result> => {
      // Count at least one delivery. Messages without recipients would otherwise cost nothing, and all that have waited
      // would run in one turn.
      this.count(tenant, 1);
      return work();
    };
    return new Promise((resolve) => void this.wait(tenant, () => resolve(attempt())));
  }

  /**
   * Runs work now or in a later turn that has capacity, in call order. The work MUST call `count` itself and MUST NOT
   * throw, and callers must limit how much they queue. It never waits for other nodes, because two nodes could then
   * deadlock.
   */
  run(tenant: string, work: () => void): void {
    let queue = this.#queuedWork.get(tenant);
    if (queue === undefined && !this.isFull(tenant)) {
      work();
      return;
    }
    if (queue === undefined) this.#queuedWork.set(tenant, (queue = new BoundedQueue(Infinity)));
    queue.push(work);
  }

  /**
   * Wraps a timer callback so that it is scheduled through `run`, because a tenant can have hundreds of timers that are
   * due together. Calls while it is queued are coalesced. A tenant's timers are accounted as if they were a separate
   * tenant, so that they neither wait behind its other queued work nor starve that.
   */
  toTimedWork(tenant: string, work: () => void): () => void {
    const timerBudgetKey = `timers of ${tenant}`;
    let isWaiting = false;
    const begin = (): void => {
      isWaiting = false;
      this.count(timerBudgetKey, timerDeliveryWeight);
      work();
    };
    return () => {
      if (isWaiting) return;
      isWaiting = true;
      this.run(timerBudgetKey, begin);
    };
  }

  /** Like `run`, for code that awaits the returned promise. Counts as the given number of deliveries. */
  awaitTurn(tenant: string, deliveries: number): Promise<void> {
    return new Promise((resolve) => {
      this.run(tenant, () => {
        this.count(tenant, deliveries);
        resolve();
      });
    });
  }

  #addOutstanding(byTenant: Map<string, SenderBlocker>, tenant: string, deliveries: number): SenderBlocker {
    const outstanding = byTenant.get(tenant) ?? { count: 0, cancelBlockTimer: undefined, isOverdue: false };
    byTenant.set(tenant, outstanding);
    outstanding.count += deliveries;
    return outstanding;
  }

  #removeOutstanding(outstanding: SenderBlocker, tenant: string, deliveries: number): void {
    outstanding.count -= deliveries;
    if (outstanding.count === 0 || outstanding.cancelBlockTimer !== undefined) this.count(tenant, 0);
  }

  #blockSenders(tenant: string, outstanding: SenderBlocker): void {
    outstanding.cancelBlockTimer ??= setSharedTimer(this.#clock, after(this.#clock.now(), waitMsMax), () => {
      outstanding.isOverdue = true;
      this.count(tenant, 0);
    });
  }

  readonly #renewSlices = (): void => {
    // The first slice in the map is the oldest, and tells how long this turn has been running. Without any, the turn
    // counts as short.
    const [{ sinceMs } = { sinceMs: Infinity }] = this.#slices.values();
    // If this turn is already long, postpone the new time slices to the next one.
    this.#hasPostponedRenewal = !this.#hasPostponedRenewal && this.#clock.now() - sinceMs >= 1.5 * tenantSliceMs;
    if (this.#hasPostponedRenewal) {
      endTurnWith(this.#clock, this.#renewSlices);
      return;
    }
    this.#slices.clear();
    for (const [tenant, unacknowledged] of this.#unacknowledged) {
      if (endWait(unacknowledged, remoteDeliveriesMax) || unacknowledged.count === 0) {
        this.#unacknowledged.delete(tenant);
      }
    }
    for (const [tenant, holds] of this.#holds) {
      const isOverdue = endWait(holds, 1);
      if (holds.count === 0) this.#holds.delete(tenant);
      else if (!isOverdue) this.#blockSenders(tenant, holds);
    }
    this.#isWorkFirst = !this.#isWorkFirst;
    // Whoever runs first may use up the new slices, so queued work and senders take turns at going first.
    if (this.#isWorkFirst) this.#runQueuedWork();
    this.#runSenders();
    this.#runQueuedWork();
    // Block the senders of all tenants that still have holds. That includes those whose `waitMsMax` had passed, and
    // which have just had their one turn.
    for (const [tenant, holds] of this.#holds) if (holds.count > 0) this.#blockSenders(tenant, holds);
  };

  #runQueuedWork(): void {
    for (const [tenant, queue] of this.#queuedWork) {
      while (queue.size > 0 && !this.isFull(tenant)) queue.shift()?.();
      if (queue.size === 0) this.#queuedWork.delete(tenant);
    }
  }

  #runSenders(): void {
    for (const [tenant, senders] of this.#pausedSenders) {
      for (const proceed of senders) {
        if (this.mustWait(tenant)) break;
        senders.delete(proceed);
        proceed();
      }
      if (senders.size === 0) this.#pausedSenders.delete(tenant);
    }
  }
}

/** Unblocks the senders if the count is below `max`, or the wait is overdue. Returns true if it was overdue. */
function endWait(outstanding: SenderBlocker, max: number): boolean {
  const { isOverdue } = outstanding;
  if (outstanding.count >= max && !isOverdue) return false;
  outstanding.cancelBlockTimer?.();
  outstanding.cancelBlockTimer = undefined;
  outstanding.isOverdue = false;
  return isOverdue;
}

/** Returns the scheduler of a node. The clock identifies the node. */
export const tenantTurnsOf: (clock: Clock) => TenantTurns = perClock((clock) => new TenantTurns(clock));
