/**
 * The contents of the envelopes (see class-envelope.ts) for data that MessagePack has no type for. A content is
 * `[name, fallback, ...exact]`. A node of 0.4.0 treats it as an instance of a class that it does not know, and delivers
 * the fallback, which is what 0.4.0 sent for such a value. Streams store these forms, so they MUST stay readable.
 */
import { isStringLike } from '../../base/data.ts';

export type EnvelopeContent = readonly [name: string, fallback: unknown, ...exact: unknown[]];

/** A string with a lone surrogate. The exact part is its JSON, which escapes them. */
export const textName = 'scalebus.text';
/** An array with holes. The exact part lists their indexes. */
export const holesName = 'scalebus.holes';
/** An object that has a key with a lone surrogate. All keys in it, at any depth, are escaped as in JSON. */
export const keysName = 'scalebus.keys';

/** The string of a duration balances the units below a second, so the fields are sent too. */
const durationUnits = [
  'years',
  'months',
  'weeks',
  'days',
  'hours',
  'minutes',
  'seconds',
  'milliseconds',
  'microseconds',
  'nanoseconds',
];
/** The string of a zoned time rounds its offset, and contradicts itself once the rules of its zone have changed. */
const zonedFields = ['epochNanoseconds', 'timeZoneId', 'calendarId'];

const exactFields = new Map([
  ['Temporal.Duration', durationUnits],
  ['Temporal.ZonedDateTime', zonedFields],
]);

/** Returns the content for a URL, a value of Temporal or a `Float16Array`, and `undefined` for any other object. */
export function builtInToContent(value: object): EnvelopeContent | undefined {
  if (isStringLike(value)) {
    const name = value[Symbol.toStringTag];
    return [name, value.toJSON(), ...(exactFields.get(name) ?? []).map((field) => Reflect.get(value, field))];
  }
  if (!ArrayBuffer.isView(value) || Reflect.get(value, Symbol.toStringTag) !== 'Float16Array') return undefined;
  return ['Float16Array', new Float32Array(new Float16Array(value.buffer, value.byteOffset, value.byteLength / 2))];
}

/** Throws if the content, which a peer has chosen, is malformed. */
type Restore = (fallback: unknown, exact: readonly unknown[]) => unknown;

const restorers = new Map<string, Restore>([
  ['URL', (text) => new URL(asString(text))],
  ['Temporal.Instant', (text) => Temporal.Instant.from(asString(text))],
  ['Temporal.PlainDateTime', (text) => Temporal.PlainDateTime.from(asString(text))],
  ['Temporal.PlainDate', (text) => Temporal.PlainDate.from(asString(text))],
  ['Temporal.PlainTime', (text) => Temporal.PlainTime.from(asString(text))],
  ['Temporal.PlainYearMonth', (text) => Temporal.PlainYearMonth.from(asString(text))],
  ['Temporal.PlainMonthDay', (text) => Temporal.PlainMonthDay.from(asString(text))],
  ['Temporal.ZonedDateTime', (text, exact) => construct(Temporal.ZonedDateTime, text, exact)],
  ['Temporal.Duration', (text, exact) => construct(Temporal.Duration, text, exact)],
  ['Float16Array', restoreFloats],
  [textName, (_, [json]) => parseString(asString(json))],
  [holesName, restoreHoles],
]);

/** Returns the function that restores the value of an envelope, if the name is that of a built-in one. */
export function findRestorer(name: string): Restore | undefined {
  // Node.js can be built without Temporal.
  return name.startsWith('Temporal.') && !('Temporal' in globalThis) ? undefined : restorers.get(name);
}

/** A program of 0.4.0 that registered the class under this name has stored only the string. */
function construct(
  type: typeof Temporal.ZonedDateTime | typeof Temporal.Duration,
  text: unknown,
  exact: readonly unknown[],
): unknown {
  return exact.length === 0 ? type.from(asString(text)) : Reflect.construct(type, exact);
}

function restoreFloats(floats: unknown): Float16Array {
  if (!(floats instanceof Float32Array)) throw new TypeError('expected a Float32Array');
  return new Float16Array(floats);
}

function restoreHoles(items: unknown, [holes]: readonly unknown[]): unknown {
  if (!Array.isArray(items) || !Array.isArray(holes)) throw new TypeError('expected two arrays');
  for (const index of holes) Reflect.deleteProperty(items, Number(index));
  return items;
}

/** Parses the JSON of a string. It checks the first character, so that a peer cannot have a large tree built. */
export function parseString(json: string): string {
  return asString(json.startsWith('"') ? JSON.parse(json) : undefined);
}

function asString(value: unknown): string {
  if (typeof value !== 'string') throw new TypeError('expected a string');
  return value;
}
