import { emptyBytes } from '../../../base/bytes.ts';
import { bytesToText, sliceToText } from '../../../base/text.ts';
import type { RecordBatch } from '../log.ts';
import { recordHeadBytes, removedMark, writeRemoved } from './record-writer.ts';

/**
 * Iterates over the records of a log batch without allocating an object for each. After `open`, every `move` that
 * returns true loads the next record's fields into the cursor. The bytes are those of the batch, not a copy.
 *
 * A record is a 12-byte header followed by its topic, headers and value. The header holds the value length (offset 0),
 * the time relative to the batch (4), the topic length (8) and the headers length (10). Compaction replaces consecutive
 * records with a *mark*: a bare header whose topic length is `removedMark` and whose value length is the number of
 * removed records.
 */
export class RecordCursor {
  /** The body of the batch, into which the cursor's offsets point. */
  bytes: Uint8Array = new Uint8Array(0);
  sequence = 0;
  timeMs = 0;
  headersStart = 0;
  /** Offset of the value, which is also the end of the headers. */
  valueStart = 0;
  valueEnd = 0;
  #view: DataView = new DataView(new ArrayBuffer(0));
  #baseMs = 0;
  #remaining = 0;
  #topicStart = 0;

  /** Starts on a batch. The first `move` goes to its first record. */
  open(batch: RecordBatch): void {
    const { body } = batch;
    this.bytes = body;
    this.#view = new DataView(body.buffer, body.byteOffset, body.length);
    this.#baseMs = batch.timeMs;
    this.#remaining = batch.count;
    this.sequence = batch.first - 1;
    this.valueEnd = 0;
  }

  /** Advances to the next record. Returns false if there is none. */
  move(): boolean {
    if (this.#remaining <= 0) return false;
    const at = this.valueEnd;
    const view = this.#view;
    const topicStart = at + recordHeadBytes;
    if (topicStart > view.byteLength) return this.#stopAtMalformed();
    const topicBytes = view.getUint16(at + 8, true);
    const valueBytes = view.getUint32(at, true);
    if (topicBytes === removedMark) return this.#skipRemoved();
    const headersStart = topicStart + topicBytes;
    const valueStart = headersStart + view.getUint16(at + 10, true);
    const valueEnd = valueStart + valueBytes;
    if (valueEnd > view.byteLength) return this.#stopAtMalformed();
    this.#remaining -= 1;
    this.#topicStart = topicStart;
    this.headersStart = headersStart;
    this.valueStart = valueStart;
    this.valueEnd = valueEnd;
    this.timeMs = this.#baseMs + view.getUint32(at + 4, true);
    this.sequence += 1;
    return true;
  }

  /** Offset of the record. Marks for removed records may lie between it and the previous record. */
  get recordStart(): number {
    return this.#topicStart - recordHeadBytes;
  }

  /** The record's topic. Repeated topics share one cached string. */
  get topic(): string {
    return topicCache.get(this.bytes, this.#view, this.#topicStart, this.headersStart);
  }

  /** A view of the record's value. */
  get value(): Uint8Array {
    return this.bytes.subarray(this.valueStart, this.valueEnd);
  }

  /** A view of the record's headers; empty without any. */
  get headers(): Uint8Array {
    return this.bytes.subarray(this.headersStart, this.valueStart);
  }

  /**
   * Skips marks for removed records. It loops instead of recursing, because an untrusted body could have enough
   * consecutive marks to overflow the stack.
   */
  #skipRemoved(): boolean {
    const view = this.#view;
    for (let at = this.valueEnd; this.#remaining > 0 && at + recordHeadBytes <= view.byteLength; at = this.valueEnd) {
      if (view.getUint16(at + 8, true) !== removedMark) break;
      const count = view.getUint32(at, true);
      if (count < 1) return this.#stopAtMalformed();
      this.#remaining -= count;
      this.sequence += count;
      this.valueEnd = at + recordHeadBytes;
    }
    return this.move();
  }

  /**
   * Ends the iteration on a malformed body. Such a body can only come from outside a log, because a log's checksums
   * detect corruption.
   */
  #stopAtMalformed(): boolean {
    this.#remaining = 0;
    return false;
  }
}

/** Whether a body holds exactly `count` records, including removed ones. Used to validate untrusted bodies. */
export function hasRecords(body: Uint8Array, count: number): boolean {
  const position = findRecord(body, count);
  return position.at === body.length && position.index === count;
}

/** A position between two records of a body. */
interface RecordPosition {
  readonly at: number;
  /** Number of records before the position. */
  readonly index: number;
}

/**
 * Finds the position after `count` records. A mark for removed records cannot be split, so if `count` falls inside one,
 * the position is after that mark.
 */
function findRecord(body: Uint8Array, count: number): RecordPosition {
  const view = new DataView(body.buffer, body.byteOffset, body.length);
  let [at, index] = [0, 0];
  while (index < count && at + recordHeadBytes <= body.length) {
    const topicBytes = view.getUint16(at + 8, true);
    const valueBytes = view.getUint32(at, true);
    const isRemoved = topicBytes === removedMark;
    index += isRemoved ? Math.max(1, valueBytes) : 1;
    at += recordHeadBytes + (isRemoved ? 0 : topicBytes + view.getUint16(at + 10, true) + valueBytes);
  }
  return { at, index };
}

/**
 * Returns the records of a body from index `from` up to `to`, normally without copying. If a boundary falls inside a
 * mark for removed records, the result is a copy with a shortened mark.
 */
export function sliceRecords(body: Uint8Array, from: number, to: number): Uint8Array {
  const start = findRecord(body, from);
  const end = findRecord(body, to);
  if (start.index === from && end.index === to) return body.subarray(start.at, end.at);
  // The whole range lies inside one mark.
  if (start.at >= end.at) return removedRecords(to - from);
  const isEndCut = end.index > to;
  const middle = body.subarray(start.at, isEndCut ? end.at - recordHeadBytes : end.at);
  const removedAtEnd = isEndCut ? readRemovedCount(body, end.at - recordHeadBytes) - (end.index - to) : 0;
  return joinBytes([removedRecords(start.index - from), middle, removedRecords(removedAtEnd)]);
}

/** Concatenates the parts into a new array. */
export function joinBytes(parts: readonly Uint8Array[]): Uint8Array {
  const joined = new Uint8Array(parts.reduce((sum, { length }) => sum + length, 0));
  let at = 0;
  for (const part of parts) {
    joined.set(part, at);
    at += part.length;
  }
  return joined;
}

function readRemovedCount(body: Uint8Array, at: number): number {
  return new DataView(body.buffer, body.byteOffset + at, recordHeadBytes).getUint32(0, true);
}

/** Returns the mark for `count` removed records, or no bytes for 0. */
export function removedRecords(count: number): Uint8Array {
  if (count === 0) return emptyBytes;
  const bytes = new Uint8Array(recordHeadBytes);
  writeRemoved(new DataView(bytes.buffer), 0, count);
  return bytes;
}

/** A cached string, with its UTF-8 bytes as 32-bit words. The last word may overlap the previous one. */
interface CachedString {
  readonly text: string;
  readonly lengthBytes: number;
  readonly words: readonly number[];
}

/** A cache of recently decoded strings, keyed by their bytes. A lookup is several times faster than decoding. */
class StringCache {
  #slots: (CachedString | undefined)[] | undefined;

  get(bytes: Uint8Array, view: DataView, start: number, end: number): string {
    const lengthBytes = end - start;
    if (lengthBytes < 4 || lengthBytes > cachedBytesMax) return sliceToText(bytes, start, end);
    let hash = lengthBytes;
    // A multiplicative hash over 4-byte words. Its top bits select the slot, and a colliding string replaces the old
    // one.
    for (let at = start; at < end; at += 4) hash = Math.imul(hash ^ (hash >>> 15) ^ wordAt(view, at, end), 0x2c1b3c6d);
    const slot = hash >>> (32 - slotBits);
    this.#slots ??= Array.from({ length: 2 ** slotBits }, () => undefined);
    const cached = this.#slots[slot];
    if (cached?.lengthBytes === lengthBytes && hasSameWords(cached.words, view, start, end)) return cached.text;
    const text = bytesToText(bytes.subarray(start, end));
    const words: number[] = [];
    for (let at = start; at < end; at += 4) words.push(wordAt(view, at, end));
    this.#slots[slot] = { text, lengthBytes, words };
    return text;
  }
}

const slotBits = 14;
const cachedBytesMax = 128;
/** The topic cache that all cursors share. */
const topicCache = new StringCache();

/** Reads the word at `at`, or the last four bytes before `end` if fewer than four remain. */
function wordAt(view: DataView, at: number, end: number): number {
  return view.getInt32(Math.min(at, end - 4), true);
}

function hasSameWords(words: readonly number[], view: DataView, start: number, end: number): boolean {
  for (let index = 0; index < words.length; index += 1) {
    if (words[index] !== wordAt(view, start + index * 4, end)) return false;
  }
  return true;
}
