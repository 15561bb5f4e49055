/**
 * The functions that scalebus adds to CEL, the expression language of rules, bridges and device profiles. They cover
 * rounding, geography, times, maps and binary payloads. `createEnvironment` registers them with the CEL library.
 */
import { base64ToBytes } from '../base/base64.ts';
import { isDate, isMap, stringLikeToString } from '../base/data.ts';
import { textToTime, timeToDate, timeToText } from '../base/date-text.ts';
import { isLongInteger } from '../base/parse-json.ts';
import { bytesToText } from '../base/text.ts';
import { findEpochMs, findIsoTimeMs, withoutZoneName } from '../base/time/epoch.ts';
import { parseLimitedJson } from '../base/json-size.ts';
import { valueAt } from './value-at.ts';
import { readOffsetMs, timeMethods } from './zone-functions.ts';

/**
 * Built-in functions that take plain data, like application-defined ones. A name appears once for each number of
 * parameters.
 */
export const dataFunctions: readonly (readonly [name: string, run: (...values: unknown[]) => unknown])[] = [
  ['abs', (value) => Math.abs(toNumber(value))],
  ['round', (value) => round(value, 0)],
  ['round', round],
  ['valueAt', valueAt],
  ['distanceM', distanceM],
  ['inPolygon', inPolygon],
  ['json', json],
  ['isoTime', (time) => timeToText(toTimeMs(time, 'isoTime'))],
  ['isoTime', isoTimeInZone],
];

/**
 * Built-in functions that take CEL values, with their signatures. `numberType` is the CEL type that their numeric
 * results have for the type checker. `dyn` is CEL's type for a value of any type.
 */
export function typedFunctions(numberType: 'double' | 'dyn'): readonly TypedFunction[] {
  return [
    [`${ownTimestamp}(dyn): google.protobuf.Timestamp`, timestamp],
    ['timestamp(double): google.protobuf.Timestamp', timestamp],
    ...timeMethods,
    ['fromBase64(string): bytes', base64ToBytes],
    ['fromHex(string): bytes', hexToBytes],
    [`bits(dyn, int, int): ${numberType}`, bits],
    ['merge(map, map): map', (left: object, right: object) => ({ ...toObject(left), ...toObject(right) })],
    ['without(map, string): map', without],
    ['toMap(list, dyn): map', toMap],
    ...numberTypes.flatMap((type) => [numberReader(type, '', numberType), numberReader(type, 'le', numberType)]),
  ];
}

/** The CEL library does not allow its `timestamp` to be overridden, so calls are rewritten to this name. */
export const ownTimestamp = 'timestampOfAnyForm';

/**
 * Replaces the CEL library's `timestamp`, which rejects long fractions, reads a time without a zone as local, and
 * treats every number as seconds.
 */
function timestamp(value: unknown): Date {
  return timeToDate(toTimeMs(value, 'timestamp'));
}

function toTimeMs(value: unknown, functionName: string): number {
  if (typeof value === 'object' && value !== null && isDate(value)) return value.getTime();
  const time = stringLikeToString(value);
  const timeMs = typeof time === 'string' ? textToTimestamp(withoutZoneName(time)) : numberToTimestamp(time);
  // CEL timestamps range from the year 1 to the year 9999.
  if (timeMs !== undefined && timeMs >= -62_135_596_800_000 && timeMs <= 253_402_300_799_999) return timeMs;
  throw new RangeError(`${functionName}() requires a string in ISO 8601 format, or a time since 1970`);
}

/** Formats a time with the offset of a zone, such as `2026-01-05T11:00:00.000+01:00`. */
function isoTimeInZone(time: unknown, zone: unknown): string {
  if (typeof zone !== 'string') throw new TypeError('isoTime() needs the name of a time zone, such as "Europe/Berlin"');
  const timeMs = toTimeMs(time, 'isoTime');
  // Some historical offsets include seconds, which ISO 8601 cannot express.
  const offsetMs = Math.round(readOffsetMs(zone, timeMs) / 60_000) * 60_000;
  const offset = (offsetMs < 0 ? '-' : '+') + timeToText(Math.abs(offsetMs)).slice(11, 16);
  return timeToText(timeMs + offsetMs).replace('Z', offset);
}

function textToTimestamp(text: string): number | undefined {
  if (/^\d+$/.test(text)) return findEpochMs(Number(text));
  // Stored rules rely on every format of this length that JavaScript can parse.
  return findIsoTimeMs(text) ?? (text.length >= 20 && text.length <= 30 ? textToTime(text) : undefined);
}

/**
 * Converts a number since 1970 to milliseconds. `findEpochMs` infers its unit from its magnitude. An integer that is
 * too small for that means seconds, as CEL specifies.
 */
function numberToTimestamp(value: unknown): number | undefined {
  if (typeof value === 'bigint') return findEpochMs(Number(value)) ?? Number(value) * 1000;
  return typeof value === 'number' ? findEpochMs(value) : undefined;
}

type TypedFunction = readonly [signature: string, run: (...values: never[]) => unknown];

const numberTypes = ['Int8', 'Uint8', 'Int16', 'Uint16', 'Int32', 'Uint32', 'Float32', 'Float64'] as const;

/**
 * Creates a method of bytes that reads a number at an offset, such as `uint16le(2)`. An empty `order` means big-endian.
 */
function numberReader(type: (typeof numberTypes)[number], order: '' | 'le', numberType: string): TypedFunction {
  const length = Number(type.replace(/\D+/, '')) / 8;
  const getter = `get${type}` as const;
  return [
    `bytes.${type.toLowerCase()}${order}(dyn): ${numberType}`,
    (bytes: Uint8Array, at: number | bigint) => viewAt(bytes, Number(at), length)[getter](0, order === 'le'),
  ];
}

function viewAt(bytes: Uint8Array, at: number, length: number): DataView {
  if (!(at >= 0 && at + length <= bytes.length)) throw new RangeError(`the payload has only ${bytes.length} bytes`);
  return new DataView(bytes.buffer, bytes.byteOffset + at, length);
}

/** Reads hexadecimal text as tools print it: `0a1b`, `0A 1B`, `0a:1b` or `0x0a, 0x1b`. Throws for other text. */
export function hexToBytes(text: string): Uint8Array {
  const groups = text.split(/[\s,:-]+|\\x/).map((group) => group.replace(/^0x/i, ''));
  if (groups.some((group) => group.length % 2 !== 0 || /[^\da-f]/i.test(group))) {
    throw new RangeError('give two hexadecimal digits for each byte, such as 0a 1b');
  }
  return Uint8Array.from(groups.join('').match(/../g) ?? [], (pair) => Number.parseInt(pair, 16));
}

/** Extracts `count` bits from a number, starting at bit `lowest`. Bit 0 is the least significant. */
function bits(value: unknown, lowest: bigint, count: bigint): number {
  return Math.floor(Number(value) / 2 ** Number(lowest)) % 2 ** Number(count);
}

function without(fields: object, name: string): object {
  return Object.fromEntries(Object.entries(toObject(fields)).filter(([key]) => key !== name));
}

function toMap(names: readonly string[], value: unknown): object {
  return Object.fromEntries(names.map((name) => [name, value]));
}

/** Converts a CEL map to an object. An event with a field named `constructor` arrives as a `Map`. */
function toObject(fields: object): object {
  return fields.constructor !== Object && isMap(fields) ? Object.fromEntries(fields) : fields;
}

/** Parses bytes or a string as JSON, such as the payload of an MQTT client. Other values are returned unchanged. */
export function json(value: unknown): unknown {
  const text = value instanceof Uint8Array ? bytesToText(value) : value;
  return typeof text === 'string' ? parseLimitedJson(text.trim()) : value;
}

const earthRadiusM = 6_371_008.8;

/** Rounds halves away from zero. */
function round(value: unknown, digits: unknown): number {
  const number = toNumber(value);
  const scale = 10 ** toNumber(digits);
  const scaled = Math.abs(number) * scale;
  // 1.005 * 100 is a little less than 100.5 in doubles.
  const rounded = Math.round(scaled < 1e12 ? scaled * (1 + Number.EPSILON) : scaled) / scale;
  return number < 0 ? 0 - rounded : rounded;
}

/** The haversine formula. */
function distanceM(fromLat: unknown, fromLon: unknown, toLat: unknown, toLon: unknown): number {
  const [from, to] = [toRadians(fromLat), toRadians(toLat)];
  const east = toRadians(toLon) - toRadians(fromLon);
  const square = Math.sin((to - from) / 2) ** 2 + Math.cos(from) * Math.cos(to) * Math.sin(east / 2) ** 2;
  return 2 * earthRadiusM * Math.asin(Math.min(1, Math.sqrt(square)));
}

/**
 * Ray casting: counts the edges east of the point. Longitudes are relative to the first corner, so the polygon may
 * cross the date line.
 */
function inPolygon(pointLat: unknown, pointLon: unknown, polygon: unknown): boolean {
  if (!Array.isArray(polygon) || polygon.length < 3) throw new Error('inPolygon needs three or more [lat, lon]');
  const [, origin] = toCorner(polygon[0], 0);
  const [lat, lon] = toCorner([pointLat, pointLon], origin);
  let [fromLat, fromLon] = toCorner(polygon.at(-1), origin);
  let isInside = false;
  for (const corner of polygon) {
    const [toLat, toLon] = toCorner(corner, origin);
    const crossing = fromLon + ((lat - fromLat) * (toLon - fromLon)) / (toLat - fromLat);
    if (fromLat > lat !== toLat > lat && lon < crossing) isInside = !isInside;
    [fromLat, fromLon] = [toLat, toLon];
  }
  return isInside;
}

/** Returns a corner with its longitude relative to the longitude `origin`, between -180 and 180. */
function toCorner(corner: unknown, origin: number): [lat: number, lon: number] {
  if (!Array.isArray(corner)) throw new Error('a corner of a polygon is [lat, lon]');
  return [toNumber(corner[0]), ((toNumber(corner[1]) - origin + 540) % 360) - 180];
}

function toRadians(degrees: unknown): number {
  return (toNumber(degrees) * Math.PI) / 180;
}

function toNumber(value: unknown): number {
  if (typeof value === 'number') return value;
  // Messages carry integers above 2^53 as strings.
  if (typeof value === 'string' && isLongInteger(value)) return Number(value);
  throw new Error(`the function needs a number, and got ${value === null ? 'null' : typeof value}`);
}
