/**
 * Formats the cause of an alarm for people. An alarm has a `reason`, the sentence that was built when it was raised,
 * such as `CO2 is 1,864 ppm, above 1,000`. `readings` are the values that this sentence names, each with its current
 * value and its peak. `value` comes from the event of the alarm's last change.
 */
import { base64ToBytes } from '../../../base/base64.ts';
import { readField } from '../../../base/errors.ts';
import { toJson } from '../../../base/plain-json.ts';
import { bytesToText } from '../../../base/text.ts';
import { pathToKeys } from '../../../base/value-paths.ts';
import { valueAt } from '../../../expression/value-at.ts';
import type { Alarm, AlarmReading } from './rule-state.ts';

/** The fields of an alarm that describe its cause. */
export type AlarmCause = Pick<Alarm, 'reason' | 'readings' | 'value'> & Partial<Pick<Alarm, 'active'>>;

/**
 * Returns the reason of an alarm for display. It is put in the past tense if the alarm has cleared or its value has
 * changed, and any newer value is appended. For a cleared alarm, the peak is too.
 */
export function findReasonText(alarm: AlarmCause): string | undefined {
  const { reason, active = true } = alarm;
  if (reason === undefined) return undefined;
  const newerText = findNewerText(alarm, reason);
  if (active && newerText === undefined) return reason;
  // The first alternative skips quoted strings, and the second needs a value after it, so that only the sentence's own
  // "is" changes.
  const past = reason.replaceAll(
    /("(?:\\.|[^"\\])*")| is (?=[-\d"[]|(?:true|false|null)\b)/g,
    (_all, quoted?: string) => quoted ?? ' was ',
  );
  const peaks = active ? [] : listPeaks(alarm.readings ?? []);
  return [past, ...peaks, ...(newerText === undefined ? [] : [`now ${newerText}`])].join(', ');
}

function listPeaks(readings: readonly AlarmReading[]): readonly string[] {
  return readings.flatMap((reading) => {
    const { peak, limit = -Infinity } = reading;
    return peak === undefined ? [] : `${peak < limit ? 'lowest' : 'peak'} ${describeValue(peak, reading, readings)}`;
  });
}

/** Describes how the current value differs from what the reason says, or returns `undefined` if it does not. */
function findNewerText({ value, readings = [] }: AlarmCause, reason: string): string | undefined {
  // The value is either a connection state of a device or a report. A state is compared with the reason's text, unless
  // the reason begins with a reading. A report is compared with the readings that the reason names.
  const state = findStateText(value);
  const reasonIsAboutState = readings[0] === undefined || !reason.startsWith(`${nameToText(readings[0].name)} is `);
  if (state !== undefined && reasonIsAboutState) return reason.startsWith(state) ? undefined : state;
  const changed = readings.flatMap((reading) => {
    const current = reading.current ?? findReportedValue(value, reading);
    return current === undefined || toJson(current) === toJson(reading.value)
      ? []
      : describeValue(current, reading, readings);
  });
  return changed.length === 0 ? undefined : changed.join(', ');
}

/** For a reading without `current`, the report of the alarm's last change is the newest known. */
function findReportedValue(report: unknown, { property }: AlarmReading): unknown {
  const value = property && valueAt(readField(report, 'properties'), pathToKeys(property).join('.'));
  return typeof value === 'number' || typeof value === 'boolean' ? value : undefined;
}

/** Formats a later value of a reading, with its name if the reason has several. */
function describeValue(value: unknown, { name, unit }: AlarmReading, all: readonly AlarmReading[]): string {
  return (all.length > 1 ? `${nameToText(name)} ` : '') + readingToText(value, unit);
}

/** Formats the name of a reading. A title that is a sentence itself, such as `Door is open`, is put in quotes. */
export function nameToText(name: string): string {
  return / (?:is|are) /.test(name) ? toJson(name) : name;
}

/**
 * Whether the value of an alarm is worth showing in addition to its reason. By default, the value is the event that
 * raised the alarm, such as a device's report or its connection state, and the reason already describes that. A rule
 * can choose another value with its field `select`, and that one is shown.
 */
export function addsToReason({ reason, readings = [], value }: AlarmCause): boolean {
  if (reason === undefined) return true;
  if (value === null || readings.some((one) => one.value === value)) return false;
  return readField(value, 'properties') === undefined && findStateText(value) === undefined;
}

/** Whether `by` names who acknowledged the alarm, and not who cleared it. An alarm keeps `by` in its later changes. */
export function namesAcknowledger({ seen, by, clearedBy }: Pick<Alarm, 'seen' | 'by' | 'clearedBy'>): boolean {
  return seen && by !== undefined && by !== clearedBy;
}

/** Formats a value for display, such as `1,864 ppm`. The result does not depend on the node's locale. */
export function readingToText(value: unknown, unit?: string): string {
  if (typeof value !== 'number') return toJson(value);
  return unit === undefined ? numberToText(value, false) : `${numberToText(value, true)} ${unit}`;
}

/** Formats a number. Only one with a unit gets thousands separators, because any other may be a code, such as 40012. */
export function numberToText(value: number, hasUnit: boolean): string {
  const text = String(Math.abs(value) < 1e6 ? Number(value.toPrecision(7)) : Math.round(value));
  return hasUnit ? text.replace(/\d+/, (whole) => whole.replaceAll(/\B(?=(?:\d{3})+$)/g, ',')) : text;
}

/**
 * Returns a readable form of an alarm's value if its JSON is hard to read: the state of a device, or a payload that
 * contains text.
 */
export function findValueText(value: unknown): string | undefined {
  return findStateText(value) ?? findPayloadText(value);
}

/**
 * Formats a `/device-state` or `/edge-state` event as its state and reason. Its other fields are of no use to the
 * reader.
 */
export function findStateText(value: unknown): string | undefined {
  const [device, edge, state, sinceMs, reason] = ['device', 'edge', 'state', 'sinceMs', 'reason'].map((name) =>
    readField(value, name),
  );
  const subject = device ?? edge;
  if (typeof subject !== 'string' || typeof state !== 'string' || typeof sinceMs !== 'number') return undefined;
  return typeof reason === 'string' && reason !== state ? `${state} (${reason})` : state;
}

/**
 * True if the value is a `/device-state` event of a device that has lost its connection. Such an event has its own
 * field `reason`, which says why. The event for a device that is connected but silent has none.
 */
export function isDisconnected(value: unknown): boolean {
  return findStateText(value) !== undefined && typeof readField(value, 'reason') === 'string';
}

/** True for an MQTT message. Nothing tells a will from the other messages on its topic. */
export function mayBeWill(message: { readonly topic: string } | undefined): boolean {
  return /^(?:\/\$tenant\/[^/]+)?\/mqtt\//.test(message?.topic ?? '');
}

/** Decodes a payload that contains printable text. Bytes that went through JSON have the form `{ base64 }`. */
function findPayloadText(value: unknown): string | undefined {
  const base64 = readField(value, 'base64');
  const isEncoded = typeof base64 === 'string' && base64.length % 4 === 0 && /^[A-Za-z\d+/]+={0,2}$/.test(base64);
  const bytes = isEncoded && Object.keys(value ?? {}).length === 1 ? base64ToBytes(base64) : value;
  if (!(bytes instanceof Uint8Array) || bytes.length === 0) return undefined;
  const text = bytesToText(bytes).replaceAll(/\s+/g, ' ');
  return /[\p{Cc}\uFFFD]/u.test(text) ? undefined : text;
}
