import type { JobQueue } from './job-queue.ts';
import { isolationMs } from './probation.ts';

/**
 * Tracks which workers of a job are running an attempt in isolation. A run whose earlier workers have died (its
 * `losses`) may have crashed them, so for a limited time its worker starts no other run. The scheduler uses this to
 * keep at least about half of the workers available.
 *
 * A claim, which gives a run to a worker, has no timestamp. An isolation is therefore timed from when this node first
 * sees the claim.
 */
export class IsolationTracker {
  /** When each claim was first seen, by its token. */
  #sinceMs = new Map<number, number>();

  findWorkers(queue: JobQueue, takeoversMax: number, nowMs: number): ReadonlySet<string> {
    const workers = new Set<string>();
    const previous = this.#sinceMs;
    this.#sinceMs = new Map();
    for (const { version, losses, claim } of queue.claimed.values()) {
      // Skip runs that have lost no worker. `losses` includes the running attempt.
      if (losses <= 1 || claim === undefined) continue;
      const sinceMs = previous.get(version) ?? nowMs;
      this.#sinceMs.set(version, sinceMs);
      if (nowMs < sinceMs + isolationMs(losses - 1, takeoversMax)) workers.add(claim.worker);
    }
    return workers;
  }
}
