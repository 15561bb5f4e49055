import { base64ToBytes } from '../../../base/base64.ts';
import { ClusterError, readField } from '../../../base/errors.ts';
import { normalizeTopic } from '../../../base/topic.ts';
import type { DryRunEvent } from '../rule-view.ts';

/** The end of the year 9999. */
const timeMsMax = 253_402_300_799_000;

/**
 * Validates an event from a file or a request. The value `{ base64 }` stands for bytes. Throws `invalid-options` or
 * `invalid-topic`.
 */
export function readDryRunEvent(input: unknown): DryRunEvent {
  // `null` counts as absent, except in `value`.
  const [atMs, topic, value, headers, request] = ['atMs', 'topic', 'value', 'headers', 'request'].map((name) =>
    name === 'value' ? readField(input, name) : (readField(input, name) ?? undefined),
  );
  if (atMs !== undefined && !isTime(atMs)) {
    throw new ClusterError('invalid-options', 'atMs must be a number: the milliseconds since 1970');
  }
  const time = atMs === undefined ? {} : { atMs };
  // An entry with only a time advances the simulated clock, and publishes nothing.
  if (topic === undefined && value === undefined && atMs !== undefined) return time;
  if (typeof topic !== 'string') {
    throw new ClusterError('invalid-options', 'an event needs a topic, as in {"topic": "/a", "value": 1}');
  }
  const headerEntries = Object.entries(headers ?? {}).map(([name, text]) => [name, String(text)] as const);
  return {
    ...time,
    topic: normalizeTopic(topic),
    value: reviveBytes(value),
    headers: Object.fromEntries(headerEntries),
    request: request === true,
  };
}

function isTime(value: unknown): value is number {
  return typeof value === 'number' && value >= 0 && value <= timeMsMax;
}

function reviveBytes(value: unknown): unknown {
  const base64 = readField(value, 'base64');
  return typeof base64 === 'string' && Object.keys(value ?? {}).length === 1 ? base64ToBytes(base64) : value;
}
