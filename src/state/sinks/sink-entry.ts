import { readField } from '../../base/errors.js';
import { measurePattern } from '../../base/topic.js';
import { nameToPath } from '../registry/api/registry-checks.js';
import type { Sink, SinkRole } from './api.js';

/** The sinks in the registry. Every change below this key also writes the key itself, so one read shows whether anything has changed. Its value is the salt of ids. */
export const sinksRoot = '/takers';

/** The sinks that only an earlier registry has listed are below this key. An operator gives all of them up by deleting it. */
export const awaitedRoot = `${sinksRoot}/awaited`;

/** Below this key, each earlier registry whose sinks were carried over has its salt as a name, and the revision of these sinks as the value. */
export const earlierRoot = `${sinksRoot}/earlier`;

/** Below this key, each sink that has a backlog has the state of that. */
const backlogsRoot = `${sinksRoot}/backlogs/`;

/** See `Backlogs`. `full` is `open` at its limit. */
export type BacklogState = 'opening' | 'open' | 'full' | 'closing';

/** The key of the backlog of a sink. Its name has no character that a path must escape. */
export function backlogPath(id: string): string {
  return backlogsRoot + id.replace(' ', '/');
}

/** The id of the sink, if this is the key of a backlog. */
export function findBacklogId(path: string): string | undefined {
  return path.startsWith(backlogsRoot) ? path.slice(backlogsRoot.length).replace('/', ' ') : undefined;
}

/** An unknown value counts as `opening`, from which the leader of the backlog goes on. */
export function textToBacklogState(text: string): BacklogState {
  return text === 'open' || text === 'full' || text === 'closing' ? text : 'opening';
}

/** A key of the registry. A stream has one. A bridge or rule has one for each node that runs it. */
export interface SinkEntry extends Sink {
  readonly node?: string;
  /** That node runs without replication. */
  readonly isPlain?: true | undefined;
  /** An earlier registry has listed this sink, and no node has started it again. Such an entry has no node. */
  readonly isAwaited?: true | undefined;
}

/** A rule or bridge. It can run on several nodes, which form a group on the bus, and one of them gets each event. */
export interface GroupSink extends SinkEntry {
  readonly group: string;
}

/** False for a stream. */
export function isGroupSink(sink: SinkEntry): sink is GroupSink {
  return sink.group !== undefined;
}

/** The entry that stands for a sink until it is back. */
export function toAwaited({ kind, name, patterns, streamId, partition, group }: Sink): SinkEntry {
  const details = { ...(streamId !== undefined && { streamId }), ...(group !== undefined && { group }) };
  return { kind, name, patterns, ...details, ...(partition && { partition }), isAwaited: true };
}

/** False for the keys below the root that name no sink. */
export function isEntryPath(path: string): boolean {
  return path !== sinksRoot && path !== awaitedRoot && !path.startsWith(`${earlierRoot}/`);
}

/** Names a sink in logs and maps. */
export function sinkId({ kind, name }: Pick<Sink, 'kind' | 'name'>): string {
  return `${kind} ${name}`;
}

/** All partitions of a stream subscribe with the same id, so that an event for one of them passes the others too. */
export function subscriptionId({ kind, name, partition }: Sink): string {
  return sinkId({ kind, name: partition?.group ?? name });
}

/** The key of an entry. */
export function entryToPath({ kind, name, node, isAwaited }: Omit<SinkEntry, 'patterns'>): string {
  const path = nameToPath(`${isAwaited === true ? awaitedRoot : sinksRoot}/${kind}`, name);
  return node === undefined ? path : nameToPath(path, node);
}

/** Equal entries have equal texts. */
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

/** Throws for a value that this release did not write. */
export function textToEntry(text: string): SinkEntry {
  const entry: unknown = JSON.parse(text);
  if (!isEntry(entry)) throw new TypeError('it is no stream, bridge or rule with patterns');
  for (const pattern of entry.patterns) measurePattern(pattern);
  return entry;
}

function isEntry(value: unknown): value is SinkEntry {
  const kind = readField(value, 'kind');
  const patterns = readField(value, 'patterns');
  const roles = readField(value, 'roles') ?? [];
  const place = readField(value, 'isAwaited') === true ? ['group'] : ['group', 'node'];
  const texts = kind === 'stream' ? ['name'] : ['name', ...place];
  return (
    (kind === 'stream' || kind === 'bridge' || kind === 'rule') &&
    texts.every((name) => typeof readField(value, name) === 'string') &&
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
