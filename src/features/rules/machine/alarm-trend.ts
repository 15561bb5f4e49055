/**
 * Follows the values that the reason of an active alarm names, so that people learn the current value and the peak, and
 * not only the value at the raise.
 *
 * The trend changes with most reports, so it is not part of the stored `Alarm`. A change of the trend alone needs no
 * write.
 */
import { pathToKeys } from '../../../base/value-paths.ts';
import type { Alarm, AlarmReading } from '../api/rule-state.ts';
import type { RuleMessage } from '../api.ts';

/** Where the value of one `AlarmReading` comes from, and what has become of it. */
export interface TrackedValue {
  /** A variable name followed by field names, or the source text of a calculation. Empty if it is not followed. */
  readonly path: readonly string[];
  /** Which values are worse. With `both`, the condition has a lower and an upper limit. */
  readonly worse?: 'higher' | 'lower' | 'both';
  readonly current?: unknown;
  readonly peak?: number | undefined;
}

/** The trend of one alarm. It is immutable, so that a shallow copy of a key reveals a change. */
export interface AlarmTrend {
  /** Identifies the alarm among those of its key. */
  readonly raisedMs: number;
  /**
   * The only topic whose events count, because several devices can share a key. It is undefined for a window, whose
   * results belong to the whole key.
   */
  readonly topic: string | undefined;
  /** One entry for each of the alarm's `readings`. */
  readonly values: readonly TrackedValue[];
}

/** Reads the value at a path from an event. Returns `undefined` if the event does not have it. */
export type ReadTracked = (path: readonly string[], message: RuleMessage) => unknown;

/** An event, and whether `raise` is true for it. Only such an event can be a peak. */
interface TrendEvent {
  readonly message: RuleMessage;
  readonly isHit: boolean | undefined;
}

/** Returns the trend after an event, which is the same object if the event changes nothing. */
export function updateTrend(trend: AlarmTrend, alarm: Alarm, event: TrendEvent, read: ReadTracked): AlarmTrend {
  if (trend.topic !== undefined && trend.topic !== event.message.topic) return trend;
  let values = trend.values;
  for (let at = 0; at < values.length; at += 1) {
    const [tracked, reading] = [values[at], alarm.readings?.[at]];
    if (tracked === undefined || reading === undefined) continue;
    const current = toSameType(read(tracked.path, event.message), reading.value);
    if (current === undefined) continue;
    const peak = event.isHit === true && isPeak(current, tracked, reading) ? current : tracked.peak;
    if (current !== tracked.current || peak !== tracked.peak) values = values.with(at, { ...tracked, current, peak });
  }
  return values === trend.values ? trend : { ...trend, values };
}

/**
 * Starts the trend of an alarm that was stored before 0.4.0, whose record has none, from the properties that it names.
 * The record does not have the topic, so this waits for the next event.
 */
export function recoverTrend({ raisedMs, readings = [] }: Alarm, topic: string): AlarmTrend {
  const values = readings.map(({ property, value, limit }): TrackedValue => {
    const path = property === undefined ? [] : ['value', 'properties', ...pathToKeys(property)];
    if (limit === undefined || typeof value !== 'number' || value === limit) return { path };
    return { path, worse: value > limit ? 'higher' : 'lower' };
  });
  return { raisedMs, topic, values };
}

/** Returns an alarm with `current` and `peak` in its readings. */
export function withTrend(alarm: Alarm, trend: AlarmTrend | undefined): Alarm {
  if (alarm.readings === undefined || trend?.raisedMs !== alarm.raisedMs) return alarm;
  const readings = alarm.readings.map((reading, at) => {
    const { current, peak } = trend.values[at] ?? {};
    return { ...reading, ...(current !== undefined && { current }), ...(peak !== undefined && { peak }) };
  });
  return { ...alarm, readings };
}

/** A condition can convert a string with `double()`. Its reading is then a number, and so must its later values be. */
function toSameType(current: unknown, atRaise: unknown): unknown {
  if (typeof atRaise !== 'number' || typeof current !== 'string' || current.trim() === '') return current;
  return Number.isFinite(Number(current)) ? Number(current) : current;
}

function isPeak(current: unknown, { worse, peak }: TrackedValue, { value, limit }: AlarmReading): current is number {
  const worst = peak ?? value;
  if (typeof current !== 'number' || typeof worst !== 'number' || limit === undefined) return false;
  if (worse === 'both') return Math.abs(current - limit) > Math.abs(worst - limit);
  return worse === 'higher' ? current > worst : worse === 'lower' && current < worst;
}
