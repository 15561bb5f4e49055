/**
 * Each metric is declared once, in a `*-metrics.ts` file of its directory. The type argument lists its labels.
 * `npm run reference` generates a row from each declaration, with the help string followed by the doc comment. Unlike
 * the help, the doc comment adds nothing to the size of the package.
 */
import type { Counter, Gauge, MetricLabels, Metrics } from './api.ts';
import type { CounterReading } from './counter-metrics.ts';
import { Latency } from './latency.ts';
import { noMetrics } from './no-metrics.ts';

/** The labels of one series. */
export type Labels<Label extends string> = Readonly<Record<Label, string>>;

/**
 * Accepts exactly the declared labels, even if they are passed in a variable. A metric without labels takes no
 * argument.
 */
type LabelArguments<Label extends string, Given> = [Label] extends [never]
  ? []
  : [labels: Given & Record<Exclude<keyof Given, Label>, never>];

/** A metric whose numbers only grow. */
export interface DeclaredCounter<Label extends string> {
  readonly kind: 'counter';
  readonly name: string;
  readonly help: string;
  /** Returns the series with these labels. Code on a per-message path should cache it. */
  in<Given extends Labels<Label>>(metrics: Metrics, ...labels: LabelArguments<Label, Given>): Counter;
  /**
   * Packages current totals for `CounterMetrics`, which copies a module's plain counters to the metrics periodically.
   * The keys of `events` become the label `event`.
   */
  reading<Given extends Labels<Exclude<Label, 'event'>>>(
    events: 'event' extends Label ? Readonly<Record<string, number>> : never,
    ...labels: LabelArguments<Exclude<Label, 'event'>, Given>
  ): CounterReading;
}

/** A metric whose numbers go up and down. */
export interface DeclaredGauge<Label extends string> {
  readonly kind: 'gauge';
  readonly name: string;
  readonly help: string;
  /** Returns the series with these labels. Code on a per-message path should cache it. */
  in<Given extends Labels<Label>>(metrics: Metrics, ...labels: LabelArguments<Label, Given>): Gauge;
  /** Packages the current value for `CounterMetrics`, which copies it to the metrics periodically. */
  reading<Given extends Labels<Label>>(value: number, ...labels: LabelArguments<Label, Given>): GaugeReading;
}

/** A histogram of durations in seconds. */
export interface DeclaredHistogram<Label extends string> {
  /**
   * Returns a `Latency` that times operations for the series with these labels. Code on a per-message path should cache
   * it. Returns `undefined` for a node without metrics, which then need not read the clock.
   */
  in<Given extends Labels<Label>>(metrics: Metrics, ...labels: LabelArguments<Label, Given>): Latency | undefined;
}

/** The current value of one series of a gauge. */
export type GaugeReading = Extract<CounterReading, { readonly value: number }>;

/** The names of the labels of a declared gauge. */
export type LabelOf<Declared> = Declared extends DeclaredGauge<infer Label> ? Label : never;

/** Declares a counter. Its name ends with `_total`. */
export function declareCounter<Label extends string = never>(name: string, help: string): DeclaredCounter<Label> {
  return {
    kind: 'counter',
    name,
    help,
    in: (metrics, ...labels) => metrics.counter(name, help, labels[0]),
    reading: (events, ...labels) => ({ name, help, labels: labels[0] ?? {}, events }),
  };
}

/** Declares a gauge. */
export function declareGauge<Label extends string = never>(name: string, help: string): DeclaredGauge<Label> {
  return {
    kind: 'gauge',
    name,
    help,
    in: (metrics, ...labels) => metrics.gauge(name, help, labels[0]),
    reading: (value, ...labels) => ({ name, help, labels: labels[0] ?? {}, value }),
  };
}

/**
 * Maximum number of series of one histogram. Each takes about 2 KB of text, so more would crowd the counters out of
 * `/metrics`.
 */
const histogramSeriesMax = 50;

/**
 * Declares a histogram. Its name ends with `_duration_seconds`. The first `histogramSeriesMax` label sets get their own
 * series, and all others share one.
 */
export function declareHistogram<Label extends string = never>(
  name: string,
  help: string,
  buckets: readonly number[],
): DeclaredHistogram<Label> {
  const labelSetsByMetrics = new WeakMap<Metrics, Set<string>>();
  const limitLabels = (metrics: Metrics, labels: MetricLabels = {}): MetricLabels => {
    const keys = labelSetsByMetrics.get(metrics) ?? new Set();
    labelSetsByMetrics.set(metrics, keys);
    const key = JSON.stringify(labels);
    if (keys.size < histogramSeriesMax) keys.add(key);
    return keys.has(key) ? labels : Object.fromEntries(Object.keys(labels).map((label) => [label, '(others)']));
  };
  return {
    in: (metrics, ...labels) =>
      metrics === noMetrics
        ? undefined
        : new Latency(() => metrics.histogram(name, help, limitLabels(metrics, labels[0]), buckets)),
  };
}
