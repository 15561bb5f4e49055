/**
 * The records of one append, as nodes send them to the leader. As a list of objects, they cost the codec more than all other work on both sides.
 * Each record is a text with its topic, or an empty one for the topic before it; a byte 0, or 1 and a varint with `expect`; and blocks with its head and its value.
 */
import { ByteReader, ByteWriter } from '../../../base/bytes.js';
import { topicLengthMax } from '../../../base/limits.js';
import {
  type EncodedHead,
  findEncodedHead,
  type RecordHead,
  RecordHeadReader,
  writeRecordHead,
} from './record-head.js';

/** A record before it has a sequence. */
export interface NewRecord {
  readonly topic: string;
  readonly head: RecordHead;
  /** The encoded value. */
  readonly value: Uint8Array;
  /** The newest sequence that the writer knows of the topic. */
  readonly expect?: number | undefined;
}

/** A record as its leader gets it. */
export interface ReceivedRecord extends Omit<NewRecord, 'head'> {
  readonly head: RecordHead | EncodedHead;
}

/** Space for all but the value of a usual record. */
const overheadBytes = 96;
/** A character of a text takes up to three bytes. */
const topicBytesMax = 3 * topicLengthMax;

/** No topic may be empty. */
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

/** The values are views of `bytes`. Returns `undefined` unless all records can be read. */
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
    // Heads with ids all differ, and the others mostly repeat.
    const head = findEncodedHead(bytes, offset, offset + headBytes) ?? heads.read(bytes, offset, offset + headBytes);
    if (head === undefined) return undefined;
    records.push({ topic, head, value, expect });
  }
  return records;
}
