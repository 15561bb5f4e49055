import { readField } from '../../../../base/errors.ts';
import { findEpochMs } from '../../../../base/time/epoch.ts';

/**
 * Position of a report or event among those of its device. Reports can arrive out of order, because a device sends a
 * backlog after an outage or reconnects through another node. The directory, which stores each device's latest values,
 * and the rules use the position to decide which of two values is newer. See
 * docs/decisions/0120-the-newer-report-wins.md.
 *
 * The code reads the tuple by index:
 *
 * - `[0]` `connection`: increases with each connection of the device, at any node. It is 0 if unknown.
 * - `[1]` `arrival`: counts the reports at the node that has the connection. It is 0 if the report did not pass through
 *   a gateway, and so is not in the latest values. A latest value that replaces a deleted one has a fractional count,
 *   which `orderToHeader` rounds down.
 * - `[2]` `arrivedMs`: the node's wall time at the arrival. It is only used to decide whether a report with a device
 *   timestamp predates a report without one, and whether connection numbers have restarted.
 * - `[3]` `ownMs`: the timestamp that the device has given, if any.
 * - `[4]` `isLive`: the gateway has found that the values were measured just now, even if the device's clock says
 *   otherwise.
 */
export type ReportOrder = readonly [
  connection: number,
  arrival: number,
  arrivedMs: number,
  ownMs?: number,
  isLive?: true,
];

/** The latest values of a device with their orders, as rules read them. */
export interface OrderedValues {
  readonly properties: Readonly<Record<string, unknown>>;
  readonly timesMs: Readonly<Record<string, number>>;
  /** Order of each property. Present if the read has requested it (`withOrders`). */
  readonly orders?: readonly (readonly [name: string, order: ReportOrder])[];
  /** For each property that is now `null`, its previous number or string. */
  readonly replaced?: readonly (readonly [name: string, timeMs: number, value: unknown, order: ReportOrder])[];
}

/** Header in which a gateway publishes the order. No device or client can set it. */
export const orderHeader = 'scalebus-order';

/** Clocks that differ by more than this are not compared. */
export const skewMsMax = 60_000;

/** Expected variation in the latency of a report, including the error of a timestamp in whole seconds. */
export const liveLagMs = 2000;

/**
 * Creates an order. A device timestamp far in the future is ignored: either the device's clock is ahead and would hide
 * its later reports, or the node's clock is behind.
 */
export function createOrder(connection: number, arrival: number, nowMs: number, ownMs?: number): ReportOrder {
  const hasPlausibleTimestamp = ownMs !== undefined && ownMs <= nowMs + skewMsMax;
  return hasPlausibleTimestamp ? [connection, arrival, nowMs, ownMs] : [connection, arrival, nowMs];
}

/**
 * True if `next` is older than `last`. If the orders do not decide, `next` counts as newer, because it has arrived
 * later.
 */
export function isOlder(next: ReportOrder, last: ReportOrder): boolean {
  const { 3: nextMs } = next;
  const { 3: lastMs } = last;
  if (nextMs !== undefined && lastMs !== undefined && nextMs !== lastMs) {
    // Both have device timestamps. Those decide, unless the device's clock was set back between the two.
    return nextMs < lastMs ? !isSetBack(next, last, lastMs - nextMs) : isSetBack(last, next, nextMs - lastMs);
  }
  // Otherwise the order of arrival decides, unless the later arrival is an old reading from the device's backlog.
  return wasReceivedFirst(next, last) ? !isBacklog(last, next) : isBacklog(next, last);
}

/**
 * True if `one` was received before `other`, by connection and then by arrival count. False if either connection is
 * unknown.
 */
function wasReceivedFirst(one: ReportOrder, other: ReportOrder): boolean {
  // `[0]` is the connection number, and `[1]` the arrival count.
  if (one[0] === 0 || other[0] === 0) return false;
  if (one[0] === other[0]) return one[1] < other[1];
  return one[0] < other[0] ? !hasNumberingRestarted(one, other) : hasNumberingRestarted(other, one);
}

/**
 * Detects that connection numbers have restarted at a lower value, so that the lower number belongs to the newer
 * connection.
 *
 * A connection's number is normally its start time in microseconds. If some clock was once ahead, numbers are inflated
 * beyond the current time, because they must keep growing. A restart of all nodes forgets that. Returns true if `high`
 * has an inflated number, and `low` has a normal one from after the arrival of `high`.
 */
function hasNumberingRestarted(low: ReportOrder, high: ReportOrder): boolean {
  // `[0]` is the connection number in microseconds, and `[2]` the arrival time in milliseconds.
  const plausibleConnectionMax = 1000 * (low[2] + skewMsMax);
  return high[0] > plausibleConnectionMax && low[0] <= plausibleConnectionMax && low[0] > 1000 * high[2];
}

/**
 * True if the device's clock was set back between two reports, so that the later report has a timestamp that is
 * `backMs` earlier. To tell this from a backlog or from jitter, `later` must be live (`[4]`), must have been received
 * after `earlier`, and `backMs` must exceed the normal variation of the latency.
 */
function isSetBack(later: ReportOrder, earlier: ReportOrder, backMs: number): boolean {
  return later[4] === true && backMs > 2 * liveLagMs && wasReceivedFirst(earlier, later);
}

/**
 * Like `isOlder`, for two stored values, of which `next` has not necessarily arrived later. Compares their times
 * `nextMs` and `lastMs` unless both orders have a known connection (`[0]`).
 */
export function isOlderValue(nextMs: number, lastMs: number, next?: ReportOrder, last?: ReportOrder): boolean {
  return next !== undefined && last !== undefined && next[0] > 0 && last[0] > 0 ? isOlder(next, last) : nextMs < lastMs;
}

/**
 * True if the first report is an old reading from the device's backlog: it has arrived after `earlier`, but its device
 * timestamp predates the arrival (`[2]`) of `earlier`. This applies only if `earlier` has no device timestamp (`[3]`),
 * and the clocks of the two arrivals agree within `skewMsMax`.
 */
function isBacklog({ 2: arrivedMs, 3: ownMs, 4: isLive }: ReportOrder, earlier: ReportOrder): boolean {
  if (isLive === true) return false;
  if (ownMs === undefined || earlier[3] !== undefined || earlier[2] > arrivedMs + skewMsMax) return false;
  // A timestamp in whole seconds may have been truncated, so use the end of its second.
  return (ownMs % 1000 === 0 ? ownMs + 999 : ownMs) < earlier[2];
}

/**
 * Encodes the value of `orderHeader` for a report with this `timeMs`. It has the connection and the arrival count and,
 * if the device gave a timestamp, its offset from `timeMs` and possibly the word `live`.
 */
export function orderToHeader({ 0: connection, 1: arrival, 3: ownMs, 4: isLive }: ReportOrder, timeMs: number): string {
  if (ownMs === undefined) return `${connection} ${Math.floor(arrival)}`;
  return `${connection} ${Math.floor(arrival)} ${ownMs - timeMs}${isLive === true ? ' live' : ''}`;
}

/** A report or event of a device, as subscribers receive it. */
export interface OrderedEvent {
  readonly topic: string;
  readonly value: unknown;
  readonly headers: Readonly<Record<string, string>>;
}

/**
 * Returns the order of an event if it is a device message. Without the header, its `timeMs` counts as the device
 * timestamp if it is a plausible date.
 */
export function findOrder({ topic, value, headers }: OrderedEvent, nowMs: number): ReportOrder | undefined {
  const timeMs = readField(value, 'timeMs');
  if (typeof timeMs !== 'number' || !(timeMs >= 0) || !topic.includes('/message/')) return undefined;
  // The groups are 1: connection, 2: arrival count, 3: offset of the device timestamp from `timeMs`, 4: `live`.
  const headerMatch = headerForm.exec(headers[orderHeader] ?? '');
  if (headerMatch === null) return createOrder(0, 0, nowMs, findEpochMs(timeMs) === timeMs ? timeMs : undefined);
  // An event with the header `via` comes from an edge, which is another cluster. Its connections are numbered there, so
  // they cannot be compared with local ones.
  const isLocal = headers['via'] === undefined;
  const connection = isLocal ? Number(headerMatch[1]) : 0;
  const arrival = isLocal ? Number(headerMatch[2]) : 0;
  if (headerMatch[3] === undefined) return [connection, arrival, Math.min(timeMs, nowMs)];
  const ownMs = timeMs + Number(headerMatch[3]);
  return isLocal && headerMatch[4] !== undefined
    ? [connection, arrival, nowMs, ownMs, true]
    : [connection, arrival, nowMs, ownMs];
}

/** Matches `{connection} {arrival} [{offset} [live]]`, as `orderToHeader` writes it. */
const headerForm = /^(\d{1,16}) (\d{1,16})(?: (-?[\d.]{1,20})( live)?)?$/;
