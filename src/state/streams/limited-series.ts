import type { MetricLabels, Metrics } from '../../io/metrics/api.js';
import type { Labels } from '../../io/metrics/declared-metric.js';

/** The numbers of one stream or consumer at one moment. */
export interface Reading<Label extends string = string> {
  readonly labels: Labels<Label>;
  /** These only grow. */
  readonly events: Readonly<Record<string, number>>;
  /** These go up and down. */
  readonly values: Readonly<Record<string, number>>;
}

/** Names of the metrics that readings are copied to. */
export interface SeriesNames {
  /** A counter; each event has its name as the label `event`. */
  readonly events: SeriesName;
  readonly values: Readonly<Record<string, SeriesName>>;
}

/** One metric. */
export interface SeriesName {
  readonly name: string;
  readonly help: string;
}

/** Streams, and consumers, that have series of their own. */
export const ownSeriesMax = 100;

/** Every label of the shared series. No stream and no consumer can have this name. */
export const othersName = '(others)';

/**
 * Copies the numbers of many things to metrics. The first hundred have series of their own. All others share one, which has the sum of their
 * events and the largest of their values, so the number of series stays small.
 */
export class LimitedSeries<Label extends string = string> {
  readonly #metrics: Metrics;
  readonly #names: SeriesNames;
  #rows = new Map<string, Row>();
  #ownCount = 0;

  constructor(metrics: Metrics, names: SeriesNames) {
    this.#metrics = metrics;
    this.#names = names;
  }

  /** Takes the numbers of everything that exists now. The series of what is gone disappear. */
  update(readings: Iterable<Reading<Label>>): void {
    const before = this.#rows;
    const largest = new Map<string, number>();
    let sharedLabels: MetricLabels = {};
    this.#rows = new Map();
    for (const { labels, events, values } of readings) {
      const key = Object.values(labels).join(' ');
      const row = before.get(key) ?? this.#open(labels);
      before.delete(key);
      this.#rows.set(key, row);
      this.#count(row, events);
      if (!row.isOwn) sharedLabels = row.labels;
      for (const [name, value] of Object.entries(values)) {
        if (row.isOwn) this.#show(row.labels, name, value);
        else largest.set(name, Math.max(value, largest.get(name) ?? 0));
      }
    }
    for (const row of before.values()) this.#close(row);
    for (const [name, value] of largest) this.#show(sharedLabels, name, value);
  }

  #open(labels: MetricLabels): Row {
    const isOwn = this.#ownCount < ownSeriesMax;
    if (isOwn) this.#ownCount += 1;
    const shared = Object.fromEntries(Object.keys(labels).map((name) => [name, othersName]));
    return { labels: isOwn ? labels : shared, isOwn, copied: {} };
  }

  #count({ labels, copied }: Row, events: Readonly<Record<string, number>>): void {
    const { name, help } = this.#names.events;
    for (const [event, count] of Object.entries(events)) {
      const more = count - (copied[event] ?? 0);
      if (more <= 0 && event in copied) continue;
      copied[event] = count;
      this.#metrics.counter(name, help, { ...labels, event }).add(Math.max(0, more));
    }
  }

  #show(labels: MetricLabels, value: string, number: number): void {
    const known = this.#names.values[value];
    if (known !== undefined) this.#metrics.gauge(known.name, known.help, labels).set(number);
  }

  #close({ labels, isOwn, copied }: Row): void {
    const { events, values } = this.#names;
    // Some metrics cannot forget a series; 0 is then the right value.
    for (const value of Object.keys(values)) this.#show(labels, value, 0);
    if (!isOwn) return;
    this.#ownCount -= 1;
    for (const { name } of Object.values(values)) this.#metrics.forget?.(name, labels);
    for (const event of Object.keys(copied)) this.#metrics.forget?.(events.name, { ...labels, event });
  }
}

interface Row {
  readonly labels: MetricLabels;
  readonly isOwn: boolean;
  /** What the counters have of its events. */
  readonly copied: Record<string, number>;
}
