import type { CancelTimer, Clock } from '../../base/clock.js';
import type { MetricLabels, Metrics } from './api.js';
import { keepUpdated } from './metric-updates.js';

/** Numbers of one metric: `events` only grow, and each has its name as the label `event`; a `value` goes up and down. */
export type CounterReading = { readonly name: string; readonly help: string; readonly labels: MetricLabels } & (
  | { readonly events: Readonly<Record<string, number>> }
  | { readonly value: number }
);

/**
 * Copies the counters of a module to the node's metrics, at most twice a second and once at the end. So a message costs the module one plain
 * addition, whatever metrics the program uses.
 */
export class CounterMetrics {
  readonly #metrics: Metrics;
  readonly #read: () => readonly CounterReading[];
  readonly #copied = new Map<string, number>();
  readonly #cancelTimer: CancelTimer;

  /** Begins at once. `read` MUST only read: it is not called while nobody looks at the metrics. */
  constructor(deps: { readonly metrics: Metrics; readonly clock: Clock }, read: () => readonly CounterReading[]) {
    this.#metrics = deps.metrics;
    this.#read = read;
    this.#copy();
    this.#cancelTimer = keepUpdated(deps, counterMetricsPeriodMs, () => this.#copy());
  }

  /** Copies the last numbers. Gauges are 0 from then on. */
  stop(): void {
    this.#cancelTimer();
    this.#copy();
    for (const reading of this.#read()) {
      if ('value' in reading) this.#metrics.gauge(reading.name, reading.help, reading.labels).set(0);
    }
  }

  #copy(): void {
    for (const reading of this.#read()) {
      const { name, help, labels } = reading;
      if ('value' in reading) this.#metrics.gauge(name, help, labels).set(reading.value);
      else for (const [event, count] of Object.entries(reading.events)) this.#add(reading, event, count);
    }
  }

  #add({ name, help, labels }: CounterReading, event: string, count: number): void {
    const key = JSON.stringify([name, labels, event]);
    const copied = this.#copied.get(key);
    if (copied === count) return;
    this.#copied.set(key, count);
    this.#metrics.counter(name, help, { ...labels, event }).add(count - (copied ?? 0));
  }
}

/** How old the numbers of the metrics can be. */
export const counterMetricsPeriodMs = 500;
