import type { MonotonicMs } from '../../../base/clock.ts';
import type { Suspicion, Suspicions } from './suspicion.ts';
import type { SwimOptions } from './swim-options.ts';

/** The notices that are still to be sent for one suspicion. */
interface Schedule {
  left: number;
  /**
   * When the next notice is due. It is relative to the start of the suspicion, so that moving the start, as after a
   * stall of the event loop, moves the notices too.
   */
  nextAfterMs: number;
}

/**
 * Schedules repeated notices to a suspect, so that a few lost datagrams do not remove a live member. A notice is a
 * datagram that informs the member that it is suspected. A live member responds with a refutation, which ends the
 * suspicion.
 *
 * Gossip and probes are not enough in a partition: most transmissions of a refutation go to unreachable members, and
 * failed probes make this node slow down until a probe period is longer than a suspicion.
 */
export class SuspectNotices {
  readonly #isEnabled: boolean;
  readonly #suspicions: Suspicions;
  readonly #schedules = new Map<Suspicion, Schedule>();
  /** All suspicions that ever got a schedule, including those whose notices have all been sent. */
  readonly #scheduled = new WeakSet<Suspicion>();

  constructor(options: SwimOptions, suspicions: Suspicions) {
    // The option `buddy` enables notifying suspects, and `dogpile` enables repeating the notice.
    this.#isEnabled = options.dogpile && options.buddy;
    this.#suspicions = suspicions;
  }

  /** When `tick` has work to do. */
  get nextAt(): number {
    let next = Number.POSITIVE_INFINITY;
    for (const [{ startedAt }, { nextAfterMs }] of this.#schedules) next = Math.min(next, startedAt + nextAfterMs);
    return next;
  }

  /** Schedules the notices of a suspicion, at most once. */
  schedule(suspicion: Suspicion): void {
    if (!this.#isEnabled || this.#scheduled.has(suspicion) || this.#schedules.size >= schedulesMax) return;
    this.#scheduled.add(suspicion);
    this.#schedules.set(suspicion, { left: noticesMax, nextAfterMs: suspicion.times.minMs * firstDelayFraction });
  }

  /** Calls `notify` with the slot (index in the member table) of each suspect whose notice is due. */
  tick(now: MonotonicMs, notify: (slot: number) => void): void {
    for (const [suspicion, schedule] of this.#schedules) {
      const { slot, startedAt, times } = suspicion;
      const isOpen = this.#suspicions.find(slot) === suspicion;
      if (isOpen && now >= startedAt + schedule.nextAfterMs) {
        schedule.left -= 1;
        schedule.nextAfterMs = now - startedAt + times.minMs * intervalFraction;
        notify(slot);
      }
      if (!isOpen || schedule.left === 0) this.#schedules.delete(suspicion);
    }
  }
}

/** Notices per suspicion. With 20 % loss in each direction, ten round trips all fail in 4 of 100,000 cases. */
const noticesMax = 10;
/**
 * Delay of the first notice, as a fraction of the minimum suspicion timeout. Gossip refutes most suspicions before
 * then.
 */
const firstDelayFraction = 0.4;
/**
 * Interval between notices, as a fraction of the minimum suspicion timeout. The last one leaves time for a response.
 */
const intervalFraction = 0.05;
/**
 * Maximum number of suspects that are notified concurrently. It limits the traffic when many members fail together.
 * Further suspects get notices only if they are accused again.
 */
const schedulesMax = 32;
