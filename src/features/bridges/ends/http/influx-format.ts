import { BoundedMap } from '../../../../core/collections/bounded-map.js';
import { ClusterError } from '../../../../core/errors.js';
import { isLongInteger } from '../../../../core/parse-json.js';
import { leavesOf } from '../../../../core/value-paths.js';
import type { BridgePlan } from '../../api/bridge.js';
import { requireText, routeOf } from '../clients.js';
import { fieldsOf, toTimeMs, valueToText } from '../values.js';
import { type HttpFormat, joinLines } from './http-formats.js';
import { take } from '../../file/fields.js';
import { influxFields } from '../options.js';

const nanosecondsPerUnit = new Map([
  ['n', 1n],
  ['ns', 1n],
  ['u', 1000n],
  ['us', 1000n],
  ['ms', 1_000_000n],
  ['s', 1_000_000_000n],
]);

/** The line protocol of InfluxDB, which TDengine reads too. The fields of a point are those of the value. */
export function createInfluxFormat({ forwards, urls, settings }: BridgePlan): HttpFormat {
  const unitOf = (query: URLSearchParams): bigint => {
    const unit = nanosecondsPerUnit.get(query.get('precision') ?? 'ns');
    if (unit === undefined) throw settings.fault('server', 'give ns, us, ms or s as precision');
    return unit;
  };
  for (const url of urls) unitOf(new URLSearchParams(url.split('?')[1]));
  const routes = forwards.map((forward) => {
    requireText(forward, 'remoteTopic', 'give the name of the measurement');
    const { tags = {}, time, integers, paths } = take(forward, influxFields);
    return { tags: Object.entries(tags), time, paths, integers: new Set(integers) };
  });
  // Versions 1 and 2 have different names for microseconds, and version 1 takes an unknown name for nanoseconds. All read nanoseconds by default.
  // The default time needs them too, because its last digits keep two points apart.
  const hasOwnTimes = routes.every(({ time }) => time !== undefined);
  const keepsPrecision = (query: URLSearchParams): boolean => hasOwnTimes && unitOf(query) >= 1_000_000n;
  // By measurement and field: the types that the server has named in refusals.
  const types = new BoundedMap<string, string>(10_000);
  return {
    contentType: 'text/plain; charset=utf-8',
    encode(message, query) {
      const { tags, time, integers, paths } = routeOf(routes, message);
      if (/^[#\s]/.test(message.topic)) {
        throw new ClusterError('invalid-value', 'a measurement must not begin with # or a space');
      }
      const series = [escapeName(message.topic, /[, ]/g)];
      for (const [name, expression] of tags) {
        const text = valueToText(expression(message.event) ?? '');
        if (text !== '') series.push(`${escapeName(name)}=${escapeName(text)}`);
      }
      const given: readonly Field[] =
        typeof message.value === 'object' ? fieldsOf(message.value, 'the value') : [['value', message.value]];
      const fields = (paths ? withPaths(given) : given).filter(hasValue).flatMap(([name, value]) => {
        const text = toField(value, integers.has(name));
        const type = types.size === 0 ? undefined : types.get(`${message.topic}\n${name}`);
        if (type === undefined || type === typeOf(text)) return `${escapeName(name)}=${text}`;
        if (type === 'float' && typeof value === 'string' && isLongInteger(value)) {
          return `${escapeName(name)}=${value}`;
        }
        // The value of a path is still in the JSON of its object.
        return given.some(([own]) => own === name) ? `${escapeName(name)}=${text}` : [];
      });
      if (fields.length === 0) throw new ClusterError('invalid-value', 'a point needs at least one field');
      // Points of one series and time replace each other. The position keeps two of one millisecond apart, and is the same in a repetition.
      const point = `${series.join()} ${fields.join()}`;
      if (time === undefined) {
        return `${point} ${BigInt(Math.floor(message.timeMs)) * 1_000_000n + BigInt(message.sequence % 1e6)}`;
      }
      const units = (BigInt(toTimeMs(time(message.event))) * 1_000_000n) / unitOf(query);
      return `${point} ${keepsPrecision(query) ? units : units * unitOf(query)}`;
    },
    toPath: (path, query) => (keepsPrecision(query) ? path : withoutPrecision(path)),
    join: joinLines,
    learn(text) {
      const [conflict, name, measurement, type] = typeConflict.exec(text.slice(0, 2000).replaceAll('\\"', '"')) ?? [];
      if (type !== undefined) types.set(`${measurement}\n${name}`, type);
      return conflict;
    },
  };
}

/** The other parameters stay as they were typed. */
function withoutPrecision(path: string): string {
  const start = path.indexOf('?') + 1;
  if (start === 0) return path;
  const rest = path
    .slice(start)
    .split('&')
    .filter((part) => !new URLSearchParams(part).has('precision'));
  return rest.length === 0 ? path.slice(0, start - 1) : path.slice(0, start) + rest.join('&');
}

const typeConflict = /input field "([^"]+)" on measurement "([^"]+)" is type \w+, already exists as type (\w+)/;

/** The type of a result of `toField`, as the server names it. */
function typeOf(field: string): string {
  if (field.startsWith('"')) return 'string';
  if (field === 'true' || field === 'false') return 'boolean';
  return field.endsWith('i') ? 'integer' : 'float';
}

/** The JSON text of an object stays a field, because queries may read it. A path that is a name already, or cannot be one, is only there. */
function withPaths(fields: readonly Field[]): readonly Field[] {
  if (fields.every(([, value]) => typeof value !== 'object')) return fields;
  const all = new Map(fields);
  for (const [name, value] of fields) {
    for (const [path, leaf] of leavesOf(name, value)) {
      if (typeof leaf !== 'object' && !all.has(path) && !unwritable.test(path)) all.set(path, leaf);
    }
  }
  return [...all];
}

type Field = readonly [name: string, value: unknown];

/** InfluxDB has no NaN and no infinity. Like `null`, they say that there is no value. */
function hasValue([, value]: Field): boolean {
  return typeof value === 'number' ? Number.isFinite(value) : value !== null && value !== undefined;
}

const unwritable = /^$|[\0-\x1f]|\\(?:[,= "]|$)/;

/** The protocol has no way to write a line break in a name, and servers read a backslash before a special character in different ways. */
function escapeName(name: string, special = /[,= ]/g): string {
  if (unwritable.test(name)) {
    throw new ClusterError(
      'invalid-value',
      `the line protocol cannot write the name ${JSON.stringify(name.slice(0, 60))}`,
    );
  }
  return name.replaceAll(special, '\\$&');
}

function toField(value: unknown, isInteger: boolean): string {
  if (typeof value === 'boolean') return String(value);
  if (isInteger && typeof value === 'string' && isLongInteger(value)) return `${value}i`;
  if (typeof value !== 'number' && typeof value !== 'bigint') {
    // A server that splits the body into lines first would read the rest of the text as another point.
    return `"${valueToText(value).replaceAll(/["\\]/g, '\\$&').replaceAll('\n', '\\\\n')}"`;
  }
  if (isInteger ? Number.isInteger(Number(value)) : Number.isFinite(Number(value))) {
    return isInteger ? `${value}i` : String(value);
  }
  throw new ClusterError('invalid-value', `${value} does not fit a field for ${isInteger ? 'integers' : 'numbers'}`);
}
