/**
 * Finds the run of a job that crashes its process, so that it does not take other runs down with it again and again.
 * When a node dies, each of its runs gets a loss, and is taken over by another node. A run with repeated losses is
 * attempted in isolation, which means that its node starts no other run for a while.
 */
import type { Clock } from '../../../base/clock.ts';
import { retryDelayMs } from '../../../base/time/backoff.ts';

/**
 * A run with at most this many losses is not suspected. One loss is usually caused by the machine, so the runs of a
 * dead node first restart concurrently.
 */
const unsuspectedLossesMax = 1;
/**
 * Duration of an isolation. It is limited, because the run may be waiting for another one. It grows with each loss, so
 * that a run that kills its process late is identified too.
 */
const isolationBackoff = { backoffMs: 10_000, backoffMaxMs: 600_000 };

/**
 * How long a run that has lost its node this often is attempted in isolation, or 0 if it is not. The last allowed
 * takeover is always isolated.
 */
export function isolationMs(losses: number, takeoversMax: number): number {
  if (losses === 0 || losses > takeoversMax) return 0;
  if (losses <= unsuspectedLossesMax && losses < takeoversMax) return 0;
  return retryDelayMs(isolationBackoff, Math.max(0, losses - unsuspectedLossesMax - 1));
}

/**
 * Isolates a run that is suspected of killing its process: while an isolation lasts, the node starts no other run. All
 * jobs of the node share one instance, because they would die together.
 */
export class RunIsolation {
  readonly #clock: Pick<Clock, 'now'>;
  #current: { readonly job: string; readonly untilMs: number } | undefined;

  constructor(clock: Pick<Clock, 'now'>) {
    this.#clock = clock;
  }

  /** The job whose run is in isolation, if any. */
  get job(): string | undefined {
    return this.#current !== undefined && this.#clock.now() < this.#current.untilMs ? this.#current.job : undefined;
  }

  /** Begins an isolation, which replaces any earlier one. Returns a function that ends it early. */
  begin(job: string, durationMs: number): () => void {
    const isolation = { job, untilMs: this.#clock.now() + durationMs };
    this.#current = isolation;
    return () => {
      if (this.#current === isolation) this.#current = undefined;
    };
  }
}
