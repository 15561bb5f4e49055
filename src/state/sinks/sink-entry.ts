/**
 * The registry keys and values of the list of *sinks*: the streams, rules and bridges that must have a report before it
 * is acknowledged. The list also has the state of each *backlog*, a stream that stores the events of a stuck rule or
 * bridge. In stored names, a sink is a `taker`.
 */
import { readField } from '../../base/errors.ts';
import { measurePattern } from '../../base/topic.ts';
import { nameToPath } from '../registry/api/registry-checks.ts';
import type { Sink, SinkRole } from './api.ts';

/**
 * Root key of the sinks in the registry. Every change below it also rewrites it, so one read shows whether anything has
 * changed. Its value is the *salt*, a random string that identifies the registry and goes into event ids.
 */
export const sinksRoot = '/takers';

/**
 * Parent key of the _awaited_ sinks, which only an earlier, lost registry has listed. An operator abandons all of them
 * by deleting this key.
 */
export const awaitedRoot = `${sinksRoot}/awaited`;

/**
 * Parent key of one marker for each earlier registry whose sinks were carried over. The marker's name is the salt of
 * that registry, and its value is the revision that was carried over.
 */
export const earlierRoot = `${sinksRoot}/earlier`;

/** Prefix of the keys that hold the state of each backlog. */
const backlogsRoot = `${sinksRoot}/backlogs/`;

/**
 * The state of a backlog. While it is `open`, nodes append the sink's events to it. While it is `opening` or `closing`,
 * they hold the events back. `full` is like `open`, but the stream has reached its size limit, and accepts only the
 * outputs of rules.
 */
export type BacklogState = 'opening' | 'open' | 'full' | 'closing';

/** Returns the registry key of a sink's backlog. The name of such a sink has no character that a path must escape. */
export function backlogPath(id: string): string {
  return backlogsRoot + id.replace(' ', '/');
}

/** The id of the sink, if this is the key of a backlog. */
export function findBacklogId(path: string): string | undefined {
  return path.startsWith(backlogsRoot) ? path.slice(backlogsRoot.length).replace('/', ' ') : undefined;
}

/**
 * Parses the state of a backlog. An unknown value counts as `opening`, which is safe: nodes hold their events back
 * until the leader of the backlog's stream writes a valid state.
 */
export function textToBacklogState(text: string): BacklogState {
  return text === 'open' || text === 'full' || text === 'closing' ? text : 'opening';
}

/** The registry entry of a sink. A stream has one. A bridge or rule has one for each node that runs it. */
export interface SinkEntry extends Sink {
  readonly node?: string;
  /** Set if `node` has no data directory. */
  readonly isPlain?: true | undefined;
  /** Set if an earlier registry listed this sink, and no node has started it since. Such an entry has no `node`. */
  readonly isAwaited?: true | undefined;
}

/** A rule or bridge. It can run on several nodes, which form a group on the bus, and one of them gets each event. */
export interface GroupSink extends SinkEntry {
  readonly group: string;
}

/** Returns true for a rule or bridge, and false for a stream. */
export function isGroupSink(sink: SinkEntry): sink is GroupSink {
  return sink.group !== undefined;
}

/** Returns the placeholder entry that represents a sink until it runs again. */
export function toAwaited({ kind, name, patterns, streamId, partition, group }: Sink): SinkEntry {
  const details = { ...(streamId !== undefined && { streamId }), ...(group !== undefined && { group }) };
  return { kind, name, patterns, ...details, ...(partition && { partition }), isAwaited: true };
}

/** Returns false for the keys at or below the root that are not sink entries. */
export function isEntryPath(path: string): boolean {
  return path !== sinksRoot && path !== awaitedRoot && !path.startsWith(`${earlierRoot}/`);
}

/** Returns the id of a sink, such as `rule hot`, as used in logs and maps. */
export function sinkId({ kind, name }: Pick<Sink, 'kind' | 'name'>): string {
  return `${kind} ${name}`;
}

/**
 * Returns the id of a sink's bus subscription. All partitions of a stream share it, so that an event for one of them
 * bypasses the subscriptions of the others too.
 */
export function subscriptionId({ kind, name, partition }: Sink): string {
  return sinkId({ kind, name: partition?.group ?? name });
}

/** Returns the registry key of an entry. */
export function entryToPath({ kind, name, node, isAwaited }: Omit<SinkEntry, 'patterns'>): string {
  const path = nameToPath(`${isAwaited === true ? awaitedRoot : sinksRoot}/${kind}`, name);
  return node === undefined ? path : nameToPath(path, node);
}

/** Serializes an entry with a fixed field order, so that equal entries give equal strings. */
export function entryToText(entry: SinkEntry): string {
  const { kind, name, patterns, streamId, partition, group, node, roles, isPlain, isAwaited, takesBacklog } = entry;
  return JSON.stringify({
    kind,
    name,
    patterns,
    streamId,
    partition,
    group,
    node,
    roles,
    isPlain,
    isAwaited,
    takesBacklog,
  });
}

/** Parses an entry. Throws if the value is not a valid entry. */
export function textToEntry(text: string): SinkEntry {
  const entry: unknown = JSON.parse(text);
  if (!isEntry(entry)) throw new TypeError('it is no stream, bridge or rule with patterns');
  // `measurePattern` throws for an invalid pattern.
  for (const pattern of entry.patterns) measurePattern(pattern);
  return entry;
}

function isEntry(value: unknown): value is SinkEntry {
  const kind = readField(value, 'kind');
  const patterns = readField(value, 'patterns');
  const roles = readField(value, 'roles') ?? [];
  const locationFields = readField(value, 'isAwaited') === true ? ['group'] : ['group', 'node'];
  const stringFields = kind === 'stream' ? ['name'] : ['name', ...locationFields];
  return (
    (kind === 'stream' || kind === 'bridge' || kind === 'rule') &&
    stringFields.every((name) => typeof readField(value, name) === 'string') &&
    Array.isArray(patterns) &&
    patterns.every((pattern) => typeof pattern === 'string') &&
    Array.isArray(roles) &&
    roles.every(isRole)
  );
}

function isRole(value: unknown): value is SinkRole {
  const types = { name: 'string', slots: 'number', strict: 'boolean' };
  return Object.entries(types).every(([field, type]) => typeof readField(value, field) === type);
}
