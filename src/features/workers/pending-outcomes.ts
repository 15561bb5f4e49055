import type { Clock } from '../../base/clock.js';
import { BoundedMap } from '../../base/collections/bounded-map.js';
import { endsInTime } from '../../base/time/waiting.js';
import type { SettledTask } from './api.js';

/** Any answer can get lost, so entries stay until newer ones replace them. A worker whose entry is forgotten hears `lost`. */
const outcomesMax = 50_000;
/** The first answer waits no longer for the store. It is less than another node waits for the answer. */
const waitMsMax = 1000;

interface PendingOutcome {
  readonly user: string;
  readonly leaseMs: number;
  readonly stored: Promise<boolean>;
}

interface KnownOutcome {
  readonly user: string;
  status: SettledTask['status'];
}

/** Tells workers whether their recent outcomes are stored, also after their sessions have ended. */
export class PendingOutcomes {
  readonly #clock: Clock;
  readonly #outcomes = new BoundedMap<string, KnownOutcome>(outcomesMax);

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Resolves with the first answer. */
  async add(id: string, { user, leaseMs, stored }: PendingOutcome): Promise<SettledTask> {
    const outcome: KnownOutcome = { user, status: 'retry' };
    this.#outcomes.set(id, outcome);
    const known = stored.then((isStored) => (outcome.status = isStored ? 'ok' : 'lost'));
    // A worker gives up its request after a third of the lease.
    await endsInTime(this.#clock, Math.min(waitMsMax, leaseMs / 6), known);
    return { id, status: outcome.status };
  }

  has(id: string): boolean {
    return this.#outcomes.has(id);
  }

  /** Answers a repeated outcome at once, because renewals may wait behind it. */
  answer(id: string, user: string): SettledTask {
    const outcome = this.#outcomes.get(id);
    if (outcome?.user !== user) return { id, status: 'lost' };
    // Busy workers must not displace an entry that is still asked for.
    this.#outcomes.set(id, outcome);
    return { id, status: outcome.status };
  }
}
