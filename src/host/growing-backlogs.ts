import { findTenant } from '../base/tenant-names.js';
import type { HealthFinding } from './concerns.js';
import type { Lag } from './lag.js';

type Waiting = Omit<Lag, 'oldestMs'>;

/** The time between two calls of `sample`. */
export const samplePeriodMs = 60_000;
const periodsMin = 5;

/** Finds the queues that have not been empty for five minutes, have grown since they last were, and are no shorter than five minutes ago. */
export class GrowingBacklogs {
  #seen = new Map<string, { readonly recent: readonly number[]; readonly least: number }>();

  /** Takes the queues that are not empty, each once. Returns the subjects of those that grow. The queues of a tenant are its own affair. */
  sample(lags: readonly Waiting[]): ReadonlySet<string> {
    const [earlier, growing] = [this.#seen, new Set<string>()];
    this.#seen = new Map();
    for (const lag of lags) {
      if (lag.name.split(' of ').some((name) => findTenant(name) !== undefined)) continue;
      const subject = subjectOf(lag);
      const { recent = [], least = Infinity } = earlier.get(subject) ?? {};
      this.#seen.set(subject, {
        recent: [...recent, lag.waiting].slice(-periodsMin),
        least: Math.min(least, lag.waiting),
      });
      if (lag.waiting >= (recent.at(-periodsMin) ?? Infinity) && lag.waiting > least) growing.add(subject);
    }
    return growing;
  }
}

/** A busy queue is never empty either, but its events are young. */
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
          : `Check that the ${lag.kind} runs and can keep up, before a retention or a limit drops events.`,
    }));
}

function subjectOf({ kind, name }: Waiting): string {
  return `backlog of ${kind} ${name}`;
}
