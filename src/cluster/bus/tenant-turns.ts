import { after, type CancelTimer, type Clock, setSharedTimer } from '../../core/clock.js';
import type { Unlisten } from '../../core/listeners.js';
import { perClock } from '../../core/time/per-clock.js';
import { endTurnWith } from '../../core/time/slices.js';

/** The deliveries that the messages of one tenant may cause in a turn of the event loop. Each takes some microseconds. */
export const turnDeliveriesMax = 2000;

/** A delivery that waits for its acknowledgement counts as this many, because it has promises and an id. */
export const keptDeliveryWeight = 10;

/** A node that answers nothing holds the senders back for this long. Then they get another turn. */
const remoteWaitMs = 1000;

/** The deliveries of a tenant that other nodes have not answered. */
interface RemoteDeliveries {
  count: number;
  /** Set while they hold the senders back. Only the end of a turn clears it. */
  cancelWait: CancelTimer | undefined;
  /** They have held the senders back for `remoteWaitMs`. The end of the turn forgets them, and their late answers change nothing. */
  isOverdue: boolean;
}

/**
 * Counts the deliveries of each tenant in the present turn of the event loop. A tenant chooses how many rules a message meets, and the bus cannot pause
 * between them, so the senders wait. They also wait while other nodes have a whole turn of their deliveries unanswered. See docs/decisions/0071-share-of-rules.md.
 */
export class TenantTurns {
  readonly #clock: Clock;
  readonly #remote = new Map<string, RemoteDeliveries>();
  readonly #counts = new Map<string, number>();
  /** Senders wait only while the turn of their tenant is used up, so a new one cannot overtake them. */
  readonly #waiting = new Map<string, Set<() => void>>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  count(tenant: string, deliveries: number): void {
    if (this.#counts.size === 0) endTurnWith(this.#clock, this.#renew);
    this.#counts.set(tenant, (this.#counts.get(tenant) ?? 0) + deliveries);
  }

  /** Counts deliveries that another node has to do. Returns what MUST be called once, when it has answered or never will. */
  countRemote(tenant: string, deliveries: number): () => void {
    const remote = this.#remote.get(tenant) ?? { count: 0, cancelWait: undefined, isOverdue: false };
    this.#remote.set(tenant, remote);
    remote.count += deliveries;
    if (remote.count >= turnDeliveriesMax) remote.cancelWait ??= this.#limitWait(tenant, remote);
    return () => {
      remote.count -= deliveries;
      if (remote.count === 0 || remote.cancelWait !== undefined) this.count(tenant, 0);
    };
  }

  isUsedUp(tenant: string): boolean {
    return (this.#counts.get(tenant) ?? 0) >= turnDeliveriesMax || this.#remote.get(tenant)?.cancelWait !== undefined;
  }

  /** Calls `proceed` in a later turn that has room, after those that have waited longer. Call it only while `isUsedUp`. */
  wait(tenant: string, proceed: () => void): Unlisten {
    const senders = this.#waiting.get(tenant) ?? new Set();
    this.#waiting.set(tenant, senders.add(proceed));
    return () => void senders.delete(proceed);
  }

  #limitWait(tenant: string, remote: RemoteDeliveries): CancelTimer {
    return setSharedTimer(this.#clock, after(this.#clock.now(), remoteWaitMs), () => {
      remote.isOverdue = true;
      this.count(tenant, 0);
    });
  }

  readonly #renew = (): void => {
    this.#counts.clear();
    for (const [tenant, remote] of this.#remote) {
      if (remote.count >= turnDeliveriesMax && !remote.isOverdue) continue;
      remote.cancelWait?.();
      remote.cancelWait = undefined;
      if (remote.count === 0 || remote.isOverdue) this.#remote.delete(tenant);
    }
    for (const [tenant, senders] of this.#waiting) {
      for (const proceed of senders) {
        if (this.isUsedUp(tenant)) break;
        senders.delete(proceed);
        proceed();
      }
      if (senders.size === 0) this.#waiting.delete(tenant);
    }
  };
}

/** Those of the node that has this clock. */
export const tenantTurnsOf: (clock: Clock) => TenantTurns = perClock((clock) => new TenantTurns(clock));
