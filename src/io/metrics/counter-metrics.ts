import type { CancelTimer, Clock } from '../../base/clock.ts';
import type { MetricLabels, Metrics } from './api.ts';
import { keepUpdated } from './metric-updates.ts';

/**
 * The current numbers of one metric. `events` are counters, each with its key as the label `event`. `value` is a gauge.
 */
export type CounterReading = { readonly name: string; readonly help: string; readonly labels: MetricLabels } & (
  | { readonly events: Readonly<Record<string, number>> }
  | { readonly value: number }
);

/**
 * Copies the plain counters of a module to the node's metrics, at most twice a second and once when it stops. A message
 * thus costs the module one addition, whichever `Metrics` the program uses.
 */
export class CounterMetrics {
  readonly #metrics: Metrics;
  readonly #read: () => readonly CounterReading[];
  readonly #copiedCounts = new Map<string, number>();
  readonly #cancelTimer: CancelTimer;

  /**
   * Starts copying immediately. `read` MUST have no side effects, because it is not called while nobody reads the
   * metrics.
   */
  constructor(deps: { readonly metrics: Metrics; readonly clock: Clock }, read: () => readonly CounterReading[]) {
    this.#metrics = deps.metrics;
    this.#read = read;
    this.#copy();
    this.#cancelTimer = keepUpdated(deps, counterMetricsPeriodMs, () => this.#copy());
  }

  /** Copies the final numbers, and sets the gauges to 0. */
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
    const copied = this.#copiedCounts.get(key);
    if (copied === count) return;
    this.#copiedCounts.set(key, count);
    this.#metrics.counter(name, help, { ...labels, event }).add(count - (copied ?? 0));
  }
}

/** Maximum age of the copied numbers. */
export const counterMetricsPeriodMs = 500;
