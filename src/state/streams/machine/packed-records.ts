/**
 * The binary form in which nodes send the records of one append to the leader. As a list of objects, they would cost
 * the codec more than all other work on both sides.
 *
 * Each record consists of:
 * - its topic as a string, which is empty if it equals the previous one;
 * - a byte 0, or a byte 1 and `expect` as a varint;
 * - one block with its head, and one with its value.
 */
import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { topicLengthMax } from '../../../base/limits.ts';
import {
  type EncodedHead,
  findEncodedHead,
  type RecordHead,
  RecordHeadReader,
  writeRecordHead,
} from './record-head.ts';

/** A record that has no sequence yet. */
export interface NewRecord {
  readonly topic: string;
  /** The metadata of the record, such as its id, key and headers. */
  readonly head: RecordHead;
  /** The encoded value. */
  readonly value: Uint8Array;
  /** Makes the append conditional: it fails if the topic has a record after this sequence. */
  readonly expect?: number | undefined;
}

/** A record as the leader receives it. */
export interface ReceivedRecord extends Omit<NewRecord, 'head'> {
  readonly head: RecordHead | EncodedHead;
}

/** Estimated bytes of a typical record without its value. */
const overheadBytes = 96;
/** Maximum bytes of a topic. A UTF-16 code unit takes up to three bytes in UTF-8. */
const topicBytesMax = 3 * topicLengthMax;

/** Encodes records. No topic may be empty. */
export function packRecords(records: readonly NewRecord[]): Uint8Array {
  const writer = new ByteWriter(records.reduce((sum, { value }) => sum + value.length + overheadBytes, 0));
  let lastTopic = '';
  for (const { topic, head, value, expect } of records) {
    writer.text(topic === lastTopic ? '' : topic);
    lastTopic = topic;
    writer.u8(expect === undefined ? 0 : 1);
    if (expect !== undefined) writer.varint(expect);
    const start = writer.beginBlock();
    writeRecordHead(writer, head);
    writer.endBlock(start);
    writer.block(value);
  }
  return writer.view();
}

/** Decodes records, whose values are views of `bytes`. Returns `undefined` if any record is malformed. */
export function findPackedRecords(bytes: Uint8Array): readonly ReceivedRecord[] | undefined {
  const reader = new ByteReader(bytes);
  const heads = new RecordHeadReader();
  const records: ReceivedRecord[] = [];
  let topic = '';
  while (reader.remaining > 0) {
    topic = reader.text(topicBytesMax) || topic;
    const expect = reader.u8() === 0 ? undefined : reader.varint();
    const headBytes = reader.varint();
    const { offset } = reader;
    reader.skip(headBytes);
    const value = reader.block(bytes.length);
    if (!reader.ok || topic === '') return undefined;
    // Heads with ids are all different, so they stay encoded. The others mostly repeat, and `heads` caches them.
    const head = findEncodedHead(bytes, offset, offset + headBytes) ?? heads.read(bytes, offset, offset + headBytes);
    if (head === undefined) return undefined;
    records.push({ topic, head, value, expect });
  }
  return records;
}
