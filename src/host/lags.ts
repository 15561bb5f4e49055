import type { CancelTimer, Clock } from '../base/clock.ts';
import type { Unlisten } from '../base/listeners.ts';
import { onGrid } from '../base/time/grid.ts';
import { endsInTime } from '../base/time/waiting.ts';
import { healthOf, type HealthFinding } from './node-health.ts';
import { backlogsToNotices, GrowingBacklogs, samplePeriodMs } from './growing-backlogs.ts';
import { type Lag, mergeLags } from './lag.ts';
import { perNode } from './host-of.ts';
import { exportLagMetrics } from './lag-metrics.ts';
import type { Metrics } from '../io/metrics/api.ts';

/** The part of a lag that its source knows synchronously. */
export interface PartialLag extends Omit<Lag, 'oldestMs'> {
  /** Returns the age of the oldest event. Called only for a non-empty queue, and may read the disk. */
  readonly findOldestMs: () => number | Promise<number>;
}

const lagsMax = 100;
/** Timeout for reading the ages, so that a hanging disk does not block `status`. */
const readTimeoutMs = 500;

/**
 * Collects the lags of the rules, bridges, histories, consumers and jobs of one node. A lag is the number of events in
 * a queue, and the age of the oldest. Each feature registers a source, a function that lists its queues, with `add`.
 * The sources are only polled from time to time, so there is no cost per event.
 */
export class Lags {
  readonly #clock: Clock;
  readonly #metrics: Metrics;
  readonly #sources = new Set<() => readonly PartialLag[]>();
  /** Stops the polling, which runs while there is at least one source. */
  #stopPolling: CancelTimer | undefined;
  #notices: readonly HealthFinding[] = [];

  constructor({ clock, metrics }: { readonly clock: Clock; readonly metrics: Metrics }) {
    this.#clock = clock;
    this.#metrics = metrics;
  }

  /** One notice for each growing backlog. */
  get notices(): readonly HealthFinding[] {
    return this.#sources.size === 0 ? [] : this.#notices;
  }

  add(find: () => readonly PartialLag[]): Unlisten {
    if (this.#sources.size === 0) this.#stopPolling = this.#startPolling();
    this.#sources.add(find);
    return () => {
      if (this.#sources.delete(find) && this.#sources.size === 0) this.#stopPolling?.();
    };
  }

  /** Returns the lags of the longest queues. Never rejects. */
  async list(): Promise<readonly Lag[]> {
    const lags = this.#collect();
    if (lags.length === 0) return [];
    const longest = lags.toSorted((left, right) => right.waiting - left.waiting).slice(0, lagsMax);
    const ages = new Map<PartialLag, number>();
    const readings = longest.map(async (lag) => ages.set(lag, Math.max(0, Math.round(await lag.findOldestMs()))));
    // Failed reads are ignored, because the stream reports a failing disk itself.
    await endsInTime(this.#clock, readTimeoutMs, Promise.allSettled(readings));
    return mergeLags(
      longest.map((lag) => ({ kind: lag.kind, name: lag.name, waiting: lag.waiting, oldestMs: ages.get(lag) ?? 0 })),
    );
  }

  #collect(): readonly PartialLag[] {
    return [...this.#sources].flatMap((find) => find()).filter(({ waiting }) => waiting > 0);
  }

  #startPolling(): CancelTimer {
    this.#notices = [];
    const backlogs = new GrowingBacklogs();
    const sample = async (): Promise<void> => {
      const growing = backlogs.sample(
        mergeLags(this.#collect().map(({ kind, name, waiting }) => ({ kind, name, waiting, oldestMs: 0 }))),
      );
      // Reading the ages costs disk I/O, so do it only if a backlog is growing.
      this.#notices = growing.size === 0 ? [] : backlogsToNotices(await this.list(), growing);
    };
    const stopMetrics = exportLagMetrics(this.#metrics, this.#clock, () => this.list());
    const cancel = onGrid(this.#clock, samplePeriodMs, () => void sample());
    return () => {
      stopMetrics();
      cancel();
    };
  }
}

/** The lags of a node, for `scalebus status`, the metrics and the console. */
export const lagsOf = perNode('lags', (host) => {
  const lags = new Lags(host.parts);
  healthOf(host).addCheck(() => lags.notices, 'backlog');
  return lags;
});
