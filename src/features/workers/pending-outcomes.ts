import type { Clock } from '../../base/clock.ts';
import { BoundedMap } from '../../base/collections/bounded-map.ts';
import { endsInTime } from '../../base/time/waiting.ts';
import type { SettledTask } from './api.ts';

/**
 * Maximum number of remembered outcomes. Any response to a worker can be lost, so an outcome stays until newer ones
 * evict it. A worker that repeats an evicted outcome gets the status `lost`.
 */
const outcomesMax = 50_000;
/**
 * Maximum time that the first response waits for the outcome to be stored. It is below the timeout of a node that
 * forwards the request.
 */
const waitMsMax = 1000;

interface PendingOutcome {
  /** The account that took the task. Only it may query the status. */
  readonly user: string;
  /** The time for which the worker may hold a task without renewing it. */
  readonly leaseMs: number;
  /** Resolves with whether the job or consumer has stored the outcome. */
  readonly stored: Promise<boolean>;
}

interface KnownOutcome {
  readonly user: string;
  status: SettledTask['status'];
}

/**
 * Lets an HTTP worker find out whether the *outcome* of a task, its result or error, was stored. The worker reports it
 * with `settle`, but storing can take longer than the request, and the response can be lost. The worker then repeats
 * `settle`, and gets the status from here, even after its session has ended: `ok`, `lost`, or `retry` while it is not
 * known yet.
 */
export class PendingOutcomes {
  readonly #clock: Clock;
  readonly #outcomes = new BoundedMap<string, KnownOutcome>(outcomesMax);

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Adds an outcome, and resolves with the first response, which is `retry` if storing takes too long. */
  async add(id: string, { user, leaseMs, stored }: PendingOutcome): Promise<SettledTask> {
    const outcome: KnownOutcome = { user, status: 'retry' };
    this.#outcomes.set(id, outcome);
    const statusUpdated = stored.then((isStored) => (outcome.status = isStored ? 'ok' : 'lost'));
    // A worker abandons its request after a third of the lease, so respond within half of that time.
    await endsInTime(this.#clock, Math.min(waitMsMax, leaseMs / 6), statusUpdated);
    return { id, status: outcome.status };
  }

  has(id: string): boolean {
    return this.#outcomes.has(id);
  }

  /**
   * Returns the current status of an outcome that a worker has repeated. It does not wait for storage, because that
   * could delay the worker's lease renewals.
   */
  statusOf(id: string, user: string): SettledTask {
    const outcome = this.#outcomes.get(id);
    if (outcome?.user !== user) return { id, status: 'lost' };
    // Refresh the entry, so that busy workers do not evict one that is still being polled.
    this.#outcomes.set(id, outcome);
    return { id, status: outcome.status };
  }
}
