import type { Connection, Reader, Writer } from '@platformatic/kafka';
import { groupBy } from '../outcome.ts';
import type { KafkaClient } from './kafka-client.ts';

/** An encoded record batch for one partition. */
export interface PartitionBatch {
  readonly topic: string;
  readonly partition: number;
  readonly bytes: Buffer;
}

/** Kafka's error code for each partition of each topic. */
type ErrorCodes = Map<string, Map<number, number>>;

const [produceKey, produceVersion] = [0, 7];
const allReplicas = -1;
const unknownError = -1;

/** Sends one Produce request. Resolves with Kafka's error code for each batch, which is 0 if it is stored. */
export async function produce(
  { kafka, context }: KafkaClient,
  connection: Connection,
  batches: readonly PartitionBatch[],
): Promise<number[]> {
  const write = (): Writer => writeRequest(kafka.Writer.create(), batches, context.sendTimeoutMs);
  const codes = await new Promise<ErrorCodes>((resolve, reject) => {
    connection.send(produceKey, produceVersion, write, readResponse, false, false, (error, response) => {
      if (response instanceof Map) resolve(response);
      else reject(error);
    });
  });
  return batches.map(({ topic, partition }) => codes.get(topic)?.get(partition) ?? unknownError);
}

function writeRequest(writer: Writer, batches: readonly PartitionBatch[], timeoutMs: number): Writer {
  const topics = groupBy(batches, ({ topic }) => topic);
  writer.appendString(null, false).appendInt16(allReplicas).appendInt32(timeoutMs).appendInt32(topics.size);
  for (const [topic, partitions] of topics) {
    writer.appendString(topic, false).appendInt32(partitions.length);
    for (const { partition, bytes } of partitions) writer.appendInt32(partition).appendBytes(bytes, false);
  }
  return writer;
}

/**
 * Parses version 7 of the Produce response.
 *
 * We do not use the parser of the client library. Its version 2.20 warns if it is imported from the main entry point, and
 * version 1 has no other entry point.
 */
export function readResponse(_id: number, _key: number, _version: number, reader: Reader): ErrorCodes {
  const map = <Key, Value>(read: () => [Key, Value]): Map<Key, Value> => new Map(reader.readArray(read, false, false));
  // Size of the skipped fields: the base offset, the append time and the log start offset.
  const skippedBytes = 24;
  return map(() => [
    reader.readString(false),
    map(() => {
      const [partition, errorCode] = [reader.readInt32(), reader.readInt16()];
      reader.skip(skippedBytes);
      return [partition, errorCode];
    }),
  ]);
}
