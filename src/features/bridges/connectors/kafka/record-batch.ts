/**
 * Writes Kafka's record batches, version 2. The client library takes several times as long, because it allocates a
 * buffer for each field.
 */
import type { CompressionAlgorithmValue, ProducerInfo } from '@platformatic/kafka';
import { ByteWriter } from '../../../../base/bytes.ts';
import type { BridgeMessage } from '../../api/bridge.ts';
import { idHeader, positionHeader, toBuffer } from '../clients.ts';
import { codecNames, compress } from './codecs.ts';
import type { Kafka } from './kafka-client.ts';

/** A message with its key as bytes. */
export interface KafkaRecord {
  readonly message: Pick<BridgeMessage, 'id' | 'sequence' | 'timeMs' | 'payload' | 'headers'>;
  readonly data: { readonly key: Uint8Array };
}

/** The values that apply to a whole record batch. */
export interface BatchHead {
  readonly compression: CompressionAlgorithmValue;
  /** Undefined without idempotence. */
  readonly producer: ProducerInfo | undefined;
  readonly firstSequence: number;
  /** Identifies the bridge's queue. In `positionHeader`, it precedes the sequence of the message in that queue. */
  readonly positionPrefix: string;
}

/** Size of the header of a record batch. */
export const batchHeadBytes = 61;
const idName = Buffer.from(idHeader);
const positionName = Buffer.from(positionHeader);

/**
 * Encodes records as one batch. `records` must not be empty. The header has the first offset (left at 0), length,
 * leader epoch, version, CRC, attributes, last offset delta, first and last time, producer id and epoch, first sequence
 * number and record count, in that order.
 */
export function recordsToBatch(kafka: Kafka, records: readonly KafkaRecord[], head: BatchHead): Buffer {
  const firstMs = records.reduce((min, { message }) => Math.min(min, Math.floor(message.timeMs)), Infinity);
  const lastMs = records.reduce((max, { message }) => Math.max(max, Math.floor(message.timeMs)), 0);
  const recordsWriter = new ByteWriter(records.length * 320);
  const recordWriter = new ByteWriter();
  let index = 0;
  for (const { message, data } of records) {
    // Kafka uses zigzag varints, in which a non-negative number is encoded as twice its value.
    recordWriter.reset();
    recordWriter.u8(0);
    recordWriter.varint(2 * (Math.floor(message.timeMs) - firstMs));
    recordWriter.varint(2 * index);
    writeBytes(recordWriter, data.key);
    writeBytes(recordWriter, message.payload);
    writeHeaders(recordWriter, message, head.positionPrefix);
    writeBytes(recordsWriter, recordWriter.view());
    index += 1;
  }
  const batch = Buffer.concat([
    Buffer.alloc(batchHeadBytes),
    compress(kafka, head.compression, toBuffer(recordsWriter.view())),
  ]);
  const [leaderEpoch, version] = [-1, 2];
  batch.writeInt32BE(batch.length - 12, 8);
  batch.writeInt32BE(leaderEpoch, 12);
  batch.writeInt8(version, 16);
  batch.writeInt16BE(codecNames.indexOf(head.compression), 21);
  batch.writeInt32BE(records.length - 1, 23);
  batch.writeBigInt64BE(BigInt(firstMs), 27);
  batch.writeBigInt64BE(BigInt(lastMs), 35);
  batch.writeBigInt64BE(head.producer?.producerId ?? -1n, 43);
  batch.writeInt16BE(head.producer?.producerEpoch ?? -1, 51);
  batch.writeInt32BE(head.producer === undefined ? -1 : head.firstSequence, 53);
  batch.writeInt32BE(records.length, 57);
  batch.writeUInt32BE(kafka.crc32c(batch.subarray(21)) >>> 0, 17);
  return batch;
}

function writeHeaders(
  writer: ByteWriter,
  { id, sequence, headers }: KafkaRecord['message'],
  positionPrefix: string,
): void {
  const names = Object.keys(headers).filter(isUserHeader);
  writer.varint(2 * (names.length + 2));
  for (const name of names) {
    writeString(writer, name);
    writeString(writer, headers[name] ?? '');
  }
  writeBytes(writer, idName);
  writeString(writer, id);
  writeBytes(writer, positionName);
  writeString(writer, `${positionPrefix}${sequence}`);
}

function isUserHeader(name: string): boolean {
  return name !== idHeader && name !== positionHeader;
}

function writeBytes(writer: ByteWriter, bytes: Uint8Array): void {
  writer.varint(2 * bytes.length);
  writer.bytes(bytes);
}

/** Writes a string. Most headers are short ASCII strings, which are copied without calling an encoder. */
function writeString(writer: ByteWriter, text: string): void {
  if (text.length < 64) {
    const start = writer.open(text.length + 1);
    const { buffer } = writer;
    let combinedBits = 0;
    buffer[start] = 2 * text.length;
    for (let at = 0; at < text.length; at += 1) {
      const code = text.charCodeAt(at);
      combinedBits |= code;
      buffer[start + 1 + at] = code;
    }
    // If the string is not ASCII, the reserved bytes are not committed, and it is written again below.
    if (combinedBits < 0x80) {
      writer.close(start + 1 + text.length);
      return;
    }
  }
  writeBytes(writer, Buffer.from(text));
}
