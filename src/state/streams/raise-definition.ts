import { withoutUndefined } from '../../base/option-checks.ts';
import type { StreamDefinition, StreamRetention } from './api.ts';
import { readDefinition, formatValue } from './definition.ts';
import type { StoredDefinition } from './replication-settings.ts';

/**
 * Merges a program's definition into that of an existing stream, as `define` does. The result records and retains
 * whatever either of them requests. No field is ever lowered, so two versions of a program cannot change it back and
 * forth. The result omits `copies` and `strict` unless the program raises or repeats them, and `resolveReplication`
 * later fills in the stream's current values.
 */
export function raiseDefinition(current: StoredDefinition, requested: StreamDefinition): StoredDefinition {
  const copies = (requested.copies ?? 0) >= (current.copies ?? 1) ? requested.copies : undefined;
  const strict = current.strict === true && requested.strict === false ? undefined : requested.strict;
  const isStrict = strict ?? (copies !== undefined && current.strict === true);
  const syncs = new Set([current.sync ?? 'always', requested.sync ?? 'always']);
  const raised = readDefinition(
    withoutUndefined({
      topics: union(current.topics, requested.topics),
      sources: union(current.sources, requested.sources),
      retention: current.retention && raiseRetention(current.retention, requested.retention ?? {}),
      // Neither value is safer: one loses old records, and the other new ones.
      whenFull: current.whenFull,
      // Take the more durable of the two values. A strict stream must always sync.
      sync: isStrict ? 'always' : (['always', 'interval', 'never'] as const).find((one) => syncs.has(one)),
      copies,
      strict,
    }),
  );
  return { ...raised, ...withoutUndefined({ partition: current.partition }) };
}

/** Returns the names of the fields in which a stream differs from the definition that a program gives. */
export function listDifferingFields(stored: StreamDefinition, requested: StreamDefinition): readonly string[] {
  const replication = { copies: stored.copies ?? 1, strict: stored.strict ?? false };
  const actual = { ...stored, ...replication };
  // An omitted `copies` or `strict` matches any value.
  const expected = { ...replication, ...requested };
  const names = ['topics', 'sources', 'retention', 'whenFull', 'sync', 'copies', 'strict'] as const;
  return names.filter((name) => formatValue(actual[name]) !== formatValue(expected[name]));
}

function union<Item>(current: readonly Item[] = [], requested: readonly Item[] = []): readonly Item[] {
  const serialized = new Set(current.map(formatValue));
  return [...current, ...requested.filter((item) => !serialized.has(formatValue(item)))];
}

/**
 * Raises each limit to the larger value. An omitted limit stays in place, or a program that only names the stream would
 * let it fill the disk.
 */
function raiseRetention(current: StreamRetention, requested: StreamRetention): StreamRetention {
  const raise = (name: 'ageMs' | 'bytes' | 'events' | 'eventsPerTopic'): number | undefined =>
    current[name] === undefined ? undefined : Math.max(current[name], requested[name] ?? 0);
  return withoutUndefined({
    ageMs: raise('ageMs'),
    bytes: raise('bytes'),
    events: raise('events'),
    eventsPerTopic: raise('eventsPerTopic'),
    untilAcknowledged: current.untilAcknowledged && requested.untilAcknowledged !== false,
  });
}
