import type { Clock } from '../../../base/clock.js';
import { retryDelayMs } from '../../../base/time/backoff.js';

/** One loss is usually the fault of the machine, so the runs of a dead node first start again all at once. */
const usualLossesMax = 1;
/** The time has a limit because a run may wait for another one. It grows, so a run that kills its process late is found too. */
const aloneTime = { backoffMs: 10_000, backoffMaxMs: 600_000 };

/** How long a run that has lost its node this often is tried alone. 0 if it is not. The last allowed takeover is always alone. */
export function aloneMs(losses: number, takeoversMax: number): number {
  if (losses === 0 || losses > takeoversMax) return 0;
  if (losses <= usualLossesMax && losses < takeoversMax) return 0;
  return retryDelayMs(aloneTime, Math.max(0, losses - usualLossesMax - 1));
}

/** Lets a node try one run at a time that may kill its process. All jobs of the node share it, since they die together. */
export class Probation {
  readonly #clock: Pick<Clock, 'now'>;
  #held: { readonly job: string; readonly untilMs: number } | undefined;

  constructor(clock: Pick<Clock, 'now'>) {
    this.#clock = clock;
  }

  /** The job whose run is being tried. */
  get job(): string | undefined {
    return this.#held !== undefined && this.#clock.now() < this.#held.untilMs ? this.#held.job : undefined;
  }

  /** Replaces the earlier holder. The result ends it before its time. */
  hold(job: string, durationMs: number): () => void {
    const held = { job, untilMs: this.#clock.now() + durationMs };
    this.#held = held;
    return () => {
      if (this.#held === held) this.#held = undefined;
    };
  }
}
