/**
 * Formats metrics in the text format of Prometheus. A *family* is one metric name, and a *series* is its value for one
 * set of labels.
 */
import type { MetricLabels } from './api.ts';

/** All series of one name. */
export type MetricFamily =
  | {
      readonly kind: 'counter' | 'gauge';
      readonly name: string;
      readonly help: string;
      readonly series: readonly { readonly labels: MetricLabels; readonly value: number }[];
    }
  | {
      readonly kind: 'histogram';
      readonly name: string;
      readonly help: string;
      readonly series: readonly HistogramSample[];
    };

/** One distribution. */
export interface HistogramSample {
  readonly labels: MetricLabels;
  readonly count: number;
  readonly sum: number;
  /** The number of observations in each bucket. The last bucket has no upper limit. */
  readonly buckets: readonly { readonly upTo: number; readonly count: number }[];
}

/** One series of any kind. */
export type SeriesSample = MetricFamily['series'][number];

/** A family whose series are read one by one. */
export interface FamilyReader extends Omit<MetricFamily, 'series'> {
  /** Approximate size of the family's text. */
  readonly bytes: number;
  readonly series: Iterable<SeriesSample>;
}

/** Writes metrics in the text format 0.0.4 of Prometheus. */
export function metricsToText(families: readonly MetricFamily[]): string {
  return families
    .map((family) => headToText(family) + family.series.map((sample) => seriesToText(family.name, sample)).join(''))
    .join('');
}

/** The two lines that describe a metric. */
export function headToText({ name, help, kind }: Omit<MetricFamily, 'series'>): string {
  return `# HELP ${name} ${escapeHelp(help)}\n# TYPE ${name} ${kind}\n`;
}

/** Formats the lines of one series. `extraLabel` is an extra label to put first, such as `process="1"`. */
export function seriesToText(name: string, sample: SeriesSample, extraLabel = ''): string {
  const sampleLabels = formatLabels(sample.labels);
  const labels =
    extraLabel === '' ? sampleLabels : `{${extraLabel}${sampleLabels === '' ? '}' : `,${sampleLabels.slice(1)}`}`;
  if ('value' in sample) return `${name}${labels} ${formatNumber(sample.value)}\n`;
  const start = labels === '' ? '{' : `${labels.slice(0, -1)},`;
  let [text, total] = ['', 0];
  for (const { upTo, count } of sample.buckets) {
    total += count;
    text += `${name}_bucket${start}le="${formatNumber(upTo)}"} ${total}\n`;
  }
  return `${text}${name}_sum${labels} ${formatNumber(sample.sum)}\n${name}_count${labels} ${sample.count}\n`;
}

/** Cache of formatted labels. A series always uses the same labels object, so they are escaped only once. */
const formattedLabels = new WeakMap<MetricLabels, string>();

/** Formats the labels that follow the name of a series, and caches the result. */
export function formatLabels(labels: MetricLabels): string {
  const cached = formattedLabels.get(labels);
  if (cached !== undefined) return cached;
  const text = labelsToText(labels);
  formattedLabels.set(labels, text);
  return text;
}

function labelsToText(labels: MetricLabels): string {
  const entries = Object.entries(labels);
  if (entries.length === 0) return '';
  return `{${entries.map(([name, value]) => `${name}="${escapeLabel(value)}"`).join(',')}}`;
}

function formatNumber(value: number): string {
  if (value === Number.POSITIVE_INFINITY) return '+Inf';
  return value === Number.NEGATIVE_INFINITY ? '-Inf' : String(value);
}

function escapeHelp(text: string): string {
  return text.replaceAll('\\', '\\\\').replaceAll('\n', '\\n');
}

function escapeLabel(text: string): string {
  return escapeHelp(text).replaceAll('"', '\\"');
}
