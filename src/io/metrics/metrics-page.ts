/**
 * Builds the Prometheus response of `/metrics`, within a size limit and without blocking the event loop. When several
 * processes serve one page, each formats its own metrics within an equal share of the limit, and the results are
 * merged. A *family* is all series with one metric name.
 */
import { buildCommit } from '../../base/build-commit.ts';
import type { Clock } from '../../base/clock.ts';
import { textToBytes, utf8Length } from '../../base/text.ts';
import { packageVersion } from '../../base/version.ts';
import type { Metrics } from './api.ts';
import { type FamilyReader, headToText, seriesToText } from './metrics-text.ts';
import { updatesOf } from './metric-updates.ts';
import { isUnlimited, ProcessMetrics } from './process-metrics.ts';
import { shareTurns, type VisitInTurns, visitInTurns } from '../../base/time/turns.ts';
import { readProcessUsage } from './process-usage.ts';
import { usageMetrics } from './usage-metrics.ts';

/** Identifies a process among those that share one `/metrics` page. */
export interface ProcessShare {
  /** The value of the label `process`. A single process has none. */
  readonly process?: number;
  readonly processes: number;
}

/** The text of one metric from one process: its description (`head`) and its series (`lines`). */
export interface FamilyLines {
  readonly name: string;
  readonly head: string;
  readonly lines: Uint8Array;
}

/** Size limit of all series. Together with `headBytesMax`, it keeps the page below 1 MB. */
const seriesBytesMax = 850_000;
const headBytesMax = 100_000;

/**
 * Formats the metrics of this process within its share of the page. If they do not fit, the largest metrics lose their
 * newest series, and a gauge counts the omitted series.
 */
export async function readMetricLines(
  { clock, metrics }: { readonly clock: Clock; readonly metrics: Metrics },
  { process, processes }: ProcessShare,
): Promise<readonly FamilyLines[]> {
  if (!(metrics instanceof ProcessMetrics)) return [];
  const label = process === undefined ? '' : `process="${process}"`;
  const visitAndYield = shareTurns(clock);
  // Run the functions that copy the counters of modules to the metrics. There can be too many for one turn.
  await visitAndYield(updatesOf(metrics), (update) => update());
  // Smallest first, so that the space that a family does not use is divided among the larger ones.
  const families = metrics.readers().toSorted((left, right) => left.bytes - right.bytes);
  const written: FamilyLines[] = [];
  let capacity = seriesBytesMax / processes;
  let omittedSeriesCount = 0;
  for (const [index, family] of families.entries()) {
    const bytesMax = isUnlimited(family.name) ? Infinity : capacity / (families.length - index);
    const { lines, skipped } = await writeFamily(visitAndYield, family, label, bytesMax);
    omittedSeriesCount += skipped;
    capacity -= lines.length;
    written.push({ name: family.name, head: headToText(family), lines });
  }
  const build = { ...usageMetrics.build, labels: { version: packageVersion, commit: buildCommit ?? '' }, value: 1 };
  const processFamilies = [build, { ...usageMetrics.leftOut, value: omittedSeriesCount }, ...readProcessUsage()].map(
    (metric) => ({
      name: metric.name,
      head: headToText(metric),
      lines: textToBytes(seriesToText(metric.name, { labels: {}, ...metric }, label)),
    }),
  );
  return [...processFamilies, ...written];
}

async function writeFamily(
  visit: VisitInTurns,
  { name, series }: FamilyReader,
  label: string,
  bytesMax: number,
): Promise<{ readonly lines: Uint8Array; readonly skipped: number }> {
  let [text, bytes, skipped] = ['', 0, 0];
  await visit(series, (sample) => {
    const next = bytes > bytesMax ? '' : seriesToText(name, sample, label);
    bytes += utf8Length(next);
    if (bytes > bytesMax) skipped += 1;
    else text += next;
  });
  return { lines: textToBytes(text), skipped };
}

/**
 * Merges the lines of all processes. Prometheus requires the lines of one metric to be together, below one description.
 */
export async function mergeMetricLines(clock: Clock, all: readonly FamilyLines[]): Promise<Uint8Array> {
  const families = new Map<string, Uint8Array[]>();
  let [bytes, headBytes] = [0, 0];
  await visitInTurns(clock, all, ({ name, head, lines }) => {
    const parts = families.get(name) ?? [];
    const added = parts.length === 0 ? [textToBytes(head), lines] : [lines];
    if (parts.length === 0) headBytes += utf8Length(head);
    // Prometheus also reads series without a description.
    if (parts.length === 0 && headBytes > headBytesMax) added.shift();
    bytes += added.reduce((sum, { length }) => sum + length, 0);
    families.set(name, [...parts, ...added]);
  });
  const page = new Uint8Array(bytes);
  let at = 0;
  await visitInTurns(clock, [...families.keys()].toSorted(), (name) => {
    for (const part of families.get(name) ?? []) {
      page.set(part, at);
      at += part.length;
    }
  });
  return page;
}
