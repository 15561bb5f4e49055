import { ByteReader, type ByteWriter } from '../../../base/bytes.ts';
import { headersBytesMax, headersMax, nodeNameBytesMax } from '../../../base/limits.ts';

/**
 * The head of a record: the fields that a stream stores for an event besides its topic, time and value. `id` serves for
 * deduplication, and consumers handle events with the same `key` in order.
 */
export interface RecordHead {
  /** The node that published the event. */
  readonly source: string;
  readonly id: string | undefined;
  readonly key: string | undefined;
  /** The edge (a remote site that uploads to this cluster) that first recorded the event. */
  readonly edge: string | undefined;
  readonly headers: Readonly<Record<string, string>>;
  /** Set if the record is not an event but marks a period in which the leader missed events. */
  readonly missed: MissedTime | undefined;
}

/** The head of an event with an id, still encoded. A leader needs only the id, and stores the bytes unchanged. */
export interface EncodedHead {
  readonly id: string;
  readonly missed: undefined;
  readonly bytes: Uint8Array;
}

/** A wall-clock period in which a stream recorded nothing. */
export interface MissedTime {
  readonly sinceMs: number;
  readonly untilMs: number;
}

/** Longest id and longest key of a record, in bytes. */
export const recordNameBytesMax = 8192;

const flagId = 1;
const flagKey = 2;
const flagEdge = 4;
const flagHeaders = 8;
const flagMissed = 16;

/** Writes a head in its stored form; see docs/reference/formats.md. */
export function writeRecordHead(writer: ByteWriter, head: RecordHead): void {
  const names = Object.keys(head.headers);
  let flags = names.length > 0 ? flagHeaders : 0;
  if (head.id !== undefined) flags |= flagId;
  if (head.key !== undefined) flags |= flagKey;
  if (head.edge !== undefined) flags |= flagEdge;
  if (head.missed !== undefined) flags |= flagMissed;
  writer.u8(flags);
  writer.text(head.source);
  if (head.id !== undefined) writer.text(head.id);
  if (head.key !== undefined) writer.text(head.key);
  if (head.edge !== undefined) writer.text(head.edge);
  if (head.missed !== undefined) {
    writer.varint(head.missed.sinceMs);
    writer.varint(head.missed.untilMs);
  }
  if (names.length === 0) return;
  writer.varint(names.length);
  for (const name of names) {
    writer.text(name);
    writer.text(head.headers[name] ?? '');
  }
}

const noHeaders: Readonly<Record<string, string>> = Object.freeze({});

/** Decodes a head. Returns `undefined` if it is malformed. */
export function readRecordHead(bytes: Uint8Array, start: number, end: number): RecordHead | undefined {
  const reader = new ByteReader(bytes, start, end);
  const flags = reader.u8();
  const source = reader.text(nodeNameBytesMax);
  const id = (flags & flagId) === 0 ? undefined : reader.text(recordNameBytesMax);
  const key = (flags & flagKey) === 0 ? undefined : reader.text(recordNameBytesMax);
  const edge = (flags & flagEdge) === 0 ? undefined : reader.text(nodeNameBytesMax);
  const missed = (flags & flagMissed) === 0 ? undefined : { sinceMs: reader.varint(), untilMs: reader.varint() };
  const headers = (flags & flagHeaders) === 0 ? noHeaders : readHeaders(reader);
  return reader.ok && reader.remaining === 0 ? { source, id, key, edge, headers, missed } : undefined;
}

/**
 * Like `readRecordHead`, for readers that only look for gap markers: it decodes only heads with `missed`, and returns
 * one shared empty head for all ordinary events.
 */
export function readMissedHead(bytes: Uint8Array, start: number, end: number): RecordHead | undefined {
  return start < end && ((bytes[start] ?? 0) & flagMissed) === 0 ? emptyHead : readRecordHead(bytes, start, end);
}

const emptyHead: RecordHead = {
  source: '',
  id: undefined,
  key: undefined,
  edge: undefined,
  headers: noHeaders,
  missed: undefined,
};

/**
 * Validates a head like `readRecordHead`, but decodes only its id. Also returns `undefined` if it has no id, or marks a
 * gap.
 */
export function findEncodedHead(bytes: Uint8Array, start: number, end: number): EncodedHead | undefined {
  const flags = bytes[start] ?? 0;
  if ((flags & (flagId | flagMissed)) !== flagId) return undefined;
  const reader = new ByteReader(bytes, start + 1, end);
  skipText(reader, nodeNameBytesMax);
  const id = reader.text(recordNameBytesMax);
  if ((flags & flagKey) !== 0) skipText(reader, recordNameBytesMax);
  if ((flags & flagEdge) !== 0) skipText(reader, nodeNameBytesMax);
  const count = (flags & flagHeaders) === 0 ? 0 : readHeaderCount(reader);
  for (let left = 2 * count; left > 0; left -= 1) skipText(reader, headersBytesMax);
  return reader.ok && reader.remaining === 0 ? { id, missed: undefined, bytes: bytes.subarray(start, end) } : undefined;
}

function skipText(reader: ByteReader, bytesMax: number): void {
  const length = reader.varint();
  if (length > bytesMax) reader.fail();
  reader.skip(length);
}

function readHeaderCount(reader: ByteReader): number {
  const count = reader.varint();
  // A dead letter has two additional headers.
  if (count <= headersMax + 2) return count;
  reader.fail();
  return 0;
}

function readHeaders(reader: ByteReader): Readonly<Record<string, string>> {
  const count = readHeaderCount(reader);
  const pairs: [string, string][] = [];
  for (let index = 0; index < count && reader.ok; index += 1) {
    pairs.push([reader.text(headersBytesMax), reader.text(headersBytesMax)]);
  }
  // `fromEntries` defines own properties, so a header named __proto__ is harmless.
  return Object.fromEntries(pairs);
}

/**
 * Decodes consecutive heads, and caches the last one. Most events of a node have the same head, and comparing it takes
 * a tenth of the time of decoding it.
 */
export class RecordHeadReader {
  #bytes: Uint8Array = new Uint8Array(0);
  #head: RecordHead | undefined;

  read(bytes: Uint8Array, start: number, end: number): RecordHead | undefined {
    if (this.#head !== undefined && this.#equalsCached(bytes, start, end)) return this.#head;
    this.#head = readRecordHead(bytes, start, end);
    this.#bytes = bytes.slice(start, end);
    return this.#head;
  }

  #equalsCached(bytes: Uint8Array, start: number, end: number): boolean {
    const last = this.#bytes;
    if (last.length !== end - start) return false;
    for (let index = 0; index < last.length; index += 1) if (last[index] !== bytes[start + index]) return false;
    return true;
  }
}
