import type { JobQueue } from './job-queue.js';
import { isolationMs } from './probation.js';

/**
 * Tracks which workers of a job are running an attempt in isolation. A claim has no timestamp, so an isolation is timed
 * from when this node first sees it.
 */
export class IsolationTracker {
  /** When each claim was first seen, by its token. */
  #sinceMs = new Map<number, number>();

  findWorkers(queue: JobQueue, takeoversMax: number, nowMs: number): ReadonlySet<string> {
    const workers = new Set<string>();
    const known = this.#sinceMs;
    this.#sinceMs = new Map();
    for (const { version, losses, claim } of queue.claimed.values()) {
      // `losses` includes the running attempt.
      if (losses <= 1 || claim === undefined) continue;
      const sinceMs = known.get(version) ?? nowMs;
      this.#sinceMs.set(version, sinceMs);
      if (nowMs < sinceMs + isolationMs(losses - 1, takeoversMax)) workers.add(claim.worker);
    }
    return workers;
  }
}
