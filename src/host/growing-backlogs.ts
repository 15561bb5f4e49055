import { findTenant } from '../base/tenant-names.ts';
import type { HealthFinding } from './node-health.ts';
import type { Lag } from './lag.ts';

type QueueLength = Omit<Lag, 'oldestMs'>;

/** The time between two calls of `sample`. */
export const samplePeriodMs = 60_000;
/** Number of sample periods for which a queue must be non-empty before it counts as growing. */
const periodsMin = 5;

/**
 * Detects that a rule, bridge, history, consumer or job does not keep up, so that the `backlog` health check can report
 * it. A queue is growing if it has been non-empty for five minutes, is longer than its minimum since it was last empty,
 * and is no shorter than five minutes ago.
 */
export class GrowingBacklogs {
  /** For each non-empty queue, its last `periodsMin` sampled lengths and its minimum length since it was last empty. */
  #history = new Map<string, { readonly recent: readonly number[]; readonly least: number }>();

  /**
   * Takes a sample of the non-empty queues, each listed once, and returns the growing ones by the subject of their
   * notice, such as `backlog of rule cool`. Tenant queues are skipped, because they are the tenant's responsibility.
   */
  sample(lags: readonly QueueLength[]): ReadonlySet<string> {
    const [previousHistory, growing] = [this.#history, new Set<string>()];
    this.#history = new Map();
    for (const lag of lags) {
      // The name of a consumer has the form `CONSUMER of STREAM`, and either part can belong to a tenant.
      if (lag.name.split(' of ').some((name) => findTenant(name) !== undefined)) continue;
      const subject = subjectOf(lag);
      const { recent = [], least = Infinity } = previousHistory.get(subject) ?? {};
      this.#history.set(subject, {
        recent: [...recent, lag.waiting].slice(-periodsMin),
        least: Math.min(least, lag.waiting),
      });
      // `waiting` is the length of the queue. With fewer than `periodsMin` earlier samples, it never counts as growing.
      if (lag.waiting >= (recent.at(-periodsMin) ?? Infinity) && lag.waiting > least) growing.add(subject);
    }
    return growing;
  }
}

/**
 * Creates a notice for each growing queue whose oldest event is at least five minutes old. A healthy busy queue is
 * never empty either, but its events are recent.
 */
export function backlogsToNotices(lags: readonly Lag[], growing: ReadonlySet<string>): readonly HealthFinding[] {
  return lags
    .filter((lag) => growing.has(subjectOf(lag)) && lag.oldestMs >= periodsMin * samplePeriodMs)
    .map((lag) => ({
      kind: 'notice',
      subject: subjectOf(lag),
      message: `It has grown to ${lag.waiting} ${lag.kind === 'job' ? 'runs' : 'events'}, and the oldest has waited for ${Math.floor(lag.oldestMs / 60_000)} min.`,
      remedy:
        lag.kind === 'job'
          ? 'Check that the job has enough workers.'
          : `Check that the ${lag.kind} runs and can keep up, before a retention drops events, or a limit holds their senders back.`,
    }));
}

function subjectOf({ kind, name }: QueueLength): string {
  return `backlog of ${kind} ${name}`;
}
