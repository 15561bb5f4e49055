import { ClusterError } from '../../../base/errors.js';
import { textToBytes } from '../../../base/text.js';
import type { LogRecord, NewBatch } from '../log.js';

/** Bytes of a record before its topic. */
export const recordHeadBytes = 12;

/** The longest value of a record. */
export const valueBytesMax = 0x100_0000;

/** The longest topic, and the longest headers, of a record. */
export const topicBytesMax = 0xfffe;

/**
 * In place of the length of a topic: the record stands for records that were removed from the middle of a log. The length of its value is their
 * number, and nothing follows.
 */
export const removedMark = 0xffff;

/** A buffer with the view that numbers are written through. */
export interface RecordTarget {
  readonly bytes: Uint8Array;
  readonly view: DataView;
}

/** Returns a new buffer of zeros. */
export function newTarget(capacityBytes: number): RecordTarget {
  const bytes = new Uint8Array(capacityBytes);
  return { bytes, view: new DataView(bytes.buffer) };
}

/** The most bytes that a record can take. Throws `too-large` for one that no log takes. */
export function recordBytesAtMost(record: LogRecord): number {
  const headersBytes = record.headers?.length ?? 0;
  if (record.value.length > valueBytesMax) refuse('value', record.value.length, valueBytesMax);
  if (headersBytes > topicBytesMax) refuse('headers', headersBytes, topicBytesMax);
  // UTF-8 has at most three bytes for each UTF-16 unit.
  return recordHeadBytes + record.topic.length * 3 + headersBytes + record.value.length;
}

function refuse(part: string, bytes: number, bytesMax: number): never {
  throw new ClusterError('too-large', `a record's ${part} has ${bytes} bytes, more than ${bytesMax}`);
}

/** Writes a record at `at`, where `recordBytesAtMost` bytes are free. Returns where it ends. `offsetMs`: how long after the batch's time. */
export function writeRecord(target: RecordTarget, at: number, record: LogRecord, offsetMs: number): number {
  const { bytes, view } = target;
  const { headers, value } = record;
  const topic = topicTexts.encode(record.topic);
  const topicAt = at + recordHeadBytes;
  bytes.set(topic, topicAt);
  let end = topicAt + topic.length;
  view.setUint32(at, value.length, true);
  view.setUint32(at + 4, offsetMs, true);
  view.setUint16(at + 8, topic.length, true);
  view.setUint16(at + 10, headers === undefined ? 0 : headers.length, true);
  if (headers !== undefined) {
    bytes.set(headers, end);
    end += headers.length;
  }
  bytes.set(value, end);
  return end + value.length;
}

/** Writes a mark that stands for this number of removed records. */
export function writeRemoved(view: DataView, at: number, count: number): void {
  view.setUint32(at, count, true);
  view.setUint32(at + 4, 0, true);
  view.setUint16(at + 8, removedMark, true);
  view.setUint16(at + 10, 0, true);
}

/** The UTF-8 of topics that were written lately. Most repeat, and finding one takes less time than encoding it. */
class TopicTexts {
  readonly #known = new Map<string, Uint8Array>();

  encode(topic: string): Uint8Array {
    return this.#known.get(topic) ?? this.#add(topic);
  }

  #add(topic: string): Uint8Array {
    const bytes = textToBytes(topic);
    if (bytes.length > topicBytesMax) refuse('topic', bytes.length, topicBytesMax);
    if (bytes.length > keptTopicBytesMax) return bytes;
    if (this.#known.size === keptTopicsMax) this.#known.clear();
    this.#known.set(topic, bytes);
    return bytes;
  }
}

const topicTexts = new TopicTexts();
const keptTopicsMax = 4096;
const keptTopicBytesMax = 128;

/** Makes a batch outside a log, for records that are chosen from others or come from a network. */
export class RecordWriter {
  #target: RecordTarget;
  #end = 0;
  #count = 0;
  #timeMs: number;

  /** `timeMs` is the time of a batch that begins with removed records. */
  constructor(capacityBytes = 4096, timeMs = 0) {
    this.#timeMs = timeMs;
    this.#target = newTarget(capacityBytes);
  }

  get count(): number {
    return this.#count;
  }

  get bytes(): number {
    return this.#end;
  }

  /** Adds a record that was first appended at `timeMs`. Throws `too-large`. */
  add(record: LogRecord, timeMs: number): void {
    this.#reserve(recordBytesAtMost(record));
    if (this.#count === 0) this.#timeMs = timeMs;
    this.#end = writeRecord(this.#target, this.#end, record, Math.max(0, timeMs - this.#timeMs));
    this.#count += 1;
  }

  /** Adds a note that this number of records are missing here, because nobody needs them any more. */
  addRemoved(count: number): void {
    this.#reserve(recordHeadBytes);
    writeRemoved(this.#target.view, this.#end, count);
    this.#end += recordHeadBytes;
    this.#count += count;
  }

  /** Returns what was added and begins again. There must be a record. */
  take(): NewBatch {
    const batch = { body: this.#target.bytes.slice(0, this.#end), count: this.#count, timeMs: this.#timeMs };
    this.#end = 0;
    this.#count = 0;
    return batch;
  }

  #reserve(moreBytes: number): void {
    const needed = this.#end + moreBytes;
    if (needed <= this.#target.bytes.length) return;
    const grown = newTarget(Math.max(needed, this.#target.bytes.length * 2));
    grown.bytes.set(this.#target.bytes.subarray(0, this.#end));
    this.#target = grown;
  }
}
