import type { HistoryAggregate } from '../../../src/features/history/api.js';
import { address } from '../../data/addresses.js';
import { get, messageOf } from '../../data/api.js';
import { compareNames } from '../../data/format.js';
import type { Span } from '../../ui/chart-lines.js';
import { answerToSeries, chartsMax, findHistory, isSelected, reportsToSeries, type Series } from './history-series.js';
import { choosePeriod, findLengthMs, findSpan, type TimeRange } from './time-range.js';

/** What the address asks for. */
export interface HistoryWish extends TimeRange {
  readonly devices: readonly string[];
  /** Without any, the first ones that have numbers. */
  readonly properties: readonly string[];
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
  /** False if no history records any of the devices. */
  readonly hasHistory: boolean;
  readonly notes: readonly string[];
}

/** Asks the history. A device of which it has nothing may have its reports in a stream. */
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
    devices.filter((device) => !recorded.includes(device)).map((device) => readStream(device, wish, every)),
  );
  const streamed = others.flatMap(({ series }) => series);
  const byPath = new Map([...streamed, ...stored].map(({ device, property }) => [property, { device, property }]));
  const known = [...byPath.values()].toSorted((left, right) => compareNames(left.property, right.property));
  const drawn = known
    .map(({ property }) => property)
    .filter((path) => wish.properties.length === 0 || isSelected(path, wish.properties))
    .slice(0, chartsMax);
  const property = drawn.filter((path) => stored.some((one) => one.property === path));
  const zone = /^\d/.test(every) ? '' : Intl.DateTimeFormat().resolvedOptions().timeZone;
  const question = { device: recorded, property, from, to, every, zone, aggregate: [aggregate] };
  const answer = property.length === 0 ? undefined : await get(address('readings/query', question));
  const isMixed = aggregate !== 'mean' && streamed.length > 0;
  const notes = [
    ...((answer ?? whole)?.notes ?? []),
    ...others.flatMap(({ note }) => note ?? []),
    ...(isMixed ? ['A device whose reports are only in a stream shows its means.'] : []),
  ];
  const series = [
    ...(answer === undefined ? [] : answerToSeries(answer, aggregate)),
    ...streamed.filter((one) => drawn.includes(one.property)),
  ];
  return { wish, span, every, series, known, recorded, hasHistory: withHistory.length > 0, notes };
}

/** The failure of one device must not cost the charts of the others. */
async function readStream(
  device: string,
  { from, to }: TimeRange,
  period: string,
): Promise<{ readonly series: readonly Series[]; readonly note?: string | undefined }> {
  try {
    const every = `${findLengthMs(period)}ms`;
    const { points, hint } = await get(address('devices/history', { device, from, to, every }));
    return { series: reportsToSeries(device, points), note: hint && `${device}: ${hint}` };
  } catch (error) {
    return { series: [], note: `${device}: ${messageOf(error)}` };
  }
}
