import type { MetricLabels } from '../spi/metrics.js';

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

/** Writes metrics in the text format 0.0.4 of Prometheus. */
export function metricsToText(families: readonly MetricFamily[]): string {
  const lines: string[] = [];
  for (const family of families) {
    lines.push(`# HELP ${family.name} ${escapeHelp(family.help)}`, `# TYPE ${family.name} ${family.kind}`);
    if (family.kind === 'histogram') {
      for (const sample of family.series) writeHistogram(lines, family.name, sample);
    } else {
      for (const { labels, value } of family.series) {
        lines.push(`${family.name}${knownLabels(labels)} ${toNumber(value)}`);
      }
    }
  }
  return lines.length === 0 ? '' : `${lines.join('\n')}\n`;
}

function writeHistogram(lines: string[], name: string, sample: HistogramSample): void {
  const labels = knownLabels(sample.labels);
  const start = labels === '' ? '{' : `${labels.slice(0, -1)},`;
  let total = 0;
  for (const { upTo, count } of sample.buckets) {
    total += count;
    lines.push(`${name}_bucket${start}le="${toNumber(upTo)}"} ${total}`);
  }
  lines.push(`${name}_sum${labels} ${toNumber(sample.sum)}`, `${name}_count${labels} ${sample.count}`);
}

/** A series keeps its object of labels, so they are escaped only once. */
const labelTexts = new WeakMap<MetricLabels, string>();

/** The labels of a series as they stand behind its name. */
export function knownLabels(labels: MetricLabels): string {
  const known = labelTexts.get(labels);
  if (known !== undefined) return known;
  const text = labelsToText(labels);
  labelTexts.set(labels, text);
  return text;
}

function labelsToText(labels: MetricLabels): string {
  const entries = Object.entries(labels);
  if (entries.length === 0) return '';
  return `{${entries.map(([name, value]) => `${name}="${escapeLabel(value)}"`).join(',')}}`;
}

function toNumber(value: number): string {
  if (value === Number.POSITIVE_INFINITY) return '+Inf';
  return value === Number.NEGATIVE_INFINITY ? '-Inf' : String(value);
}

function escapeHelp(text: string): string {
  return text.replaceAll('\\', '\\\\').replaceAll('\n', '\\n');
}

function escapeLabel(text: string): string {
  return escapeHelp(text).replaceAll('"', '\\"');
}
