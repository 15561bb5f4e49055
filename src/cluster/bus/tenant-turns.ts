import { after, type CancelTimer, type Clock, setSharedTimer } from '../../base/clock.js';
import { BoundedQueue } from '../../base/collections/bounded-queue.js';
import type { Unlisten } from '../../base/listeners.js';
import { perClock } from '../../base/time/per-clock.js';
import { endTurnWith } from '../../base/time/slices.js';

/** The deliveries of one tenant in a turn of the event loop. Each takes up to 20 µs, and one commit of the registry waits for several turns. */
export const turnDeliveriesMax = 250;

/** Code that runs for the first time takes ten times as long, so this time ends the time slice of a tenant too. */
export const tenantSliceMs = 10;

/** Like `turnDeliveriesMax`, for the waiting messages of clients that connect again. They cannot wait for a later turn, so what is beyond this is dropped. */
export const takeoverDeliveriesMax = 4000;

/** The deliveries of one tenant that other nodes have not answered. They must cover a round trip. */
export const remoteDeliveriesMax = 2000;

/** A delivery that waits for its acknowledgement counts as this many, because it has promises and an id. */
export const keptDeliveryWeight = 10;

/** The work of a timer counts as this many deliveries. */
const timedWeight = 5;

/** A node that answers nothing, or a rule that gets no steps, holds the senders back for this long. Then they get another turn. */
const waitMsMax = 1000;

/** Why the senders of a tenant wait: its rules lack `steps`, its deliveries lack `answers`, or it uses up its time `slices`. */
export type WaitCause = 'steps' | 'answers' | 'slices';

/** What a tenant has used of the present turn. */
interface TimeSlice {
  deliveries: number;
  readonly sinceMs: number;
}

/** Deliveries of a tenant that have no answer yet. */
interface Unanswered {
  count: number;
  /** Set while they hold the senders back. Only the end of a turn clears it. */
  cancelWait: CancelTimer | undefined;
  /** They have held the senders back for `waitMsMax`. */
  isOverdue: boolean;
}

/**
 * Counts the deliveries of each tenant in the present turn of the event loop. A tenant chooses how many rules a message meets, and the bus cannot pause
 * between them, so the senders wait. They also wait while other nodes have many of their deliveries unanswered, and while their rules lack steps.
 * See docs/decisions/0071-share-of-rules.md.
 */
export class TenantTurns {
  readonly #clock: Clock;
  /** The end of a turn forgets overdue ones, and their late answers change nothing. */
  readonly #remote = new Map<string, Unanswered>();
  /** Counts the calls of `holdSenders`. None is forgotten. */
  readonly #holds = new Map<string, Unanswered>();
  readonly #slices = new Map<string, TimeSlice>();
  /** Senders wait only while the turn of their tenant is used up, so a new one cannot overtake them. */
  readonly #waiting = new Map<string, Set<() => void>>();
  /** Since when each of these sets has had senders. */
  readonly #waitingSinceMs = new WeakMap<object, number>();
  /** Work that the node has accepted already. No queue is empty. */
  readonly #works = new Map<string, BoundedQueue<() => void>>();
  /** Works and senders are first in turns, so that neither starves the other. */
  #areWorksFirst = false;
  #hasSkipped = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  count(tenant: string, deliveries: number): void {
    if (this.#slices.size === 0) endTurnWith(this.#clock, this.#renew);
    const slice = this.#slices.get(tenant);
    if (slice === undefined) this.#slices.set(tenant, { deliveries, sinceMs: this.#clock.now() });
    else slice.deliveries += deliveries;
  }

  /** The deliveries of a tenant in this turn. */
  countOf(tenant: string): number {
    return this.#slices.get(tenant)?.deliveries ?? 0;
  }

  /** Counts deliveries that another node or a sink has to answer. Returns what MUST be called once, when it has answered or never will. */
  countRemote(tenant: string, deliveries: number): () => void {
    const remote = this.#add(this.#remote, tenant, deliveries);
    if (remote.count >= remoteDeliveriesMax) this.#holdBack(tenant, remote);
    return () => this.#remove(remote, tenant, deliveries);
  }

  /** Lets the senders wait, from the end of this turn until the result is called. It MUST be called once. */
  holdSenders(tenant: string): () => void {
    const holds = this.#add(this.#holds, tenant, 1);
    this.count(tenant, 0);
    return () => this.#remove(holds, tenant, 1);
  }

  /** This turn has no capacity left. */
  isFull(tenant: string): boolean {
    const slice = this.#slices.get(tenant);
    if (slice === undefined) return false;
    return slice.deliveries >= turnDeliveriesMax || this.#clock.now() - slice.sinceMs >= tenantSliceMs;
  }

  /** The senders must wait. */
  isUsedUp(tenant: string): boolean {
    return (
      this.isFull(tenant) || (this.#remote.get(tenant)?.cancelWait ?? this.#holds.get(tenant)?.cancelWait) !== undefined
    );
  }

  /** Calls `proceed` in a later turn that has capacity, after those that have waited longer. Call it only while `isUsedUp`. */
  wait(tenant: string, proceed: () => void): Unlisten {
    const senders = this.#waiting.get(tenant) ?? new Set();
    if (!this.#waiting.has(tenant)) this.#waitingSinceMs.set(senders, this.#clock.now());
    this.#waiting.set(tenant, senders.add(proceed));
    return () => void senders.delete(proceed);
  }

  /** The tenants that have had waiting senders in each turn of this time. */
  findHeldBack(forMs: number): readonly { readonly tenant: string; readonly cause: WaitCause }[] {
    return [...this.#waiting].flatMap(([tenant, senders]) => {
      if (senders.size === 0 || this.#clock.now() - (this.#waitingSinceMs.get(senders) ?? Infinity) < forMs) return [];
      const isUnanswered = this.#remote.get(tenant)?.cancelWait !== undefined;
      return [{ tenant, cause: this.#holds.has(tenant) ? 'steps' : isUnanswered ? 'answers' : 'slices' } as const];
    });
  }

  /** Runs the work of a sender now, or when it has waited. The deliveries that it makes at once count before the next sender goes on. */
  admit<Result>(tenant: string | undefined, work: () => Result | Promise<Result>): Result | Promise<Result> {
    if (tenant === undefined || !this.isUsedUp(tenant)) return work();
    const attempt = async (): Promise<Result> => {
      // Work without receivers counts too, or all that has waited would run in one turn.
      this.count(tenant, 1);
      return work();
    };
    return new Promise((resolve) => void this.wait(tenant, () => resolve(attempt())));
  }

  /**
   * Runs work now or in a later turn that has capacity, in the order of these calls. It MUST count itself and MUST NOT throw, and its callers limit how much
   * waits. It does not wait for other nodes, or two nodes could wait for each other.
   */
  run(tenant: string, work: () => void): void {
    let works = this.#works.get(tenant);
    if (works === undefined && !this.isFull(tenant)) return work();
    if (works === undefined) this.#works.set(tenant, (works = new BoundedQueue(Infinity)));
    works.push(work);
  }

  /**
   * Makes the work of a timer wait like that of `run`, because a tenant can have hundreds that are due together. Calls while it waits add nothing. Timers
   * have time slices of their own, so that they neither wait behind a backlog nor starve it.
   */
  toTimedWork(tenant: string, work: () => void): () => void {
    const name = `timers of ${tenant}`;
    let isWaiting = false;
    const begin = (): void => {
      isWaiting = false;
      this.count(name, timedWeight);
      work();
    };
    return () => {
      if (isWaiting) return;
      isWaiting = true;
      this.run(name, begin);
    };
  }

  /** Like `run`, for work that follows a promise. It is counted as this number of deliveries. */
  awaitTurn(tenant: string, deliveries: number): Promise<void> {
    return new Promise((resolve) => {
      this.run(tenant, () => {
        this.count(tenant, deliveries);
        resolve();
      });
    });
  }

  #add(all: Map<string, Unanswered>, tenant: string, deliveries: number): Unanswered {
    const own = all.get(tenant) ?? { count: 0, cancelWait: undefined, isOverdue: false };
    all.set(tenant, own);
    own.count += deliveries;
    return own;
  }

  #remove(own: Unanswered, tenant: string, deliveries: number): void {
    own.count -= deliveries;
    if (own.count === 0 || own.cancelWait !== undefined) this.count(tenant, 0);
  }

  #holdBack(tenant: string, own: Unanswered): void {
    own.cancelWait ??= setSharedTimer(this.#clock, after(this.#clock.now(), waitMsMax), () => {
      own.isOverdue = true;
      this.count(tenant, 0);
    });
  }

  readonly #renew = (): void => {
    const [{ sinceMs } = { sinceMs: Infinity }] = this.#slices.values();
    // This turn is long enough without a second time slice.
    this.#hasSkipped = !this.#hasSkipped && this.#clock.now() - sinceMs >= 1.5 * tenantSliceMs;
    if (this.#hasSkipped) return endTurnWith(this.#clock, this.#renew);
    this.#slices.clear();
    for (const [tenant, remote] of this.#remote) {
      if (endWait(remote, remoteDeliveriesMax) || remote.count === 0) this.#remote.delete(tenant);
    }
    for (const [tenant, holds] of this.#holds) {
      const isOverdue = endWait(holds, 1);
      if (holds.count === 0) this.#holds.delete(tenant);
      else if (!isOverdue) this.#holdBack(tenant, holds);
    }
    this.#areWorksFirst = !this.#areWorksFirst;
    if (this.#areWorksFirst) this.#runWorks();
    this.#runSenders();
    this.#runWorks();
    for (const [tenant, holds] of this.#holds) if (holds.count > 0) this.#holdBack(tenant, holds);
  };

  #runWorks(): void {
    for (const [tenant, works] of this.#works) {
      while (works.size > 0 && !this.isFull(tenant)) works.shift()?.();
      if (works.size === 0) this.#works.delete(tenant);
    }
  }

  #runSenders(): void {
    for (const [tenant, senders] of this.#waiting) {
      for (const proceed of senders) {
        if (this.isUsedUp(tenant)) break;
        senders.delete(proceed);
        proceed();
      }
      if (senders.size === 0) this.#waiting.delete(tenant);
    }
  }
}

/** Lets the senders go on if the deliveries are few enough, or overdue. Returns true if they were overdue. */
function endWait(own: Unanswered, max: number): boolean {
  const { isOverdue } = own;
  if (own.count >= max && !isOverdue) return false;
  own.cancelWait?.();
  own.cancelWait = undefined;
  own.isOverdue = false;
  return isOverdue;
}

/** Those of the node that has this clock. */
export const tenantTurnsOf: (clock: Clock) => TenantTurns = perClock((clock) => new TenantTurns(clock));
