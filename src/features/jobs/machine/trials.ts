import type { JobQueue } from './job-queue.js';
import { aloneMs } from './probation.js';

/** Knows which workers of a job are trying a run alone. A claim has no time, so a trial counts from when this node first sees it. */
export class Trials {
  /** By token. */
  #sinceMs = new Map<number, number>();

  findWorkers(queue: JobQueue, takeoversMax: number, nowMs: number): ReadonlySet<string> {
    const workers = new Set<string>();
    const known = this.#sinceMs;
    this.#sinceMs = new Map();
    for (const { version, losses, claim } of queue.claimed.values()) {
      // The losses include the present attempt.
      if (losses <= 1 || claim === undefined) continue;
      const sinceMs = known.get(version) ?? nowMs;
      this.#sinceMs.set(version, sinceMs);
      if (nowMs < sinceMs + aloneMs(losses - 1, takeoversMax)) workers.add(claim.worker);
    }
    return workers;
  }
}
