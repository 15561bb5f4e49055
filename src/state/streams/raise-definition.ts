import { withoutUndefined } from '../../base/option-checks.js';
import type { StreamDefinition, StreamRetention } from './api.js';
import { readDefinition, textOf } from './definition.js';
import type { KeptDefinition } from './keeping.js';

/**
 * What `define` makes of a stream that exists: it records and keeps what either definition asks for. No field ever goes back, so versions of a
 * program cannot change it to and fro. `copies` and `strict` are left out where the stream keeps its values, see `resolveKeeping`.
 */
export function raiseDefinition(known: KeptDefinition, given: StreamDefinition): KeptDefinition {
  const copies = (given.copies ?? 0) >= (known.copies ?? 1) ? given.copies : undefined;
  const strict = known.strict === true && given.strict === false ? undefined : given.strict;
  const isStrict = strict ?? (copies !== undefined && known.strict === true);
  const syncs = new Set([known.sync ?? 'always', given.sync ?? 'always']);
  const raised = readDefinition(
    withoutUndefined({
      topics: unite(known.topics, given.topics),
      sources: unite(known.sources, given.sources),
      retention: known.retention && raiseRetention(known.retention, given.retention ?? {}),
      // Each choice gives up something: old records, or new ones.
      whenFull: known.whenFull,
      sync: isStrict ? 'always' : (['always', 'interval', 'never'] as const).find((one) => syncs.has(one)),
      copies,
      strict,
    }),
  );
  return { ...raised, ...withoutUndefined({ partition: known.partition }) };
}

/** The fields in which a stream is not as a program defines it. */
export function listOtherFields(kept: StreamDefinition, given: StreamDefinition): readonly string[] {
  const keeping = { copies: kept.copies ?? 1, strict: kept.strict ?? false };
  const there = { ...kept, ...keeping };
  const here = { ...keeping, ...given };
  const names = ['topics', 'sources', 'retention', 'whenFull', 'sync', 'copies', 'strict'] as const;
  return names.filter((name) => textOf(there[name]) !== textOf(here[name]));
}

function unite<Item>(known: readonly Item[] = [], given: readonly Item[] = []): readonly Item[] {
  const texts = new Set(known.map(textOf));
  return [...known, ...given.filter((item) => !texts.has(textOf(item)))];
}

/** A limit that is left out stays, or a program that only names the stream would let it fill the disk. */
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
