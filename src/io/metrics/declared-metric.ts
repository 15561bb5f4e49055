/**
 * Each metric is declared once, in a file `*-metrics.ts` of its folder. The type argument has the names of its labels. `npm run reference` makes a
 * row from each declaration: its meaning is the help, and then the doc comment, which costs the package nothing.
 */
import type { Counter, Gauge, MetricLabels, Metrics } from './api.js';
import type { CounterReading } from './counter-metrics.js';
import { Latency } from './latency.js';
import { noMetrics } from './no-metrics.js';

/** The labels of one series. */
export type Labels<Label extends string> = Readonly<Record<Label, string>>;

/** Exactly the declared labels, also if they come from a variable. A metric without labels takes no argument. */
type LabelArguments<Label extends string, Given> = [Label] extends [never]
  ? []
  : [labels: Given & Record<Exclude<keyof Given, Label>, never>];

/** A metric whose numbers only grow. */
export interface DeclaredCounter<Label extends string> {
  readonly kind: 'counter';
  readonly name: string;
  readonly help: string;
  /** The series with these labels. Code that runs for each message keeps it. */
  in<Given extends Labels<Label>>(metrics: Metrics, ...labels: LabelArguments<Label, Given>): Counter;
  /** For `CounterMetrics`. The names of the counts become the label `event`. */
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
  /** The series with these labels. Code that runs for each message keeps it. */
  in<Given extends Labels<Label>>(metrics: Metrics, ...labels: LabelArguments<Label, Given>): Gauge;
  /** For `CounterMetrics`. */
  reading<Given extends Labels<Label>>(value: number, ...labels: LabelArguments<Label, Given>): GaugeReading;
}

/** A histogram of durations in seconds. */
export interface DeclaredHistogram<Label extends string> {
  /** Times operations for the series with these labels. Code that runs for each message keeps it. */
  /** `undefined` for a node without metrics, which then reads no clock for them. */
  in<Given extends Labels<Label>>(metrics: Metrics, ...labels: LabelArguments<Label, Given>): Latency | undefined;
}

/** The number of one series of a gauge. */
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

/** A series has about 2 KB of text. More of them would take the capacity of the counters in `/metrics`. */
const histogramSeriesMax = 50;

/** Declares a histogram. Its name ends with `_duration_seconds`. The first series that are used have their own labels, and all others share one. */
export function declareHistogram<Label extends string = never>(
  name: string,
  help: string,
  buckets: readonly number[],
): DeclaredHistogram<Label> {
  const used = new WeakMap<Metrics, Set<string>>();
  const limit = (metrics: Metrics, labels: MetricLabels = {}): MetricLabels => {
    const keys = used.get(metrics) ?? new Set();
    used.set(metrics, keys);
    const key = JSON.stringify(labels);
    if (keys.size < histogramSeriesMax) keys.add(key);
    return keys.has(key) ? labels : Object.fromEntries(Object.keys(labels).map((label) => [label, '(others)']));
  };
  return {
    in: (metrics, ...labels) =>
      metrics === noMetrics
        ? undefined
        : new Latency(() => metrics.histogram(name, help, limit(metrics, labels[0]), buckets)),
  };
}
