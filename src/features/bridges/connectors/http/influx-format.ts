import { BoundedMap } from '../../../../base/collections/bounded-map.ts';
import { ClusterError } from '../../../../base/errors.ts';
import { isLongInteger } from '../../../../base/parse-json.ts';
import { leavesOf } from '../../../../base/value-paths.ts';
import { isStringLike } from '../../../../base/data.ts';
import type { BridgeMessage, BridgePlan } from '../../api/bridge.ts';
import { requireString, forwardOf } from '../clients.ts';
import { fieldsOf, valueToString } from '../values.ts';
import { readTime } from '../read-time.ts';
import { type HttpFormat, joinLines } from './http-formats.ts';
import { parseFields } from '../../file/settings-group.ts';
import { influxFields } from '../options.ts';

const nanosecondsPerUnit = new Map([
  ['n', 1n],
  ['ns', 1n],
  ['u', 1000n],
  ['us', 1000n],
  ['ms', 1_000_000n],
  ['s', 1_000_000_000n],
]);

/**
 * Encodes the messages of an HTTP bridge in the line protocol of InfluxDB, which TDengine also reads. Each message
 * becomes one point: its topic is the measurement, and the fields of its value are the fields.
 */
export function createInfluxFormat({ forwards, urls, settings }: BridgePlan): HttpFormat {
  const nanosecondsPerUnitOf = (query: URLSearchParams): bigint => {
    const unit = nanosecondsPerUnit.get(query.get('precision') ?? 'ns');
    if (unit === undefined) throw settings.fault('server', 'give ns, us, ms or s as precision');
    return unit;
  };
  // Rejects an invalid precision while the bridge is configured, and not only at its first message.
  for (const url of urls) nanosecondsPerUnitOf(new URLSearchParams(url.split('?')[1]));
  const routes = forwards.map((forward) => {
    requireString(forward, 'remoteTopic', 'give the name of the measurement');
    const { tags = {}, time, integers, paths } = parseFields(forward, influxFields);
    return { tags: Object.entries(tags), time, paths, integers: new Set(integers) };
  });
  // The URL's parameter `precision` sets the unit of the timestamps. It is only kept if it is milliseconds or seconds,
  // and every item of `forwards` has a `time` expression. Otherwise it is removed and nanoseconds are sent, which every
  // version of InfluxDB reads by default. There are two reasons:
  // - Versions 1 and 2 have different names for microseconds, and version 1 reads an unknown name as nanoseconds.
  // - Without a `time` expression, the digits below a millisecond are needed to keep two points apart (see below).
  const hasExplicitTimes = routes.every(({ time }) => time !== undefined);
  const keepsPrecision = (query: URLSearchParams): boolean =>
    hasExplicitTimes && nanosecondsPerUnitOf(query) >= 1_000_000n;
  // Field types that the server has reported in type conflicts, by measurement and field.
  const serverFieldTypes = new BoundedMap<string, string>(10_000);
  return {
    contentType: 'text/plain; charset=utf-8',
    encode(message, query) {
      const route = forwardOf(routes, message);
      const { tags, time } = route;
      if (/^[#\s]/.test(message.topic)) {
        throw new ClusterError('invalid-value', 'a measurement must not begin with # or a space');
      }
      let series = escapeName(message.topic, /[, ]/g);
      for (const [name, expression] of tags) {
        const text = valueToString(expression(message.event) ?? '');
        if (text !== '') series += `,${escapeName(name)}=${escapeName(text)}`;
      }
      const fields = writeFields(message, route, serverFieldTypes);
      // Points with the same series and time overwrite each other. Without a `time` expression, the message's sequence
      // number in the queue therefore fills the nanoseconds. It separates two points in one millisecond, and is the
      // same for a retry.
      const point = `${series} ${fields}`;
      if (time === undefined) {
        return `${point} ${BigInt(Math.floor(message.timeMs)) * 1_000_000n + BigInt(message.sequence % 1e6)}`;
      }
      const { ms, ns } = readTime(time(message.event));
      const units = (BigInt(ms) * 1_000_000n + BigInt(ns)) / nanosecondsPerUnitOf(query);
      return `${point} ${keepsPrecision(query) ? units : units * nanosecondsPerUnitOf(query)}`;
    },
    toPath: (path, query) => (keepsPrecision(query) ? path : withoutPrecision(path)),
    join: joinLines,
    adaptToTypeConflict(text) {
      const [conflict, name, measurement, type] = typeConflict.exec(text.slice(0, 2000).replaceAll('\\"', '"')) ?? [];
      if (type !== undefined) serverFieldTypes.set(`${measurement}\n${name}`, type);
      return conflict;
    },
  };
}

/**
 * Writes the field set of a point. `integers` names the fields to write as integers, and `paths` adds a field for each
 * nested value. `serverFieldTypes` has the types that the server has reported in conflicts, by measurement and field.
 */
function writeFields(
  { topic, value: messageValue }: BridgeMessage,
  { integers, paths }: { readonly integers: ReadonlySet<string>; readonly paths: boolean },
  serverFieldTypes: BoundedMap<string, string>,
): string {
  const topLevelFields: readonly Field[] =
    typeof messageValue === 'object' && !isStringLike(messageValue)
      ? fieldsOf(messageValue, 'the value')
      : [['value', messageValue]];
  const fields: string[] = [];
  for (const [name, value] of paths ? withNestedFields(topLevelFields) : topLevelFields) {
    if (!hasValue(value)) continue;
    const encoded = toField(value, integers.has(name));
    const type = serverFieldTypes.size === 0 ? undefined : serverFieldTypes.get(`${topic}\n${name}`);
    const text = type === undefined ? encoded : adaptField([name, value], encoded, type, topLevelFields);
    if (text !== undefined) fields.push(`${escapeName(name)}=${text}`);
  }
  if (fields.length === 0) throw new ClusterError('invalid-value', 'a point needs at least one field');
  return fields.join();
}

/**
 * Adapts an encoded field (`text`) to the type that the server already has for it. Returns `undefined` if the field
 * should be omitted. A top-level field that cannot be adapted is returned unchanged, so that the server rejects the
 * message instead of silently losing the value.
 */
function adaptField(
  [name, value]: Field,
  text: string,
  type: string,
  topLevelFields: readonly Field[],
): string | undefined {
  if (type === typeOf(text)) return text;
  // Messages carry integers above 2^53 as strings. In a float field, write such a string as a number.
  if (type === 'float' && typeof value === 'string' && isLongInteger(value)) return value;
  // A nested path can be omitted, because its value is still in the JSON of its parent object.
  return topLevelFields.some(([fieldName]) => fieldName === name) ? text : undefined;
}

/** Removes the query parameter `precision`, without changing the encoding of the others. */
function withoutPrecision(path: string): string {
  const start = path.indexOf('?') + 1;
  if (start === 0) return path;
  const otherParameters = path
    .slice(start)
    .split('&')
    .filter((part) => !new URLSearchParams(part).has('precision'));
  return otherParameters.length === 0 ? path.slice(0, start - 1) : path.slice(0, start) + otherParameters.join('&');
}

const typeConflict = /input field "([^"]+)" on measurement "([^"]+)" is type \w+, already exists as type (\w+)/;

/** Returns the type of a result of `toField`, as the server names it. */
function typeOf(field: string): string {
  if (field.startsWith('"')) return 'string';
  if (field === 'true' || field === 'false') return 'boolean';
  return field.endsWith('i') ? 'integer' : 'float';
}

/**
 * Adds a field for the path of each nested value, such as `ENERGY.Power`. The JSON of an object remains a field too,
 * because queries may read it. A path that collides with a field name, or is not a valid name, appears only in that
 * JSON.
 */
function withNestedFields(fields: readonly Field[]): Iterable<Field> {
  if (fields.every(([, value]) => typeof value !== 'object')) return fields;
  const all = new Map(fields);
  let characters = 0;
  for (const [name, value] of fields) {
    for (const [path, leaf] of leavesOf(name, value)) {
      if (typeof leaf === 'object' && !isStringLike(leaf)) continue;
      characters += charactersPerPart + path.length;
      if (characters > pathCharactersMax) return fields;
      if (!all.has(path) && !invalidName.test(path)) all.set(path, leaf);
    }
  }
  return all;
}

/**
 * Limit for the total length of the paths. Each path repeats the names of its parents, so the paths of a small value
 * could block the node. A value above the limit is written only as JSON.
 */
const pathCharactersMax = 2_097_152;
/** What each path counts towards that limit, in addition to its length. */
const charactersPerPart = 32;

type Field = readonly [name: string, value: unknown];

/** InfluxDB has no NaN or infinity, so they count as no value, like `null`. */
function hasValue(value: unknown): boolean {
  return typeof value === 'number' ? Number.isFinite(value) : value !== null && value !== undefined;
}

/**
 * Matches a name that is empty, has a control character, or has a backslash at its end or before a special character.
 */
const invalidName = /^$|[\0-\x1f]|\\(?:[,= "]|$)/;

/**
 * Rejects names that cannot be written. The protocol has no escape for a line break in a name, and servers differ in
 * how they read a backslash before a special character.
 */
function checkName(name: string): void {
  if (invalidName.test(name)) {
    throw new ClusterError(
      'invalid-value',
      `the line protocol cannot write the name ${JSON.stringify(name.slice(0, 60))}`,
    );
  }
}

function escapeName(name: string, special = /[,= ]/g): string {
  checkName(name);
  return name.replaceAll(special, '\\$&');
}

/**
 * Escapes a string field. This includes line breaks, because a server that first splits the body into lines would read
 * the rest as another point.
 */
function escapeString(text: string): string {
  return text.replaceAll(/["\\]/g, '\\$&').replaceAll('\n', '\\\\n');
}

function toField(value: unknown, isInteger: boolean): string {
  if (typeof value === 'boolean') return String(value);
  if (isInteger && typeof value === 'string' && isLongInteger(value)) return `${value}i`;
  if (typeof value !== 'number' && typeof value !== 'bigint') return `"${escapeString(valueToString(value))}"`;
  if (isInteger ? Number.isInteger(Number(value)) : Number.isFinite(Number(value))) {
    return isInteger ? `${value}i` : String(value);
  }
  throw new ClusterError('invalid-value', `${value} does not fit a field for ${isInteger ? 'integers' : 'numbers'}`);
}
