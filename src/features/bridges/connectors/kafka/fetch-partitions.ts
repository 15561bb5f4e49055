import type { Connection, Reader, Writer } from '@platformatic/kafka';
import { ClusterError } from '../../../../base/errors.ts';
import { describeCode, type Kafka } from './kafka-client.ts';

/** The read position in a partition. */
export interface Position {
  readonly topic: string;
  readonly partition: number;
  /** The next record to read. */
  offset: bigint;
}

/** The part of a Fetch response for one partition. */
export interface FetchedPartition {
  readonly topic: string;
  readonly partition: number;
  readonly errorCode: number;
  /** The aborted transactions, whose records the reader must skip. */
  readonly aborted: readonly { readonly producerId: bigint; readonly firstOffset: bigint }[];
  /** The raw record batches. */
  readonly bytes: Buffer;
}

/** Fetch version 11 is the last one without tagged fields, which the client library cannot skip. */
const [fetchKey, fetchVersion] = [1, 11];
const fetchBytesMax = 1_048_576;
const readCommitted = 1;
const unset = -1;

/**
 * Sends one Kafka Fetch request for `KafkaReader`, without decoding the records. The broker waits up to `waitMs` for
 * new ones. Rejects if a partition has an error.
 */
export async function fetchPartitions(
  kafka: Kafka,
  connection: Connection,
  positions: readonly Position[],
  waitMs: number,
): Promise<FetchedPartition[]> {
  const write = (): Writer => writeRequest(kafka.Writer.create(), positions, waitMs);
  const read = (_id: number, _key: number, _version: number, reader: Reader): FetchedPartition[] =>
    readResponse(kafka, reader);
  const responses = await new Promise<FetchedPartition[]>((resolve, reject) => {
    connection.send(fetchKey, fetchVersion, write, read, false, false, (error, response) => {
      if (Array.isArray(response)) resolve(response);
      else reject(error);
    });
  });
  const failed = responses.find(({ errorCode }) => errorCode !== 0);
  if (failed === undefined) return responses;
  const { topic, partition, errorCode } = failed;
  throw new ClusterError('unavailable', `${describeCode(kafka, errorCode).reason} (${topic}, partition ${partition})`);
}

/**
 * The `false` arguments of the library's writer and reader select the non-compact encoding of this protocol version.
 */
function writeRequest(writer: Writer, positions: readonly Position[], waitMs: number): Writer {
  const [replica, bytesMin, session, sessionEpoch, leaderEpoch] = [unset, 1, 0, unset, unset];
  writer.appendInt32(replica).appendInt32(waitMs).appendInt32(bytesMin).appendInt32(fetchBytesMax);
  writer.appendInt8(readCommitted).appendInt32(session).appendInt32(sessionEpoch).appendInt32(positions.length);
  // Positions are not grouped by topic, because their order decides which ones get a share of a full response.
  for (const { topic, partition, offset } of positions) {
    writer.appendString(topic, false).appendInt32(1).appendInt32(partition).appendInt32(leaderEpoch);
    writer.appendInt64(offset).appendInt64(BigInt(unset)).appendInt32(fetchBytesMax);
  }
  const [forgottenTopics, rack] = [0, ''];
  return writer.appendInt32(forgottenTopics).appendString(rack, false);
}

function readResponse(kafka: Kafka, reader: Reader): FetchedPartition[] {
  const list = <Item>(read: () => Item): Item[] => reader.readArray(read, false, false);
  // Sizes of the skipped fields: the throttle time, the session id, three offsets (high watermark, last stable and log
  // start), and the preferred read replica.
  const [throttleBytes, sessionBytes, offsetsBytes, replicaBytes] = [4, 4, 24, 4];
  const code = reader.skip(throttleBytes).readInt16();
  if (code !== 0) throw new ClusterError('unavailable', describeCode(kafka, code).reason);
  reader.skip(sessionBytes);
  return list(() => {
    const topic = reader.readString(false);
    return list(() => {
      const partition = reader.readInt32();
      const errorCode = reader.readInt16();
      reader.skip(offsetsBytes);
      const aborted = list(() => ({ producerId: reader.readInt64(), firstOffset: reader.readInt64() }));
      const length = reader.skip(replicaBytes).readInt32();
      const bytes = length > 0 ? reader.buffer.slice(reader.position, reader.position + length) : Buffer.alloc(0);
      reader.skip(bytes.length);
      return { topic, partition, errorCode, aborted, bytes };
    });
  }).flat();
}
