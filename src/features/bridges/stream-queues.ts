import type { QueueLeader, Queues } from './bridge-parts.ts';
import { ClusterError } from '../../base/errors.ts';
import type { StreamDefinition, StreamEvent, StreamGap } from '../../state/streams/api.ts';
import {
  type AppendResult,
  batchesToSlices,
  EventReader,
  findLogLag,
  type HostedStream,
  isInherited,
  LogSource,
  type NewRecord,
  type NodeStreams,
} from '../../state/streams/api/engine.ts';

/**
 * Implements the queues of bridges on the streams of a node. A queue is a stream named `bridge.…` that holds outgoing
 * messages. Any node appends to it, and its leader reads it and stores the send progress with it.
 */
export function createQueues(streams: NodeStreams): Queues {
  // `local` hosts the streams of this node, and is undefined without a data directory. `directory` lists the streams
  // and nodes of the cluster.
  const { self, directory, local, codec } = streams.parts;
  const leaders = new WeakMap<HostedStream, QueueLeader>();
  const dataNodes = (): readonly string[] =>
    [...directory.dataNodes().map(({ name }) => name), ...(local === undefined ? [] : [self])].toSorted();
  return {
    open: (name) => streams.open(name),
    has: (name) => streams.definitionOf(name) !== undefined,
    define: async (name, requested) => {
      const localDefinition = local?.definitionOf(name);
      const definition = withDefaultStrict(requested, localDefinition);
      if (definition.strict === true && localDefinition?.strict !== true && dataNodes().length < 2) {
        const remedy = 'start another one, or give queue.copies: 1 without whenSplit';
        throw new ClusterError('unavailable', `a replicated queue needs two nodes with a data directory: ${remedy}`);
      }
      if (localDefinition === undefined) await streams.defineExactly(name, definition);
      else if (!streams.hasDefinition(name, definition)) await streams.update(name, definition);
    },
    dataNodes,
    findLeader: (name) => {
      const hosted = local?.findHosted(name);
      if (hosted === undefined) return undefined;
      if (!leaders.has(hosted)) leaders.set(hosted, createLeader(hosted, streams));
      return leaders.get(hosted);
    },
    listen: (onChange) =>
      directory.listen((name) => {
        if (name.startsWith('bridge.')) onChange();
      }),
    encode: (value) => codec.encode(value),
    createAppendQueue: (name, store) => streams.createAppendQueue(name, store),
    appendNew: (name, records, appendRemotely = () => streams.hostOf(name).append(name, records)) => {
      const hosted = local?.findHosted(name);
      return hosted === undefined ? appendRemotely() : writeLocally(hosted, records);
    },
  };
}

/**
 * A stream keeps its replication if a definition omits it. A queue must become strict, however, when `whenSplit: both`
 * is removed from its bridge. A stream with the cluster's replication becomes strict by itself.
 */
function withDefaultStrict(requested: StreamDefinition, existing: StreamDefinition = {}): StreamDefinition {
  if (requested.copies !== undefined || requested.strict !== undefined || isInherited(existing)) return requested;
  return (existing.copies ?? 1) > 1 ? { ...requested, strict: true } : requested;
}

/**
 * Appends on the local leader, and skips the check for duplicate ids. Callers only read the errors among the results,
 * so all stored records share one receipt, which has the last sequence.
 */
async function writeLocally({ leader }: HostedStream, records: readonly NewRecord[]): Promise<readonly AppendResult[]> {
  const receipt = { sequence: 0, repeated: false };
  const results = records.map((record) => {
    try {
      receipt.sequence = leader.write(record);
      return receipt;
    } catch (error) {
      return { error: ClusterError.from(error, 'disk-failed') };
    }
  });
  await leader.stored();
  return results;
}

/** Gives a bridge access to a queue that this node leads. */
function createLeader(hosted: HostedStream, { parts, readingCapacity }: NodeStreams): QueueLeader {
  const { log, name } = hosted.leader;
  const { copies = 1, strict: isStrict = false } = hosted.definition;
  return {
    log,
    isStrict,
    // Both sides of a network partition can lead a replicated queue that is not strict. Their records merge afterwards.
    canMerge: copies > 1 && !isStrict,
    findAgeMs: (from) => findLogLag(log, from, parts.clock).findOldestMs(),
    loadProgress: () => hosted.loadOwnerState(),
    saveProgress: (bytes) => hosted.saveOwnerState(bytes),
    read: (sequence) => {
      const source = new LogSource(log, {
        stream: name,
        from: { kind: 'sequence', sequence },
        patterns: undefined,
        untilNow: false,
      });
      const reader = new EventReader(parts.decoder, 'gap');
      let isOpen = true;
      const next = async (): Promise<(StreamEvent | StreamGap)[] | undefined> => {
        const chunk = await source.next();
        if (chunk === undefined) return undefined;
        const entries: (StreamEvent | StreamGap)[] = [];
        const add = (entry: StreamEvent | StreamGap): void => void entries.push(entry);
        for (const slice of batchesToSlices(chunk.batches)) {
          const wait = readingCapacity?.waitIfLarge(slice);
          if (wait !== undefined) await wait;
          if (!isOpen) return undefined;
          for (const batch of slice) reader.read(batch, add, add);
        }
        return entries;
      };
      const close = (): void => {
        isOpen = false;
        source.close();
      };
      return { next, close };
    },
  };
}
