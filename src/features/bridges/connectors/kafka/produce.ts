import type { Connection, Writer } from '@platformatic/kafka';
import { readField } from '../../../../base/errors.js';
import { groupBy } from '../outcome.js';
import type { KafkaClient } from './kafka-client.js';

/** An encoded record batch for one partition. */
export interface PartitionBatch {
  readonly topic: string;
  readonly partition: number;
  readonly bytes: Buffer;
}

const allReplicas = -1;
const unknownError = -1;

/**
 * Sends one Produce request, version 7. Resolves with Kafka's error code for each batch, which is 0 if it is stored.
 */
export async function produce(
  { kafka, context }: KafkaClient,
  connection: Connection,
  batches: readonly PartitionBatch[],
): Promise<number[]> {
  const write = (): Writer => {
    const topics = groupBy(batches, ({ topic }) => topic);
    const writer = kafka.Writer.create()
      .appendString(null, false)
      .appendInt16(allReplicas)
      .appendInt32(context.sendTimeoutMs)
      .appendInt32(topics.size);
    for (const [topic, partitions] of topics) {
      writer.appendString(topic, false).appendInt32(partitions.length);
      for (const { partition, bytes } of partitions) writer.appendInt32(partition).appendBytes(bytes, false);
    }
    return writer;
  };
  // oxlint-disable-next-line typescript/no-deprecated -- version 1 of the client has no other entry point
  const { api, parseResponse } = kafka.produceV7;
  const response = await new Promise<unknown>((resolve, reject) => {
    connection.send(api.key, api.version, write, parseResponse, false, false, (error, parsed) => {
      // If one partition has failed, the whole response is inside the error.
      const found = error === null ? parsed : readField(error, 'response');
      if (found === undefined) reject(error);
      else resolve(found);
    });
  });
  const codes = new Map(
    listAt(response, 'responses').map((topic) => [
      readField(topic, 'name'),
      new Map(listAt(topic, 'partitionResponses').map((one) => [readField(one, 'index'), readField(one, 'errorCode')])),
    ]),
  );
  return batches.map(({ topic, partition }) => Number(codes.get(topic)?.get(partition) ?? unknownError));
}

function listAt(value: unknown, name: string): unknown[] {
  const list = readField(value, name);
  return Array.isArray(list) ? list : [];
}
