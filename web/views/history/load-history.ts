import type { HistoryAggregate } from '../../../src/features/history/api.js';
import { address } from '../../data/addresses.js';
import { get, messageOf } from '../../data/api.js';
import { compareNames } from '../../data/format.js';
import type { Span } from '../../ui/chart-lines.js';
import { putFirst } from './chart-marks.js';
import {
  addOlderSeries,
  answerToSeries,
  chartsMax,
  findHistory,
  isSelected,
  reportsToSeries,
  type Series,
} from './history-series.js';
import { choosePeriod, findLengthMs, findSpan, type TimeRange } from './time-range.js';

/** What the address asks for. */
export interface HistoryWish extends TimeRange {
  readonly devices: readonly string[];
  /** Without any, the first ones that have numbers. */
  readonly properties: readonly string[];
  /** These come before the others. */
  readonly first?: readonly string[];
  readonly aggregate: HistoryAggregate;
  /** Empty for the finest period that fits. */
  readonly every: string;
}

/** The answer to a wish. */
export interface ShownHistory {
  readonly wish: HistoryWish;
  readonly span: Span;
  readonly every: string;
  readonly series: readonly Series[];
  /** Each property that has numbers in the range, with a device that has it. */
  readonly known: readonly Pick<Series, 'device' | 'property'>[];
  /** The devices for which the history has readings in the range. */
  readonly recorded: readonly string[];
  /** The devices of which a stream adds reports, with the range of those. */
  readonly streamed: readonly StreamPart[];
  /** False if no history records any of the devices. */
  readonly hasHistory: boolean;
  /** Neither a history nor a stream records any of the devices. */
  readonly isUnrecorded: boolean;
  readonly notes: readonly string[];
}

/** A range in which the history has no readings of a device. */
interface StreamPart extends TimeRange {
  readonly device: string;
}

interface StreamAnswer {
  readonly part: StreamPart;
  readonly series: readonly Series[];
  readonly note?: string | undefined;
  /** No stream records the device. The note says so. */
  readonly isUnrecorded?: boolean;
}

/** Asks the history. A stream may have the reports of a device that the history lacks, or those from before its first reading. */
export async function loadHistory(wish: HistoryWish): Promise<ShownHistory> {
  const { devices, from, to, aggregate } = wish;
  const histories = await get(address('readings/histories'));
  const nowMs = Date.now();
  const span = findSpan(wish, nowMs) ?? { fromMs: nowMs, toMs: nowMs };
  const withHistory = devices.filter((device) => findHistory(histories, device) !== undefined);
  const keepMs = Math.min(...withHistory.map((device) => findHistory(histories, device)?.keepMs ?? Infinity));
  const every = wish.every || choosePeriod(span, nowMs - keepMs);
  // One period names the properties. All periods of all properties could be too many values.
  const whole =
    withHistory.length === 0 ? undefined : await get(address('readings/query', { device: withHistory, from, to }));
  const stored = whole === undefined ? [] : answerToSeries(whole, 'mean');
  const recorded = devices.filter((device) => whole?.series.some(({ group }) => group === device));
  const others = await Promise.all(
    devices.map((device) =>
      readStream({ device, from, to }, every, recorded.includes(device) ? whole?.timesMs[0] : undefined),
    ),
  );
  const streamed = others.flatMap(({ series }) => series);
  const byPath = new Map([...streamed, ...stored].map(({ device, property }) => [property, { device, property }]));
  const known = [...byPath.values()].toSorted((left, right) => compareNames(left.property, right.property));
  const drawn = putFirst(known, wish.first)
    .map(({ property }) => property)
    .filter((path) => wish.properties.length === 0 || isSelected(path, wish.properties))
    .slice(0, chartsMax);
  const property = drawn.filter((path) => stored.some((one) => one.property === path));
  const zone = /^\d/.test(every) ? '' : Intl.DateTimeFormat().resolvedOptions().timeZone;
  const question = { device: recorded, property, from, to, every, zone, aggregate: [aggregate] };
  const answer = property.length === 0 ? undefined : await get(address('readings/query', question));
  const isMixed = aggregate !== 'mean' && streamed.length > 0;
  const hasHistory = withHistory.length > 0;
  const isUnrecorded = !hasHistory && others.every((one) => one.isUnrecorded === true);
  const notes = [
    ...((answer ?? whole)?.notes ?? []),
    ...(isUnrecorded ? [] : others.flatMap(({ note }) => note ?? [])),
    ...(isMixed ? ['Reports that are only in a stream are shown as means.'] : []),
  ];
  const series = addOlderSeries(
    answer === undefined ? [] : answerToSeries(answer, aggregate),
    streamed.filter((one) => drawn.includes(one.property)),
  );
  const parts = others.filter((one) => one.series.length > 0).map(({ part }) => part);
  return { wish, span, every, series, known, recorded, streamed: parts, hasHistory, isUnrecorded, notes };
}

/** `fromMs` is the start of the range at the node, if the history has readings in it. The failure of one device must not cost the other charts. */
async function readStream(range: StreamPart, period: string, fromMs: number | undefined): Promise<StreamAnswer> {
  const { device } = range;
  const periodMs = findLengthMs(period) ?? 0;
  try {
    const part = fromMs === undefined ? range : await findOlderPart(range, fromMs, periodMs);
    if (part === undefined) return { part: range, series: [] };
    const { points, hint } = await get(address('devices/history', { ...part, every: `${periodMs}ms` }));
    return {
      part,
      series: reportsToSeries(device, points),
      note: hint && `${device}: ${hint}`,
      isUnrecorded: hint !== undefined,
    };
  } catch (error) {
    return { part: range, series: [], note: `${device}: ${messageOf(error)}` };
  }
}

/** The time before the first reading of the history; `undefined` if that is less than a period. */
async function findOlderPart(range: StreamPart, fromMs: number, periodMs: number): Promise<StreamPart | undefined> {
  const { device, from, to } = range;
  const [first] = (await get(address('readings', { device: [device], from, to, limit: 1 }))).items;
  // The history has only summaries here. They replace what the stream has of their time.
  if (first === undefined) return range;
  if (first.timeMs - fromMs < periodMs) return undefined;
  return { device, from: new Date(fromMs).toISOString(), to: new Date(first.timeMs).toISOString() };
}
