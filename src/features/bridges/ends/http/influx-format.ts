import { ClusterError } from '../../../../core/errors.js';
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
    const { tags = {}, time, integers } = take(forward, influxFields);
    return { tags: Object.entries(tags), time, integers: new Set(integers) };
  });
  return {
    contentType: 'text/plain; charset=utf-8',
    encode(message, query) {
      const { tags, time, integers } = routeOf(routes, message);
      if (/^[#\s]/.test(message.topic)) {
        throw new ClusterError('invalid-value', 'a measurement must not begin with # or a space');
      }
      const series = [escapeName(message.topic, /[, ]/g)];
      for (const [name, expression] of tags) {
        const text = valueToText(expression(message.event) ?? '');
        if (text !== '') series.push(`${escapeName(name)}=${escapeName(text)}`);
      }
      const fields = (
        typeof message.value === 'object' ? fieldsOf(message.value, 'the value') : [['value', message.value] as const]
      )
        .filter(([, value]) => value !== null && value !== undefined)
        .map(([name, value]) => `${escapeName(name)}=${toField(value, integers.has(name))}`);
      if (fields.length === 0) throw new ClusterError('invalid-value', 'a point needs at least one field');
      // Points of one series and time replace each other. The position keeps two of one millisecond apart, and is the same in a repetition.
      const [timeMs, rest] = time === undefined ? [message.timeMs, message.sequence % 1e6] : [time(message.event), 0];
      return `${series.join()} ${fields.join()} ${(BigInt(toTimeMs(timeMs)) * 1_000_000n + BigInt(rest)) / unitOf(query)}`;
    },
    join: joinLines,
  };
}

/** The protocol has no way to write a line break in a name, and servers read a backslash before a special character in different ways. */
function escapeName(name: string, special = /[,= ]/g): string {
  if (/^$|[\0-\x1f]|\\(?:[,= "]|$)/.test(name)) {
    throw new ClusterError(
      'invalid-value',
      `the line protocol cannot write the name ${JSON.stringify(name.slice(0, 60))}`,
    );
  }
  return name.replaceAll(special, '\\$&');
}

function toField(value: unknown, isInteger: boolean): string {
  if (typeof value === 'boolean') return String(value);
  if (typeof value !== 'number' && typeof value !== 'bigint') {
    // A server that splits the body into lines first would read the rest of the text as another point.
    return `"${valueToText(value).replaceAll(/["\\]/g, '\\$&').replaceAll('\n', '\\\\n')}"`;
  }
  if (isInteger ? Number.isInteger(Number(value)) : Number.isFinite(Number(value))) {
    return isInteger ? `${value}i` : String(value);
  }
  throw new ClusterError('invalid-value', `${value} does not fit a field for ${isInteger ? 'integers' : 'numbers'}`);
}
