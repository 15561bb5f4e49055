import { readField } from '../../../../base/errors.js';
import { findEpochMs } from '../../../../base/time/epoch.js';

/**
 * The place of a report or event among those of its device. See docs/decisions/0120-the-newer-report-wins.md.
 *
 * - `connection` grows with each connection of the device, at any node. It is 0 if that is unknown.
 * - `arrival` counts the reports of the node that has the connection. It is 0 if no gateway has taken the report, so the latest values lack it.
 *   A latest value that replaces a deleted one has a fraction, which no header shows.
 * - `arrivedMs` only tells whether a reading with an own time is from before a report without one, and whether connections are counted anew.
 * - `ownMs` is the time that the device has given.
 * - `isLive` says that the gateway takes it for measured just now, whatever the clock of the device says.
 */
export type ReportOrder = readonly [
  connection: number,
  arrival: number,
  arrivedMs: number,
  ownMs?: number,
  isLive?: true,
];

/** Latest values for rules. */
export interface OrderedValues {
  readonly properties: Readonly<Record<string, unknown>>;
  readonly timesMs: Readonly<Record<string, number>>;
  /** A node of an earlier release gives none. */
  readonly orders?: readonly (readonly [name: string, order: ReportOrder])[];
  /** For a property that is `null`, the number or word that it had before. */
  readonly replaced?: readonly (readonly [name: string, timeMs: number, value: unknown, order: ReportOrder])[];
}

/** The header with which a gateway publishes the order. No device or client can set it. */
export const orderHeader = 'scalebus-order';

/** Clocks that differ by more than this are not compared. */
export const skewMsMax = 60_000;

/** By this much the way of a report varies, with a time in whole seconds. */
export const liveLagMs = 2000;

/** A time far ahead orders nothing: the clock of the device would hide its later reports, or that of the node is behind. */
export function createOrder(connection: number, arrival: number, nowMs: number, ownMs?: number): ReportOrder {
  const isOwn = ownMs !== undefined && ownMs <= nowMs + skewMsMax;
  return isOwn ? [connection, arrival, nowMs, ownMs] : [connection, arrival, nowMs];
}

/** True if `next` is older than `last`. Where nothing else tells, `next` has arrived later. */
export function isOlder(next: ReportOrder, last: ReportOrder): boolean {
  const { 3: nextMs } = next;
  const { 3: lastMs } = last;
  if (nextMs !== undefined && lastMs !== undefined && nextMs !== lastMs) {
    return nextMs < lastMs ? !isSetBack(next, last, lastMs - nextMs) : isSetBack(last, next, nextMs - lastMs);
  }
  return hasComeFirst(next, last) ? !isBacklog(last, next) : isBacklog(next, last);
}

/** False if a connection is unknown. */
function hasComeFirst(one: ReportOrder, other: ReportOrder): boolean {
  if (one[0] === 0 || other[0] === 0) return false;
  if (one[0] === other[0]) return one[1] < other[1];
  return one[0] < other[0] ? !isCountedAnew(one, other) : isCountedAnew(other, one);
}

/**
 * The number of a connection is its beginning in microseconds, or above the numbers of a clock that was ahead. A restart of all nodes forgets those.
 * True if `high` has such a number, and `low` has a plain time from after the arrival of `high`.
 */
function isCountedAnew(low: ReportOrder, high: ReportOrder): boolean {
  const limit = 1000 * (low[2] + skewMsMax);
  return high[0] > limit && low[0] <= limit && low[0] > 1000 * high[2];
}

/** True if the clock of the device has gone back between two reports, so that the later one has the earlier time. */
function isSetBack(later: ReportOrder, earlier: ReportOrder, backMs: number): boolean {
  return later[4] === true && backMs > 2 * liveLagMs && hasComeFirst(earlier, later);
}

/** Like `isOlder`, for values that meet in any order. Without two known connections, only their times can tell. */
export function isOlderValue(nextMs: number, lastMs: number, next?: ReportOrder, last?: ReportOrder): boolean {
  return next !== undefined && last !== undefined && next[0] > 0 && last[0] > 0 ? isOlder(next, last) : nextMs < lastMs;
}

/** True if a reading with an own time was measured before an earlier report without one arrived, and no clock has gone back between the two. */
function isBacklog({ 2: arrivedMs, 3: ownMs, 4: isLive }: ReportOrder, earlier: ReportOrder): boolean {
  if (isLive === true) return false;
  if (ownMs === undefined || earlier[3] !== undefined || earlier[2] > arrivedMs + skewMsMax) return false;
  // A time in whole seconds can mean the end of its second.
  return (ownMs % 1000 === 0 ? ownMs + 999 : ownMs) < earlier[2];
}

/** The text of `orderHeader` for a report with this `timeMs`. */
export function orderToHeader({ 0: connection, 1: arrival, 3: ownMs, 4: isLive }: ReportOrder, timeMs: number): string {
  if (ownMs === undefined) return `${connection} ${Math.floor(arrival)}`;
  return `${connection} ${Math.floor(arrival)} ${ownMs - timeMs}${isLive === true ? ' live' : ''}`;
}

/** A report or event of a device, as subscribers get it. */
export interface OrderedEvent {
  readonly topic: string;
  readonly value: unknown;
  readonly headers: Readonly<Record<string, string>>;
}

/** The order of an event, if it is a message of a device. Without the header, its `timeMs` counts as the time of the device, if that is a date. */
export function findOrder({ topic, value, headers }: OrderedEvent, nowMs: number): ReportOrder | undefined {
  const timeMs = readField(value, 'timeMs');
  if (typeof timeMs !== 'number' || !(timeMs >= 0) || !topic.includes('/message/')) return undefined;
  const found = headerForm.exec(headers[orderHeader] ?? '');
  if (found === null) return createOrder(0, 0, nowMs, findEpochMs(timeMs) === timeMs ? timeMs : undefined);
  // The connections of an edge are counted by another cluster.
  const isHere = headers['via'] === undefined;
  const connection = isHere ? Number(found[1]) : 0;
  const arrival = isHere ? Number(found[2]) : 0;
  if (found[3] === undefined) return [connection, arrival, Math.min(timeMs, nowMs)];
  const ownMs = timeMs + Number(found[3]);
  return isHere && found[4] !== undefined
    ? [connection, arrival, nowMs, ownMs, true]
    : [connection, arrival, nowMs, ownMs];
}

const headerForm = /^(\d{1,16}) (\d{1,16})(?: (-?[\d.]{1,20})( live)?)?$/;
