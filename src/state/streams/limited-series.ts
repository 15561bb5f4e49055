import type { MetricLabels, Metrics } from '../../io/metrics/api.ts';
import type { Labels } from '../../io/metrics/declared-metric.ts';

/** A sample of the metrics of one stream or consumer. */
export interface Reading<Label extends string = string> {
  readonly labels: Labels<Label>;
  /** The object that counts. A reopened stream or consumer is another one, whose counters start at 0. */
  readonly source: object;
  /** Counters, by event name. */
  readonly events: Readonly<Record<string, number>>;
  /** Gauges, by name. */
  readonly values: Readonly<Record<string, number>>;
}

/** The metrics to which readings are exported. */
export interface SeriesNames {
  /** A counter; each event has its name as the label `event`. */
  readonly events: SeriesName;
  readonly values: Readonly<Record<string, SeriesName>>;
}

/** The name and help text of one metric. */
export interface SeriesName {
  readonly name: string;
  readonly help: string;
}

/** Maximum number of streams, and of consumers, that get their own series. */
export const ownSeriesMax = 100;

/** The value of every label of the shared series. It is not a valid name of a stream or consumer. */
export const othersName = '(others)';

/**
 * Exports the metrics of many streams or consumers with bounded cardinality. A *reading* is one sample of the metrics
 * of one of them. The first `ownSeriesMax` get their own series. All others share one, which has the sum of their
 * counters and the maximum of their gauges.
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

  /** Exports the readings of everything that exists now, and removes the series of everything else. */
  update(readings: Iterable<Reading<Label>>): void {
    const previousRows = this.#rows;
    const sharedGauges = new Map<string, number>();
    let sharedLabels: MetricLabels = {};
    this.#rows = new Map();
    for (const { labels, source, events, values } of readings) {
      const key = Object.values(labels).join(' ');
      const row = previousRows.get(key) ?? this.#createRow(labels);
      previousRows.delete(key);
      this.#rows.set(key, row);
      if (row.source !== source) [row.source, row.copied] = [source, {}];
      this.#updateCounters(row, events);
      if (!row.isOwn) sharedLabels = row.labels;
      for (const [name, value] of Object.entries(values)) {
        if (row.isOwn) this.#setGauge(row.labels, name, value);
        else sharedGauges.set(name, Math.max(value, sharedGauges.get(name) ?? 0));
      }
    }
    for (const row of previousRows.values()) this.#removeRow(row);
    for (const [name, value] of sharedGauges) this.#setGauge(sharedLabels, name, value);
  }

  #createRow(labels: MetricLabels): Row {
    const isOwn = this.#ownCount < ownSeriesMax;
    if (isOwn) this.#ownCount += 1;
    const shared = Object.fromEntries(Object.keys(labels).map((name) => [name, othersName]));
    return { labels: isOwn ? labels : shared, isOwn, copied: {} };
  }

  #updateCounters({ labels, copied }: Row, events: Readonly<Record<string, number>>): void {
    const { name, help } = this.#names.events;
    for (const [event, count] of Object.entries(events)) {
      const increase = count - (copied[event] ?? 0);
      // An event that is new is exported even with a count of 0, so that its series exists.
      if (increase <= 0 && event in copied) continue;
      copied[event] = count;
      this.#metrics.counter(name, help, { ...labels, event }).add(Math.max(0, increase));
    }
  }

  #setGauge(labels: MetricLabels, gaugeName: string, gaugeValue: number): void {
    const series = this.#names.values[gaugeName];
    if (series !== undefined) this.#metrics.gauge(series.name, series.help, labels).set(gaugeValue);
  }

  #removeRow({ labels, isOwn, copied }: Row): void {
    const { events, values } = this.#names;
    // Some metrics backends cannot remove a series, so set it to 0 first.
    for (const gaugeName of Object.keys(values)) this.#setGauge(labels, gaugeName, 0);
    if (!isOwn) return;
    this.#ownCount -= 1;
    for (const { name } of Object.values(values)) this.#metrics.forget?.(name, labels);
    for (const event of Object.keys(copied)) this.#metrics.forget?.(events.name, { ...labels, event });
  }
}

/** The export state of one stream or consumer. `isOwn` is false if it uses the shared series. */
interface Row {
  readonly labels: MetricLabels;
  readonly isOwn: boolean;
  source?: object;
  /** The count of each event of `source` that has been added to the counters so far. */
  copied: Record<string, number>;
}
