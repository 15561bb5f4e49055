/**
 * Loads the data of the console's device charts. The main source is a *history*, which stores the readings of devices
 * and aggregates them by period. The fallback is a *stream*, a general log of events that may have recorded the same
 * reports, and that supplies only means.
 */
import type { HistoryAggregate } from '../../../src/features/history/api.ts';
import { address } from '../../data/addresses.ts';
import { get, messageOf } from '../../data/api.ts';
import { compareNames } from '../../data/format.ts';
import type { Span } from '../../ui/chart-lines.ts';
import { putFirst } from './chart-marks.ts';
import {
  addOlderSeries,
  resultToSeries,
  chartsMax,
  findHistory,
  isSelected,
  reportsToSeries,
  type Series,
} from './history-series.ts';
import { choosePeriod, findLengthMs, findSpan, type TimeRange } from './time-range.ts';

/** The chart parameters, as read from the URL. */
export interface HistoryRequest extends TimeRange {
  readonly devices: readonly string[];
  /** Properties to draw. If empty, the first numeric properties are drawn. */
  readonly properties: readonly string[];
  /** Properties to draw before the others. */
  readonly first?: readonly string[];
  readonly aggregate: HistoryAggregate;
  /** Aggregation period. If empty, the finest period that fits the range is chosen. */
  readonly every: string;
}

/** The data loaded for a `HistoryRequest`, ready to be drawn. */
export interface ShownHistory {
  /** The request for which this data was loaded. */
  readonly wish: HistoryRequest;
  readonly span: Span;
  /** The aggregation period that was used, such as `5m` or `day`. */
  readonly every: string;
  readonly series: readonly Series[];
  /** All properties with numeric values in the range, each with one device that reports it. */
  readonly known: readonly Pick<Series, 'device' | 'property'>[];
  /** Devices for which the history has readings in the range. */
  readonly recorded: readonly string[];
  /** Devices for which a stream supplies further reports, each with the time range of those reports. */
  readonly streamed: readonly StreamRange[];
  /** False if no history records any of the devices. */
  readonly hasHistory: boolean;
  /** True if neither a history nor a stream records any of the devices. */
  readonly isUnrecorded: boolean;
  /** Warnings for the user, such as gaps in the history or a stream that could not be read. */
  readonly notes: readonly string[];
}

/** A time range in which the history has no readings of a device, and which is read from a stream instead. */
interface StreamRange extends TimeRange {
  readonly device: string;
}

interface StreamResult {
  readonly part: StreamRange;
  readonly series: readonly Series[];
  readonly note?: string | undefined;
  /** True if no stream records the device. `note` then explains that. */
  readonly isUnrecorded?: boolean;
}

/**
 * Loads the chart data from the history. It falls back to a stream for devices that the history does not have, and for
 * the time before a device's first reading in the history.
 */
export async function loadHistory(request: HistoryRequest): Promise<ShownHistory> {
  const { devices, from, to, aggregate } = request;
  const histories = await get(address('readings/histories'));
  const nowMs = Date.now();
  const span = findSpan(request, nowMs) ?? { fromMs: nowMs, toMs: nowMs };
  const withHistory = devices.filter((device) => findHistory(histories, device) !== undefined);
  // How long the histories retain raw readings. For older times they only have hourly summaries, so a range that
  // reaches further back needs a period of at least an hour.
  const rawRetentionMs = Math.min(...withHistory.map((device) => findHistory(histories, device)?.keepMs ?? Infinity));
  const every = request.every || choosePeriod(span, nowMs - rawRetentionMs);
  // Query the range as a single period first, to discover the properties. Fetching every period of every property could
  // return too many values.
  const overview =
    withHistory.length === 0 ? undefined : await get(address('readings/query', { device: withHistory, from, to }));
  const historySeries = overview === undefined ? [] : resultToSeries(overview, 'mean');
  const devicesInHistory = devices.filter((device) => overview?.series.some(({ group }) => group === device));
  const streamResults = await Promise.all(
    devices.map((device) =>
      readStream({ device, from, to }, every, devicesInHistory.includes(device) ? overview?.timesMs[0] : undefined),
    ),
  );
  const streamSeries = streamResults.flatMap(({ series }) => series);
  const byPath = new Map(
    [...streamSeries, ...historySeries].map(({ device, property }) => [property, { device, property }]),
  );
  const availableProperties = [...byPath.values()].toSorted((left, right) =>
    compareNames(left.property, right.property),
  );
  const chartedProperties = putFirst(availableProperties, request.first)
    .map(({ property }) => property)
    .filter((path) => request.properties.length === 0 || isSelected(path, request.properties))
    .slice(0, chartsMax);
  const propertiesToQuery = chartedProperties.filter((path) => historySeries.some((one) => one.property === path));
  // Only the calendar periods `day`, `week` and `month` depend on the time zone.
  const zone = /^\d/.test(every) ? '' : Intl.DateTimeFormat().resolvedOptions().timeZone;
  const query = {
    device: devicesInHistory,
    property: propertiesToQuery,
    from,
    to,
    every,
    zone,
    aggregate: [aggregate],
  };
  const result = propertiesToQuery.length === 0 ? undefined : await get(address('readings/query', query));
  const hasMixedAggregates = aggregate !== 'mean' && streamSeries.length > 0;
  const hasHistory = withHistory.length > 0;
  const isUnrecorded = !hasHistory && streamResults.every((one) => one.isUnrecorded === true);
  const notes = [
    ...((result ?? overview)?.notes ?? []),
    ...(isUnrecorded ? [] : streamResults.flatMap(({ note }) => note ?? [])),
    ...(hasMixedAggregates ? ['Reports that are only in a stream are shown as means.'] : []),
  ];
  const series = addOlderSeries(
    result === undefined ? [] : resultToSeries(result, aggregate),
    streamSeries.filter((one) => chartedProperties.includes(one.property)),
  );
  const streamRanges = streamResults.filter((one) => one.series.length > 0).map(({ part }) => part);
  return {
    wish: request,
    span,
    every,
    series,
    known: availableProperties,
    recorded: devicesInHistory,
    streamed: streamRanges,
    hasHistory,
    isUnrecorded,
    notes,
  };
}

/**
 * Reads the reports of a device from a stream. If the history has no readings of the device, `fromMs` is undefined and
 * the whole range is read. Otherwise `fromMs` is the start of the range as a timestamp by the node's clock, and only
 * the time from then to the history's first reading is read. Errors become a note, so that one device cannot break the
 * other charts.
 */
async function readStream(range: StreamRange, period: string, fromMs: number | undefined): Promise<StreamResult> {
  const { device } = range;
  const periodMs = findLengthMs(period) ?? 0;
  try {
    const part = fromMs === undefined ? range : await findOlderPart(range, fromMs, periodMs);
    if (part === undefined) return { part: range, series: [] };
    // The response has a `hint` if no stream records the device.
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

/**
 * Returns the part of the range before the history's first reading, or `undefined` if that is shorter than one period.
 */
async function findOlderPart(range: StreamRange, fromMs: number, periodMs: number): Promise<StreamRange | undefined> {
  const { device, from, to } = range;
  const [first] = (await get(address('readings', { device: [device], from, to, limit: 1 }))).items;
  // The history has only summaries for this range, and no raw readings. Read the whole range from the stream:
  // `addOlderSeries` drops the points that the summaries cover.
  if (first === undefined) return range;
  if (first.timeMs - fromMs < periodMs) return undefined;
  return { device, from: new Date(fromMs).toISOString(), to: new Date(first.timeMs).toISOString() };
}
