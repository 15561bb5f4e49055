import type { Clock } from '../../core/clock.js';
import { BoundedMap } from '../../core/collections/bounded-map.js';
import { endsInTime } from '../../core/time/waiting.js';
import type { SettledTask } from './api.js';

/** A worker may never ask again. One whose entry is forgotten hears `lost`. */
const outcomesMax = 50_000;
/** An answer waits no longer for the store. It is less than another node waits for the answer. */
const waitMsMax = 1000;

interface PendingOutcome {
  readonly user: string;
  readonly leaseMs: number;
  readonly stored: Promise<boolean>;
}

/** The outcomes whose workers have not heard yet whether they are stored. They outlive their sessions. */
export class PendingOutcomes {
  readonly #clock: Clock;
  readonly #outcomes = new BoundedMap<string, PendingOutcome>(outcomesMax);

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  add(id: string, outcome: PendingOutcome): void {
    this.#outcomes.set(id, outcome);
  }

  has(id: string): boolean {
    return this.#outcomes.has(id);
  }

  async answer(id: string, user: string): Promise<SettledTask> {
    const outcome = this.#outcomes.get(id);
    if (outcome?.user !== user) return { id, status: 'lost' };
    // A worker gives up its request after a third of the lease.
    const waitMs = Math.min(waitMsMax, outcome.leaseMs / 6);
    if (!(await endsInTime(this.#clock, waitMs, outcome.stored))) return { id, status: 'retry' };
    this.#outcomes.delete(id);
    return { id, status: (await outcome.stored) ? 'ok' : 'lost' };
  }
}
