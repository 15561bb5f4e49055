/**
 * The internals of streams that edges and the queues of bridges are built on. Importing this file loads all of them, so
 * import it only from code that runs when streams do.
 */
export { checkAppendOptions } from '../append-options.js';
export type { AppendQueue, StoreBatch } from '../append-queue.js';
export { ConsumedEvent } from '../consumers/consumed-event.js';
export { toSettings } from '../consumers/consumer-options.js';
export { smallFileBytes } from '../definition.js';
export type { HostedStream } from '../hosted-stream.js';
export { type LogGeneration, singleGeneration } from '../generations/log-generations.js';
export type { LocalStreams } from '../local-streams.js';
export { type Chunk, chunkToBytes, readChunk } from '../machine/chunk.js';
export { type RecordHead, RecordHeadReader, writeRecordHead } from '../machine/record-head.js';
export type { NodeStreams } from '../node-streams.js';
export { MergedIterator } from '../partitions/merged-iterator.js';
export { prefixTopics } from '../prefix-topics.js';
export { batchesToSlices, cutBatch } from '../reading/cut-batches.js';
export { EventReader, type ValueDecoder } from '../reading/event-reader.js';
export { LogSource } from '../reading/log-source.js';
export { mergeSources } from '../reading/merge-sources.js';
export { PendingSource } from '../reading/pending-source.js';
export { RemoteChunks } from '../remote-streams.js';
export { isAtLimit } from '../stream-leader.js';
export type { AppendResult, ChunkSource, NewRecord, Transfer } from '../stream-host.js';
export { findLogLag } from '../stream-lags.js';
export { chunksOf } from '../stream-service.js';
export { findHeldGaps } from '../reading/held-gaps.js';
