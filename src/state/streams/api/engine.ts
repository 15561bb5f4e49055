/**
 * The internals of streams that edges and the queues of bridges are built on. Importing this file loads all of them, so
 * import it only from code that runs when streams do.
 */
export { checkAppendOptions } from '../append-options.ts';
export type { AppendQueue, StoreBatch } from '../append-queue.ts';
export { ConsumedEvent } from '../consumers/consumed-event.ts';
export { toSettings } from '../consumers/consumer-options.ts';
export { smallFileBytes } from '../definition.ts';
export type { HostedStream } from '../hosted-stream.ts';
export type { LogGeneration } from '../generations/log-generations.ts';
export type { LocalStreams } from '../local-streams.ts';
export { type Chunk, chunkToBytes, readChunk } from '../machine/chunk.ts';
export { type RecordHead, RecordHeadReader, writeRecordHead } from '../machine/record-head.ts';
export type { NodeStreams } from '../node-streams.ts';
export { MergedIterator } from '../partitions/merged-iterator.ts';
export { prefixTopics } from '../prefix-topics.ts';
export { batchesToSlices, cutBatch } from '../reading/cut-batches.ts';
export { EventReader, type ValueDecoder } from '../reading/event-reader.ts';
export { LogSource } from '../reading/log-source.ts';
export { mergeSources } from '../reading/merge-sources.ts';
export { PendingSource } from '../reading/pending-source.ts';
export { RemoteChunks } from '../remote-streams.ts';
export { isInherited } from '../replication-settings.ts';
export { streamFillOf } from '../stream-fill.ts';
export { isAtLimit } from '../stream-leader.ts';
export type { AppendResult, ChunkSource, NewRecord, Transfer } from '../stream-host.ts';
export { findLogLag } from '../stream-lags.ts';
export { chunksOf } from '../stream-service.ts';
export { findHeldGaps } from '../reading/held-gaps.ts';
