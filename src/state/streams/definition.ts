import { ClusterError } from '../../core/errors.js';
import {
  checkFlag,
  checkInteger,
  checkObject,
  checkOptionNames,
  checkWord,
  optionError,
} from '../../core/option-checks.js';
import { parsePattern } from '../../core/topic.js';
import type { LogOptions } from '../../io/storage/log.js';
import type { StreamDefinition, StreamRetention, StreamSource } from './api.js';

/** Longest name of a stream or a consumer. */
const nameLengthMax = 100;

/** Throws `invalid-options` unless a text may name a stream or a consumer. */
export function checkStreamName(what: string, name: unknown): void {
  const isName = typeof name === 'string' && name.length <= nameLengthMax && /^[A-Za-z0-9_][A-Za-z0-9._-]*$/.test(name);
  if (!isName) throw optionError(what, `give 1 to ${nameLengthMax} letters, digits, ".", "_" or "-"`, name);
}

/** Checks a definition and returns it with its fields in one order, so that equal definitions have equal texts. */
export function checkDefinition(given: StreamDefinition): StreamDefinition {
  checkObject('the definition of a stream', 'give an object, such as { topics: ["/device/**"] }', given);
  checkOptionNames(given, definitionNames, 'a stream');
  const { topics, sources, retention, whenFull, sync } = given;
  if (topics !== undefined && !Array.isArray(topics)) {
    throw optionError('topics', 'give a list of patterns, such as ["/device/**"]', topics);
  }
  for (const topic of topics ?? []) parsePattern(topic);
  if (whenFull !== undefined) checkWord('whenFull', whenFull, policies);
  if (sync !== undefined) checkWord('sync', sync, syncs);
  return {
    ...(topics === undefined || topics.length === 0
      ? undefined
      : { topics: topics.toSorted((left, right) => (left < right ? -1 : 1)) }),
    ...checkSources(sources),
    ...(retention === undefined ? undefined : { retention: checkRetention(retention) }),
    ...(whenFull === undefined || whenFull === 'drop-oldest' ? undefined : { whenFull }),
    ...(sync === undefined || sync === 'always' ? undefined : { sync }),
    ...checkCopies(given),
  };
}

function checkSources(sources: readonly StreamSource[] = []): StreamDefinition {
  if (!Array.isArray(sources)) throw optionError('sources', 'give a list, such as [{ stream: "readings" }]', sources);
  return sources.length === 0 ? {} : { sources: sources.map(checkSource) };
}

function checkCopies({ copies, strict = false, sync = 'always' }: StreamDefinition): StreamDefinition {
  if (copies !== undefined) checkInteger('copies', copies, 1, 2);
  checkFlag('strict', strict);
  if (!strict) return copies === 2 ? { copies } : {};
  if (copies === 1) throw optionError('copies', 'give 2 for a strict stream', copies);
  if (sync !== 'always') throw optionError('sync', "give 'always' for a strict stream", sync);
  return { copies: 2, strict };
}

/** Throws `invalid-options` for a stream that others cannot collect: they go on from a sequence, and a merge changes sequences. */
export function checkCollectable(stream: string, { copies, strict }: StreamDefinition): void {
  if (copies !== 2 || strict === true) return;
  throw new ClusterError(
    'invalid-options',
    `stream ${stream} has copies, so a partition can change its sequences: define it with strict: true to let other streams or a hub collect it`,
  );
}

/** The name of the log that keeps a stream. */
export function logName(stream: string): string {
  return `stream/${stream}`;
}

const policies: ReadonlySet<string> = new Set<NonNullable<StreamDefinition['whenFull']>>(['drop-oldest', 'refuse']);
const syncs: ReadonlySet<string> = new Set<NonNullable<StreamDefinition['sync']>>(['always', 'interval', 'never']);
const definitionNames: ReadonlySet<string> = new Set<keyof StreamDefinition>([
  'topics',
  'sources',
  'retention',
  'whenFull',
  'sync',
  'copies',
  'strict',
]);
const limitNames = ['ageMs', 'bytes', 'events', 'eventsPerTopic'] as const satisfies readonly (keyof StreamRetention)[];
const retentionNames: ReadonlySet<string> = new Set<keyof StreamRetention>([...limitNames, 'untilAcknowledged']);

const sourceNames: ReadonlySet<string> = new Set<keyof StreamSource>(['stream', 'edge', 'topics']);

function checkSource(given: StreamSource): StreamSource {
  checkOptionNames(given, sourceNames, 'a source');
  const { stream, edge, topics } = given;
  checkStreamName('the stream of a source', stream);
  if (edge !== undefined && edge !== '*') checkStreamName('the edge of a source', edge);
  for (const topic of topics ?? []) parsePattern(topic);
  return { stream, ...(edge === undefined ? undefined : { edge }), ...(topics === undefined ? undefined : { topics }) };
}

function checkRetention(given: StreamRetention): StreamRetention {
  checkObject('retention', 'give an object, such as { ageMs: 86400000 }', given);
  checkOptionNames(given, retentionNames, 'retention');
  const checked: { -readonly [Name in keyof StreamRetention]: StreamRetention[Name] } = {};
  for (const name of limitNames) {
    const limit = given[name];
    if (limit === undefined) continue;
    checkInteger(`retention.${name}`, limit, 1, Number.MAX_SAFE_INTEGER);
    checked[name] = limit;
  }
  if (given.untilAcknowledged !== undefined) {
    checkFlag('retention.untilAcknowledged', given.untilAcknowledged);
    checked.untilAcknowledged = given.untilAcknowledged;
  }
  return checked;
}

/** Throws `incompatible`, naming the field, when two definitions of one stream differ. */
export function checkSameDefinition(stream: string, known: StreamDefinition, given: StreamDefinition): void {
  for (const name of ['topics', 'sources', 'retention', 'whenFull', 'sync', 'copies', 'strict'] as const) {
    const [there, here] = [textOf(known[name]), textOf(given[name])];
    if (there === here) continue;
    throw new ClusterError(
      'incompatible',
      `stream ${stream} exists with ${name} ${there}, and is defined here with ${here}: give the same definition everywhere`,
    );
  }
}

/** Size of the files of a stream that keeps only the newest records of each topic. */
const cleanedFileBytes = 0x40_0000;

/** The options of the log that keeps a stream. */
export function toLogOptions({
  retention = {},
  whenFull = 'drop-oldest',
  sync = 'always',
}: StreamDefinition): LogOptions {
  const { ageMs, eventsPerTopic } = retention;
  // A stream that refuses checks these limits itself.
  const { bytes, events } = whenFull === 'refuse' ? {} : retention;
  const fileBytes = findFileBytes(retention.bytes, eventsPerTopic);
  return {
    ...(fileBytes === undefined ? undefined : { fileBytes }),
    durability: ({ always: 'synced', interval: 'interval', never: 'written' } as const)[sync],
    retention: {
      ...(ageMs === undefined ? undefined : { ageMs }),
      ...(bytes === undefined ? undefined : { bytes }),
      ...(events === undefined ? undefined : { records: events }),
      whenFull,
    },
  };
}

/** The file that is being written is neither deleted nor cleaned, so it must be a small part of the stream. */
function findFileBytes(bytes: number | undefined, eventsPerTopic: number | undefined): number | undefined {
  if (bytes !== undefined) return Math.min(0x400_0000, Math.max(0x4000, Math.floor(bytes / 8)));
  return eventsPerTopic === undefined ? undefined : cleanedFileBytes;
}

/** A value as a message shows it. */
export function textOf(value: unknown): string {
  return value === undefined ? 'not set' : JSON.stringify(value);
}
