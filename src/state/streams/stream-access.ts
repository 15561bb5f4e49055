import { limitPatterns, patternsMax } from '../../cluster/access/pattern-size.ts';
import { call, defineService, stream } from '../../cluster/rpc/contract.ts';
import type { ServiceHandlers } from '../../cluster/rpc/service-types.ts';
import { ClusterError, readField } from '../../base/errors.ts';
import type {
  AppendOptions,
  AppendReceipt,
  EventStream,
  ReadOptions,
  StreamDefinition,
  StreamEvent,
  StreamGap,
  StreamInfo,
  Streams,
} from './api.ts';

/** A request to append a value to a stream. */
export interface AppendRequest extends Omit<AppendOptions, 'signal'> {
  readonly stream: string;
  readonly value: unknown;
}

/** A request to read a stream. Times are in milliseconds since 1970. */
export interface StreamQuery {
  readonly stream: string;
  readonly from?: 'start' | 'new' | { readonly sequence: number } | { readonly time: number };
  readonly partition?: number;
  readonly topics?: readonly string[];
  readonly untilNow?: boolean;
}

/** One item of a read: an event or a gap. */
export type StreamItem = { readonly event: StreamEvent } | { readonly gap: StreamGap };

/** A request to move a consumer to a new position. */
export interface ConsumerReset {
  readonly stream: string;
  readonly consumer: string;
  readonly from: NonNullable<StreamQuery['from']>;
}

/**
 * The built-in service through which guests use streams. A guest is a program that connects to a node without joining
 * the cluster, such as the command line. Every node serves it, wherever the streams are stored.
 */
export const streamAccessContract = defineService('scalebus.stream-access', {
  version: '1.0.0',
  methods: {
    list: call<void, readonly StreamInfo[]>({ idempotent: true }),
    info: call<{ readonly stream: string }, StreamInfo>({ idempotent: true }),
    define: call<{ readonly stream: string; readonly definition: StreamDefinition }, StreamInfo>({ idempotent: true }),
    remove: call<{ readonly stream: string; readonly yes?: boolean }, DeclaredStream | undefined>(),
    append: call<AppendRequest, AppendReceipt>(),
    read: stream<StreamQuery, StreamItem>(),
    reset: call<ConsumerReset>({ idempotent: true }),
  },
});

/**
 * The result of removing a stream that a resource declares. `isBack` is true if the resource has already recreated it.
 */
type DeclaredStream = { readonly isBack: boolean };

/**
 * What a node adds to the public `Streams`: a `define` that never merges, checks around a removal, and details of those
 * that are unavailable.
 */
interface AccessHooks {
  readonly defineExactly: (stream: string, definition: StreamDefinition) => Promise<EventStream>;
  /** Rejects if the stream is still in use. It is called only if the removal is not confirmed with `yes`. */
  readonly refuseUsed: (stream: string) => Promise<void>;
  readonly findDeclared: (stream: string) => Promise<DeclaredStream | undefined>;
  readonly explainUnavailable: (infos: readonly StreamInfo[]) => Promise<readonly StreamInfo[]>;
}

/** Implements `streamAccessContract` with the streams of a node. */
export function streamAccessHandlers(
  streams: Streams,
  hooks: AccessHooks,
): ServiceHandlers<typeof streamAccessContract.methods> {
  const explain = async (infos: readonly StreamInfo[]): Promise<readonly StreamInfo[]> =>
    infos.every(({ available }) => available) ? infos : hooks.explainUnavailable(infos);
  return {
    list: async () => explain(await streams.list()),
    info: async ({ stream: name }) => {
      const info = await (await streams.open(name)).info();
      return (await explain([info]))[0] ?? info;
    },
    define: async ({ stream: name, definition }) => {
      checkPatternCount(definition);
      // Do not merge, because merged definitions could exceed the limits that each of them was checked against.
      return (await hooks.defineExactly(name, definition)).info();
    },
    remove: async ({ stream: name, yes }) => {
      if (yes !== true) await hooks.refuseUsed(name);
      await streams.remove(name);
      return hooks.findDeclared(name);
    },
    append: async ({ stream: name, value, ...options }) => (await streams.open(name)).append(value, options),
    read: ({ stream: name, from, partition, topics, untilNow }, { signal }) =>
      readItems(streams, name, { from, partition, topics, untilNow, signal }),
    reset: async ({ stream: name, consumer, from }) => (await streams.open(name)).consumer(consumer).reset(from),
  };
}

/**
 * Validates the patterns of an external definition or query. Throws `too-large` if it has too many patterns and
 * sources, or `invalid-topic`. Stored definitions have no such limit.
 */
export function checkPatternCount(input: unknown): void {
  const sources = listIn(input, 'sources');
  const topLevelCount = listIn(input, 'topics').length + sources.length;
  // Do not iterate over the sources if there are already too many.
  const count =
    topLevelCount > patternsMax
      ? topLevelCount
      : sources.reduce((sum: number, one) => sum + listIn(one, 'topics').length, topLevelCount);
  if (count > patternsMax) throw new ClusterError('too-large', `give at most ${patternsMax} patterns and sources`);
  const patterns = [input, ...sources].flatMap((one) => [readField(one, 'topics')].flat());
  limitPatterns(patterns.filter((pattern) => typeof pattern === 'string'));
}

/** Returns a field of an unvalidated value if it is an array, and otherwise an empty array. */
export function listIn(value: unknown, name: string): readonly unknown[] {
  const found = readField(value, name);
  return Array.isArray(found) ? found : [];
}

/** Reads a stream, and yields each gap at its position between the events. */
async function* readItems(streams: Streams, name: string, options: ReadOptions): AsyncGenerator<StreamItem, undefined> {
  checkPatternCount(options);
  const gaps: StreamGap[] = [];
  const opened = await streams.open(name);
  for await (const event of opened.read({ ...options, onGap: (gap) => gaps.push(gap) })) {
    // `onGap` reports all gaps of a chunk before the chunk's events are yielded. So yield a gap only when the events
    // have reached it, or have moved on to another partition.
    while (gaps[0] !== undefined && (gaps[0].from <= event.sequence || gaps[0].partition !== event.partition)) {
      yield { gap: gaps.shift() ?? gaps[0] };
    }
    yield { event };
  }
  for (const gap of gaps) yield { gap };
}
