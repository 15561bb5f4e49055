import { ClusterError, errorText, readField, withoutCode } from '../../../../base/errors.ts';
import type { FetchedPartition } from './fetch-partitions.ts';
import type { Kafka } from './kafka-client.ts';
import { type FetchedBatch, type FetchedRecord, readRecords, splitBatches } from './read-batches.ts';

const chunkRecordsMax = 1000;
/** Size limit of a chunk. Each record keeps its whole decoded batch in memory. */
const chunkBytesMax = 4 * 1024 * 1024;

/**
 * Iterates over the committed records in the Fetch response for one partition. A batch is only decoded when the earlier
 * ones have been consumed.
 */
export class PartitionReading {
  /** The offset for the next fetch, once all chunks have been consumed. */
  offset: bigint;
  /** The error that ended the iteration early, if any. */
  error: ClusterError | undefined;
  readonly #kafka: Kafka;
  readonly #response: FetchedPartition;
  readonly #bytesMax: number;

  constructor(kafka: Kafka, response: FetchedPartition, offset: bigint, bytesMax: number) {
    this.#kafka = kafka;
    this.#response = response;
    this.offset = offset;
    this.#bytesMax = bytesMax;
  }

  async *chunks(): AsyncGenerator<FetchedRecord[]> {
    const isCommitted = createCommitFilter(this.#response);
    let chunk: FetchedRecord[] = [];
    let bytes = 0;
    let current: FetchedBatch | undefined;
    try {
      for (const batch of splitBatches(this.#kafka, this.#response.bytes)) {
        current = batch;
        for (const record of isCommitted(batch) ? await readRecords(this.#kafka, batch, this.#bytesMax) : []) {
          if (record.offset < this.offset) continue;
          chunk.push(record);
          this.offset = record.offset + 1n;
          bytes += record.size;
          if (chunk.length < chunkRecordsMax && bytes < chunkBytesMax) continue;
          yield chunk;
          [chunk, bytes] = [[], 0];
        }
        if (batch.nextOffset > this.offset) this.offset = batch.nextOffset;
        current = undefined;
      }
    } catch (error) {
      this.error = this.#explain(error, current);
    }
    if (chunk.length > 0) yield chunk;
  }

  #explain(cause: unknown, batch: FetchedBatch | undefined): ClusterError {
    const { topic, partition } = this.#response;
    const location = batch === undefined ? '' : `, offset ${batch.firstOffset} (compression: ${batch.codec ?? '?'})`;
    const advice = readField(cause, 'code') === 'too-large' ? '; raise decodedMax' : '';
    const text = `Kafka: cannot read ${topic}, partition ${partition}${location}: ${withoutCode(errorText(cause))}${advice}`;
    return new ClusterError('protocol', text, { cause });
  }
}

/**
 * Creates a filter that drops transaction markers and aborted transactions. It must be called for all batches, in
 * order.
 */
function createCommitFilter({ aborted }: FetchedPartition): (batch: FetchedBatch) => boolean {
  const upcomingAborts = aborted.toSorted((one, other) => Number(other.firstOffset - one.firstOffset));
  const abortedProducers = new Set<bigint>();
  return ({ isControl, isTransactional, producerId, nextOffset }) => {
    for (
      let next = upcomingAborts.at(-1);
      next !== undefined && next.firstOffset < nextOffset;
      next = upcomingAborts.at(-1)
    ) {
      abortedProducers.add(next.producerId);
      upcomingAborts.pop();
    }
    // A control batch ends its producer's transaction, so later batches of that producer count again.
    if (!isControl) return !isTransactional || !abortedProducers.has(producerId);
    abortedProducers.delete(producerId);
    return false;
  };
}
