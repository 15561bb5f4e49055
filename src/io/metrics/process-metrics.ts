import { assert } from '../../base/assert.ts';
import { utf8Length } from '../../base/text.ts';
import { count as integer } from '../../config/kinds.ts';
import { methodOptions } from '../../config/method-options.ts';
import type { Given } from '../../config/field.ts';
import type { Counter, Gauge, Histogram, MetricLabels, Metrics } from './api.ts';
import { updateOnRead, updatesOf } from './metric-updates.ts';
import {
  type FamilyReader,
  type HistogramSample,
  formatLabels,
  type MetricFamily,
  metricsToText,
  type SeriesSample,
} from './metrics-text.ts';

const metricsOptions = methodOptions({
  /** Maximum number of series with one name. A series takes about 200 bytes, a histogram 400. */
  seriesMax: integer({ defaultValue: 1000 }),
});

export interface ProcessMetricsOptions extends Given<typeof metricsOptions> {}

/**
 * Stores metrics in memory, and provides them as a snapshot or as text for Prometheus.
 *
 * A name has one kind and at most `seriesMax` series, because labels with values from outside could otherwise fill the
 * memory. Further series are summed under the label `overflow="true"`, which keeps only their `event`, `state` and
 * `reason`. The same happens to large families when the whole text nears 1 MB.
 */
export class ProcessMetrics implements Metrics {
  readonly #kinds = new Map<string, MetricFamily['kind']>();
  readonly #counters: SeriesTable<Sum>;
  readonly #gauges: SeriesTable<Sum>;
  readonly #histograms: SeriesTable<Distribution>;
  /** The non-zero contribution of each overflowed gauge to its overflow series, by name and labels. */
  readonly #contributions = new Map<string, { readonly sum: Sum; readonly value: number }>();

  constructor(options?: ProcessMetricsOptions) {
    const limits = { seriesMax: metricsOptions.read('ProcessMetrics', options).seriesMax, bytes: 0 };
    this.#counters = new SeriesTable(limits, 1, () => new Sum());
    this.#gauges = new SeriesTable(limits, 1, () => new Sum());
    this.#histograms = new SeriesTable(
      limits,
      // A histogram has a line for each bound, and three more: `+Inf`, the sum and the count.
      durationBoundsMs.length + 3,
      (name, buckets) => new Distribution(buckets ?? boundsFor(name)),
    );
    // A subclass may forward the numbers elsewhere and never be read, so it gets its updates from a timer.
    if (new.target === ProcessMetrics) updateOnRead(this);
  }

  counter(name: string, help: string, labels: MetricLabels = {}): Counter {
    this.#registerKind(name, 'counter');
    return this.#counters.get(name, help, labels).store;
  }

  gauge(name: string, help: string, labels: MetricLabels = {}): Gauge {
    this.#registerKind(name, 'gauge');
    const { store, isOverflow } = this.#gauges.get(name, help, labels);
    if (isOverflow) return this.#createOverflowGauge(name + labelsToKey(labels), store);
    if (this.#contributions.size > 0) this.#removeContribution(name + labelsToKey(labels));
    return store;
  }

  histogram(name: string, help: string, labels: MetricLabels = {}, buckets?: readonly number[]): Histogram {
    this.#registerKind(name, 'histogram');
    return this.#histograms.get(name, help, labels, buckets).store;
  }

  forget(name: string, labels: MetricLabels): void {
    this.#removeContribution(name + labelsToKey(labels));
    for (const table of [this.#counters, this.#gauges, this.#histograms]) table.forget(name, labels);
  }

  /** All metrics, sorted by name. The snapshot does not change later. */
  snapshot(): readonly MetricFamily[] {
    this.#update();
    const families: MetricFamily[] = [];
    for (const { name, help, series } of this.#counters.all()) {
      families.push({
        kind: 'counter',
        name,
        help,
        series: series.map(sumToSample),
      });
    }
    for (const { name, help, series } of this.#gauges.all()) {
      families.push({
        kind: 'gauge',
        name,
        help,
        series: series.map(sumToSample),
      });
    }
    for (const { name, help, series } of this.#histograms.all()) {
      families.push({
        kind: 'histogram',
        name,
        help,
        series: series.map(distributionToSample),
      });
    }
    return families.toSorted((left, right) => (left.name < right.name ? -1 : 1));
  }

  /**
   * All metrics, for a reader that takes several turns of the event loop. Each value is read when the reader reaches
   * it.
   */
  readers(): readonly FamilyReader[] {
    this.#update();
    return [
      ...this.#counters.readers('counter', sumToSample),
      ...this.#gauges.readers('gauge', sumToSample),
      ...this.#histograms.readers('histogram', distributionToSample),
    ];
  }

  /** All metrics in the text format 0.0.4 of Prometheus. */
  toPrometheusText(): string {
    return metricsToText(this.snapshot());
  }

  /**
   * The value of a counter or gauge, or the number of observations of a histogram. `undefined` if there is no such
   * series.
   */
  find(name: string, labels: MetricLabels = {}): number | undefined {
    this.#update();
    const sum = this.#counters.find(name, labels) ?? this.#gauges.find(name, labels);
    return sum?.value ?? this.#histograms.find(name, labels)?.count;
  }

  /** Counters and gauges summed over their labels, and as `name:value` for each value of the label `event`. */
  totals(names: readonly string[]): Readonly<Record<string, number>> {
    this.#update();
    const totals: Record<string, number> = {};
    for (const name of names) {
      for (const {
        labels: { event },
        store,
      } of [...this.#counters.seriesOf(name), ...this.#gauges.seriesOf(name)]) {
        for (const key of event === undefined ? [name] : [name, `${name}:${event}`]) {
          totals[key] = (totals[key] ?? 0) + store.value;
        }
      }
    }
    return totals;
  }

  /**
   * Sums the series of a counter or gauge whose labels pass `isIncluded`. Unlike the other readers, it does not refresh
   * the values first, so the caller MUST run the functions of `updatesOf`.
   */
  sum(name: string, isIncluded: (labels: MetricLabels) => boolean): number {
    const series = [...this.#counters.seriesOf(name), ...this.#gauges.seriesOf(name)];
    return series.reduce((sum, { labels, store }) => sum + (isIncluded(labels) ? store.value : 0), 0);
  }

  /**
   * Creates a gauge that adds its value to an overflow series. If such gauges set the series directly, the 0 of a
   * healthy one would hide the failure of another.
   */
  #createOverflowGauge(key: string, sum: Sum): Gauge {
    return {
      set: (value) => {
        this.#removeContribution(key);
        // Infinity could not be subtracted again.
        if (value === 0 || !Number.isFinite(value) || this.#contributions.size >= contributionsMax) return;
        this.#contributions.set(key, { sum, value });
        sum.add(value);
      },
    };
  }

  #removeContribution(key: string): void {
    const contribution = this.#contributions.get(key);
    contribution?.sum.add(-contribution.value);
    this.#contributions.delete(key);
  }

  #update(): void {
    for (const update of updatesOf(this)) update();
  }

  #registerKind(name: string, kind: MetricFamily['kind']): void {
    const existingKind = this.#kinds.get(name);
    if (existingKind === kind) return;
    assert(existingKind === undefined, `${name} to stay a ${existingKind}`);
    assert(/^[A-Za-z_:][\w:]*$/.test(name), `a metric name of letters, digits and _, not ${name}`);
    this.#kinds.set(name, kind);
  }
}

function sumToSample({ labels, store }: Series<Sum>): { labels: MetricLabels; value: number } {
  return { labels, value: store.value };
}

function distributionToSample({ labels, store }: Series<Distribution>): HistogramSample {
  return Object.assign(store.read(), { labels });
}

const overflowLabels: MetricLabels = { overflow: 'true' };
/** The labels that an overflow series retains, because alerts select by them. */
const retainedLabels: ReadonlySet<string> = new Set(['event', 'state', 'reason']);
/**
 * Maximum number of overflow series per family, because a program may also fill the retained labels from outside.
 * Beyond it, an overflow series retains no labels.
 */
const overflowSeriesMax = 50;
/** Maximum number of tracked gauge contributions, which take about 10 MB. Further gauges are missing from the sums. */
const contributionsMax = 50_000;

/** Whether a metric is exempt from all limits. The health checks have few series, and none of them may be hidden. */
export function isUnlimited(name: string): boolean {
  return name === 'scalebus_health';
}

/** Beyond this size of the text, only small families get new series. */
const textBytesMax = 700_000;
/** A *family*, all series with one name, is small if its text has fewer lines than this. */
const smallFamilyLines = 30;
const labelLengthMax = 200;

/** The limits that the tables of all kinds share. `bytes` is the approximate total size of their text. */
interface Limits {
  readonly seriesMax: number;
  bytes: number;
}

interface Series<T> {
  readonly bytes: number;
  readonly labels: MetricLabels;
  readonly store: T;
  readonly isOverflow: boolean;
}

type Buckets = readonly number[] | undefined;

interface Family<T> {
  readonly name: string;
  readonly help: string;
  /** The buckets of the first series. All series use them, so that they can be summed. */
  readonly buckets: Buckets;
  readonly byLabels: Map<string, Series<T>>;
  overflows: number;
  bytes: number;
}

/** All series of one kind. */
class SeriesTable<T> {
  readonly #families = new Map<string, Family<T>>();
  readonly #limits: Limits;
  /** Lines of text for one series. */
  readonly #lines: number;
  readonly #create: (name: string, buckets: Buckets) => T;

  constructor(limits: Limits, lines: number, create: (name: string, buckets: Buckets) => T) {
    this.#limits = limits;
    this.#lines = lines;
    this.#create = create;
  }

  get(name: string, help: string, labels: MetricLabels, buckets?: Buckets): Series<T> {
    let family = this.#families.get(name);
    if (family === undefined) {
      family = { name, help, buckets, byLabels: new Map(), overflows: 0, bytes: 0 };
      this.#families.set(name, family);
    }
    const existing = family.byLabels.get(labelsToKey(labels));
    if (existing !== undefined) return existing;
    const { size } = family.byLabels;
    const { seriesMax, bytes } = this.#limits;
    const isFull = size >= seriesMax || (bytes > textBytesMax && size * this.#lines >= smallFamilyLines);
    if (!isFull || isUnlimited(name)) return this.#add(family, labels, false);
    const reduced = {
      ...overflowLabels,
      ...Object.fromEntries(Object.entries(labels).filter(([label]) => retainedLabels.has(label))),
    };
    const hasRoom = family.overflows < overflowSeriesMax || family.byLabels.has(labelsToKey(reduced));
    return this.#add(family, hasRoom ? reduced : overflowLabels, true);
  }

  find(name: string, labels: MetricLabels): T | undefined {
    return this.#families.get(name)?.byLabels.get(labelsToKey(labels))?.store;
  }

  forget(name: string, labels: MetricLabels): void {
    const [family, key] = [this.#families.get(name), labelsToKey(labels)];
    if (family === undefined) return;
    const bytes = family.byLabels.get(key)?.bytes ?? 0;
    this.#limits.bytes -= bytes;
    family.bytes -= bytes;
    family.byLabels.delete(key);
  }

  seriesOf(name: string): Iterable<Series<T>> {
    return this.#families.get(name)?.byLabels.values() ?? [];
  }

  all(): readonly { readonly name: string; readonly help: string; readonly series: readonly Series<T>[] }[] {
    return [...this.#families.values()].map(({ name, help, byLabels }) => ({
      name,
      help,
      series: [...byLabels.values()],
    }));
  }

  readers(kind: MetricFamily['kind'], read: (series: Series<T>) => SeriesSample): readonly FamilyReader[] {
    function* readEach(all: Iterable<Series<T>>): Iterable<SeriesSample> {
      // A copy, because a series that is forgotten and made again must not appear twice.
      for (const series of Array.from(all)) yield read(series);
    }
    return Array.from(this.#families.values(), ({ name, help, bytes, byLabels }) => ({
      name,
      help,
      bytes,
      kind,
      series: readEach(byLabels.values()),
    }));
  }

  #add(family: Family<T>, labels: MetricLabels, isOverflow: boolean): Series<T> {
    const key = labelsToKey(labels);
    const existing = family.byLabels.get(key);
    if (existing !== undefined) return existing;
    const truncatedLabels = Object.fromEntries(truncateLabels(labels));
    // The 24 bytes per line are an estimate for the value and the suffix of the name.
    const bytes = this.#lines * (family.name.length + utf8Length(formatLabels(truncatedLabels)) + 24);
    const series = { labels: truncatedLabels, bytes, isOverflow, store: this.#create(family.name, family.buckets) };
    this.#limits.bytes += bytes;
    family.bytes += bytes;
    family.byLabels.set(key, series);
    if (isOverflow) family.overflows += 1;
    return series;
  }
}

class Sum implements Counter, Gauge {
  value = 0;

  add(count = 1): void {
    this.value += count;
  }

  set(value: number): void {
    this.value = value;
  }
}

class Distribution implements Histogram {
  readonly #bounds: readonly number[];
  readonly #counts: Float64Array;
  #count = 0;
  #sum = 0;

  constructor(bounds: readonly number[]) {
    this.#bounds = bounds;
    this.#counts = new Float64Array(bounds.length + 1);
  }

  get count(): number {
    return this.#count;
  }

  observe(value: number): void {
    this.observeMany(value, 1);
  }

  observeMany(value: number, count: number): void {
    const bounds = this.#bounds;
    let index = 0;
    while (index < bounds.length && value > (bounds[index] ?? 0)) index += 1;
    this.#counts[index] = (this.#counts[index] ?? 0) + count;
    this.#count += count;
    this.#sum += value * count;
  }

  read(): { count: number; sum: number; buckets: { upTo: number; count: number }[] } {
    const buckets = [...this.#counts].map((count, index) => ({
      upTo: this.#bounds[index] ?? Number.POSITIVE_INFINITY,
      count,
    }));
    return { count: this.#count, sum: this.#sum, buckets };
  }
}

const durationBoundsMs: readonly number[] = [
  0.1, 0.25, 0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1000, 2500, 5000, 10_000, 30_000,
];
const sizeBoundsBytes: readonly number[] = [
  64, 256, 1024, 4096, 16_384, 65_536, 262_144, 1_048_576, 4_194_304, 16_777_216,
];
const countBounds: readonly number[] = [1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024, 4096, 16_384];

/** Chooses the buckets by the unit at the end of the name. */
function boundsFor(name: string): readonly number[] {
  if (name.endsWith('_ms')) return durationBoundsMs;
  // A subclass may not forward the buckets that the node has passed.
  if (/^scalebus_\w+_seconds$/.test(name)) return durationBoundsMs.map((ms) => ms / 1000);
  return name.endsWith('_bytes') ? sizeBoundsBytes : countBounds;
}

/** Returns a key that is equal for equal labels, in any order. */
function labelsToKey(labels: MetricLabels): string {
  return JSON.stringify(truncateLabels(labels).toSorted(([left], [right]) => (left < right ? -1 : 1)));
}

/**
 * Truncates label values, so long values with the same prefix share a series. A lone surrogate is replaced as UTF-8
 * encoding would, so that no series appears twice.
 */
function truncateLabels(labels: MetricLabels): [string, string][] {
  return Object.entries<unknown>(labels).map(([name, value]) => [
    name,
    String(value)
      .slice(0, labelLengthMax)
      .replaceAll(/\p{Cs}/gu, '\ufffd'),
  ]);
}
