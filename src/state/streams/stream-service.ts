import type { ServiceHandlers } from '../../cluster/rpc/service-types.ts';
import { ClusterError, mayHaveRun, readField } from '../../base/errors.ts';
import type { Sinks } from '../sinks/api.ts';
import { chunkToBytes, readChunk } from './machine/chunk.ts';
import { findPackedRecords } from './machine/packed-records.ts';
import type { LocalStreams } from './local-streams.ts';
import type { AppendResult, ChunkSource, MemberPort } from './stream-host.ts';
import { PushQueue } from '../../base/collections/push-queue.ts';
import type { LeaderMessage, MemberMessage, SentResult, StreamMethods } from './stream-contract.ts';

/** Returns the RPC handlers that serve this node's streams to other nodes. */
export function streamHandlers(
  local: LocalStreams,
  sinks: Pick<Sinks, 'remove'>,
): Omit<ServiceHandlers<StreamMethods>, 'whenKnown' | 'measureFiles'> {
  return {
    append: async ({ stream, records, packed, beatOf, isBrief }) => {
      // `packed` is a compact encoding of the records. If it cannot be read, nothing is stored and no results are
      // returned.
      const received = packed === undefined ? records : findPackedRecords(packed);
      const results = received === undefined ? [] : await local.append(stream, received, { beatOf });
      // With `isBrief`, the caller needs only the last receipt, unless a record failed.
      if (isBrief === true && !results.some((result) => 'error' in result)) return results.slice(-1).map(toSentResult);
      return results.map(toSentResult);
    },
    read: async (request) => chunksOf(await local.read(request)),
    consume: (messages) => serveMember(local, messages),
    transferPosition: ({ stream, log }) => local.transferPosition(stream, log),
    transfer: ({ stream, log, from, chunk }) => local.transfer(stream, { log, from, ...readChunk(chunk) }),
    info: ({ stream, withLives }) => (withLives === true ? local.sourceInfo(stream) : local.info(stream)),
    acknowledge: ({ request, upTo }) => local.acknowledge(request, upTo),
    consumerInfo: (request) => local.consumerInfo(request),
    resetConsumer: ({ request, from }) => local.resetConsumer(request, from),
    removeConsumer: (request) => local.removeConsumer(request),
    create: ({ stream, definition }) => local.create(stream, definition),
    update: ({ stream, definition, onlyRaises }) => local.update(stream, definition, onlyRaises),
    remove: async ({ stream }) => {
      await local.remove(stream);
      // Delete the registry entry that makes device reports wait for this stream. The caller does that too, but it may
      // be gone by now, or have no data directory.
      void sinks.remove('stream', stream);
    },
  };
}

function toSentResult(result: AppendResult): SentResult {
  if (!('error' in result)) return result;
  const { error } = result;
  const reason = readField(error.details, 'reason');
  const sent = { code: error.code, text: error.message, mayBeStored: mayHaveRun(error) };
  return typeof reason === 'string' ? { ...sent, reason } : sent;
}

/** Yields the chunks of a source in their wire format. */
export async function* chunksOf(source: ChunkSource): AsyncGenerator<Uint8Array, undefined> {
  try {
    for (let chunk = await source.next(); chunk !== undefined; chunk = await source.next()) yield chunkToBytes(chunk);
  } finally {
    source.close();
  }
}

/**
 * Serves one member of a consumer, which is a handler or loop on another node. Its messages grant credit and report the
 * results of events (settlements). They are handled in order, while events flow in the other direction.
 */
async function* serveMember(
  local: LocalStreams,
  messages: AsyncIterable<MemberMessage>,
): AsyncGenerator<LeaderMessage, undefined> {
  const iterator = messages[Symbol.asyncIterator]();
  const first = await iterator.next();
  if (first.done === true || first.value.kind !== 'join') {
    throw new ClusterError('protocol', 'the first message must join');
  }
  let failure: ClusterError | undefined;
  const queue = new PushQueue<LeaderMessage>();
  const port = await local.join(first.value.request, {
    deliver: (deliveries) => queue.push({ kind: 'events', ...deliveries, chunk: chunkToBytes(deliveries.chunk) }),
    end: (error) => {
      failure = ClusterError.from(error, 'unavailable');
      queue.end();
    },
  });
  void handleMemberMessages(iterator, port, queue).catch((error: unknown) => {
    failure = ClusterError.from(error, 'link-lost');
    queue.end();
  });
  try {
    yield { kind: 'joined' };
    yield* queue;
  } finally {
    port.leave();
  }
  if (failure !== undefined) throw failure;
}

async function handleMemberMessages(
  messages: AsyncIterator<MemberMessage>,
  port: MemberPort,
  queue: PushQueue<LeaderMessage>,
): Promise<void> {
  for (let next = await messages.next(); next.done !== true; next = await messages.next()) {
    const message = next.value;
    if (message.kind === 'request') port.request(message.count);
    // `settled` is the last message of a member that leaves after it has reported on every event that its program has
    // seen.
    if (message.kind === 'settled') port.leave(true);
    if (message.kind !== 'settle') continue;
    port.settle(message.settlements).then(
      () => queue.push({ kind: 'stored', number: message.number }),
      // If a settlement cannot be stored, end the call without confirming it. Its event is then redelivered.
      () => queue.end(),
    );
  }
  queue.end();
}
