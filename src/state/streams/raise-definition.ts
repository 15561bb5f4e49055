import { withoutUndefined } from '../../base/option-checks.js';
import type { StreamDefinition, StreamRetention } from './api.js';
import { readDefinition, textOf } from './definition.js';
import type { StoredDefinition } from './replication-settings.js';

/**
 * Merges a program's definition into that of an existing stream, as `define` does. The result records and retains
 * whatever either of them requests. No field is ever lowered, so two versions of a program cannot change it back and
 * forth. The result omits `copies` and `strict` unless the program raises or repeats them, and `resolveReplication`
 * later fills in the stream's current values.
 */
export function raiseDefinition(known: StoredDefinition, given: StreamDefinition): StoredDefinition {
  const copies = (given.copies ?? 0) >= (known.copies ?? 1) ? given.copies : undefined;
  const strict = known.strict === true && given.strict === false ? undefined : given.strict;
  const isStrict = strict ?? (copies !== undefined && known.strict === true);
  const syncs = new Set([known.sync ?? 'always', given.sync ?? 'always']);
  const raised = readDefinition(
    withoutUndefined({
      topics: unite(known.topics, given.topics),
      sources: unite(known.sources, given.sources),
      retention: known.retention && raiseRetention(known.retention, given.retention ?? {}),
      // Neither value is safer: one loses old records, and the other new ones.
      whenFull: known.whenFull,
      // Take the more durable of the two values. A strict stream must always sync.
      sync: isStrict ? 'always' : (['always', 'interval', 'never'] as const).find((one) => syncs.has(one)),
      copies,
      strict,
    }),
  );
  return { ...raised, ...withoutUndefined({ partition: known.partition }) };
}

/** Returns the names of the fields in which a stream differs from the definition that a program gives. */
export function listDifferingFields(stored: StreamDefinition, given: StreamDefinition): readonly string[] {
  const replication = { copies: stored.copies ?? 1, strict: stored.strict ?? false };
  const there = { ...stored, ...replication };
  // An omitted `copies` or `strict` matches any value.
  const here = { ...replication, ...given };
  const names = ['topics', 'sources', 'retention', 'whenFull', 'sync', 'copies', 'strict'] as const;
  return names.filter((name) => textOf(there[name]) !== textOf(here[name]));
}

function unite<Item>(known: readonly Item[] = [], given: readonly Item[] = []): readonly Item[] {
  const serialized = new Set(known.map(textOf));
  return [...known, ...given.filter((item) => !serialized.has(textOf(item)))];
}

/**
 * Raises each limit to the larger value. An omitted limit stays in place, or a program that only names the stream would
 * let it fill the disk.
 */
function raiseRetention(known: StreamRetention, given: StreamRetention): StreamRetention {
  const raise = (name: 'ageMs' | 'bytes' | 'events' | 'eventsPerTopic'): number | undefined =>
    known[name] === undefined ? undefined : Math.max(known[name], given[name] ?? 0);
  return withoutUndefined({
    ageMs: raise('ageMs'),
    bytes: raise('bytes'),
    events: raise('events'),
    eventsPerTopic: raise('eventsPerTopic'),
    untilAcknowledged: known.untilAcknowledged && given.untilAcknowledged !== false,
  });
}
