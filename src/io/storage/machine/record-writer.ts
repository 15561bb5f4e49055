/**
 * Encodes the records in the body of a log batch. Each has a 12-byte header, followed by its topic, its headers and its
 * value. The header has the value's length, the time relative to the batch, the topic's length and the headers' length.
 */
import { ClusterError } from '../../../base/errors.ts';
import { textToBytes } from '../../../base/text.ts';
import type { LogRecord, NewBatch } from '../log.ts';

/** Size of a record's header, which precedes its topic. */
export const recordHeadBytes = 12;

/** Maximum size of a record's value. */
export const valueBytesMax = 0x100_0000;

/** Maximum size of a record's topic, and also of its headers. */
export const topicBytesMax = 0xfffe;

/**
 * Special topic length of a mark that stands for records removed by compaction. Its value length holds their count, and
 * no bytes follow the header.
 */
export const removedMark = 0xffff;

/** A buffer, with a `DataView` for writing numbers to it. */
export interface RecordTarget {
  readonly bytes: Uint8Array;
  readonly view: DataView;
}

/** Allocates a zeroed buffer. */
export function newTarget(capacityBytes: number): RecordTarget {
  const bytes = new Uint8Array(capacityBytes);
  return { bytes, view: new DataView(bytes.buffer) };
}

/**
 * Returns an upper bound for the encoded size of a record. Throws `too-large` if its value or headers exceed the
 * limits.
 */
export function recordBytesUpperBound(record: LogRecord): number {
  const headersBytes = record.headers?.length ?? 0;
  if (record.value.length > valueBytesMax) throwTooLarge('value', record.value.length, valueBytesMax);
  if (headersBytes > topicBytesMax) throwTooLarge('headers', headersBytes, topicBytesMax);
  // UTF-8 has at most three bytes for each UTF-16 unit.
  return recordHeadBytes + record.topic.length * 3 + headersBytes + record.value.length;
}

function throwTooLarge(part: string, bytes: number, bytesMax: number): never {
  throw new ClusterError('too-large', `a record's ${part} has ${bytes} bytes, more than ${bytesMax}`);
}

/**
 * Writes a record at `at`, where `recordBytesUpperBound` bytes must be free, and returns its end offset. `offsetMs` is
 * the record's time relative to the batch's time.
 */
export function writeRecord(target: RecordTarget, at: number, record: LogRecord, offsetMs: number): number {
  const { bytes, view } = target;
  const { headers, value } = record;
  const topic = topicEncoder.encode(record.topic);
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

/** A cache of the UTF-8 encodings of recent topics. Most topics repeat, and a lookup is faster than encoding. */
class TopicEncoder {
  readonly #cache = new Map<string, Uint8Array>();

  encode(topic: string): Uint8Array {
    return this.#cache.get(topic) ?? this.#add(topic);
  }

  #add(topic: string): Uint8Array {
    const bytes = textToBytes(topic);
    if (bytes.length > topicBytesMax) throwTooLarge('topic', bytes.length, topicBytesMax);
    if (bytes.length > cachedTopicBytesMax) return bytes;
    if (this.#cache.size === cachedTopicsMax) this.#cache.clear();
    this.#cache.set(topic, bytes);
    return bytes;
  }
}

const topicEncoder = new TopicEncoder();
const cachedTopicsMax = 4096;
const cachedTopicBytesMax = 128;

/** Builds a batch outside a log, from records that were selected from other batches or received over a network. */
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
    this.#reserve(recordBytesUpperBound(record));
    if (this.#count === 0) this.#timeMs = timeMs;
    this.#end = writeRecord(this.#target, this.#end, record, Math.max(0, timeMs - this.#timeMs));
    this.#count += 1;
  }

  /** Adds a mark for `count` records that were removed here because they are no longer needed. */
  addRemoved(count: number): void {
    this.#reserve(recordHeadBytes);
    writeRemoved(this.#target.view, this.#end, count);
    this.#end += recordHeadBytes;
    this.#count += count;
  }

  /** Returns the batch and resets the writer. At least one record must have been added. */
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
