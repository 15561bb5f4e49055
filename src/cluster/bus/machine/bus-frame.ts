/**
 * Reads and writes the bytes in which events travel between nodes. A *lane* is the RSocket channel on which one node
 * sends numbered events to another, and gets acknowledgements back. A *group* is a set of subscriptions of which only
 * one gets each event; the publisher chooses its node. An *epoch* is one start of a node, and a *definition* is state
 * of the codec, such as an object shape, that later values refer to.
 */
import { ByteReader, type ByteWriter } from '../../../base/bytes.ts';
import { headersBytesMax, headersMax, topicLengthMax, wireVersionMin } from '../../../base/limits.ts';

/**
 * The wire format of a bus lane. Each item of the stream is one frame, and a frame contains records.
 *
 *     frame  := version u8, record*
 *     record := kind u8, length varint, body
 *
 * Readers skip and count records of unknown kinds. The sender of events writes:
 *
 *     base        number varint                       the following events are number, number + 1, ...
 *     topic       id varint, text                     assigns an id to a topic, for this epoch of the sender
 *     definition  index varint, bytes                 a definition of the lane codec
 *     event       body                                see writeEventHead, followed by the value
 *     won         count varint, group text*, body     an event, and the groups that the receiving node was chosen for
 *     final       number varint                       there is nothing after this number
 *
 * The receiver responds with:
 *
 *     resume      known u8, received varint           always the first record
 *     ack         number varint                       acknowledges everything up to this number
 *     handled     number varint, code u8 [1 u8]       `handledCode` of a confirmed event, or of one that a group lost
 *     load        count varint, group text            queued and running events of a `least-pending` group's members
 */
export const recordKind = {
  base: 1,
  topic: 2,
  definition: 3,
  event: 4,
  won: 5,
  final: 6,
  resume: 7,
  ack: 8,
  handled: 9,
  load: 10,
} as const;

/** The result of an event, as its receiver reports it. */
export const handledCode = {
  done: 0,
  /** A handler threw. */
  failed: 1,
  /**
   * The receiver has no matching subscription any more. No handler ran, so the event's groups may choose another
   * member.
   */
  refused: 2,
  /**
   * Some of the event's groups no longer have a member on the receiver, but other subscriptions got it, so it must not
   * be resent.
   */
  partial: 3,
  /** A subscription dropped the event, or a group lost its member. */
  dropped: 4,
  /** Handlers threw errors that the same event would cause again. */
  invalid: 5,
  /**
   * No subscription other than a tap got the event. On the wire it is `done` followed by the byte 1, so that a sender
   * which does not know it sees no failure.
   */
  unwanted: 6,
} as const;

/** Begins a frame with the wire version of its link. */
export function beginFrame(writer: ByteWriter, wireVersion: number): void {
  writer.reset();
  writer.u8(wireVersion);
}

/** Writes a record whose body is one number. */
export function writeNumberRecord(writer: ByteWriter, kind: number, number: number): void {
  writer.u8(kind);
  writer.varint(varintBytes(number));
  writer.varint(number);
}

/** Writes a record with the given body. */
export function writeRecord(writer: ByteWriter, kind: number, body: Uint8Array): void {
  writer.u8(kind);
  writer.block(body);
}

/** Writes the result of an event, a `handledCode`. */
export function writeHandledRecord(writer: ByteWriter, number: number, code: number): void {
  const isUnwanted = code === handledCode.unwanted;
  writer.u8(recordKind.handled);
  writer.varint(varintBytes(number) + (isUnwanted ? 2 : 1));
  writer.varint(number);
  if (isUnwanted) writer.u8(handledCode.done);
  writer.u8(isUnwanted ? 1 : code);
}

/** Reads the `handledCode` that follows the number in a `handled` record. */
export function readHandledCode(reader: ByteReader): number {
  const code = reader.u8();
  return code === handledCode.done && reader.remaining > 0 && reader.u8() === 1 ? handledCode.unwanted : code;
}

/** Writes the number of events that this node's members of a group have queued or running. */
export function writeLoadRecord(writer: ByteWriter, group: string, load: number): void {
  writer.u8(recordKind.load);
  const bodyStart = writer.beginBlock();
  writer.varint(load);
  writer.text(group);
  writer.endBlock(bodyStart);
}

/** Reads the name of a group. */
export function readGroupName(reader: ByteReader): string {
  return reader.text(groupNameBytesMax);
}

/**
 * Reads a frame record by record. Returns false at the first malformed record. Unknown kinds are skipped and counted.
 */
export function readFrame(bytes: Uint8Array, start: number, end: number, handlers: RecordEffects): boolean {
  const frameEnd = Math.min(end, bytes.length);
  const version = new ByteReader(bytes, start, end).u8();
  // The link's handshake negotiated the version, so a higher one is an error.
  if (version < wireVersionMin || version > handlers.wireVersion) return false;
  for (let at = start + 1; at < frameEnd;) {
    const kind = bytes[at] ?? 0;
    const low = bytes[at + 1] ?? 0;
    const high = bytes[at + 2] ?? 0;
    // Fast path: nearly every event has a two-byte length, which is quicker to decode without a reader.
    let length = (low & 0x7f) | (high << 7);
    let bodyStart = at + 3;
    if (low < 0x80 || high >= 0x80) {
      const reader = new ByteReader(bytes, at + 1, frameEnd);
      length = reader.varint();
      if (!reader.ok) return false;
      bodyStart = reader.offset;
    }
    at = bodyStart + length;
    if (at > frameEnd) return false;
    if (kind === 0 || kind > recordKind.load) handlers.unknown(kind);
    else if (!handlers.record(kind, bytes, bodyStart, at)) return false;
  }
  return true;
}

/** Receives the records of a frame. */
export interface RecordEffects {
  /** The wire version of the link that the frame came over. */
  readonly wireVersion: number;
  /**
   * Handles one record of a known kind. The bytes are only valid during the call. Returns false if the record is
   * malformed, which stops the reading.
   */
  record(kind: number, bytes: Uint8Array, start: number, end: number): boolean;
  /** A record of an unknown kind was skipped. */
  unknown(kind: number): void;
}

/** The head of an event; all nodes get the same bytes. */
export interface EventHead {
  /** The id of the topic, or 0 if `topic` contains it as a string. */
  readonly topicId: number;
  readonly topic: string;
  readonly broadcast: boolean;
  readonly headers: Readonly<Record<string, string>> | undefined;
  readonly key: string | undefined;
  readonly ttlMs: number | undefined;
  /**
   * Confirmation mode. 0: a cumulative acknowledgement is enough. 1: acknowledge immediately. 2: report when all
   * handlers are done.
   */
  readonly confirm: number;
  /** True if the publisher limits the number of its unconfirmed events, as `publishFrom` does. */
  readonly isPaced: boolean;
}

/** Writes the head of an event without options; the value follows. */
export function writePlainHead(writer: ByteWriter, topicId: number, topic: string): void {
  writer.u8(0);
  writer.varint(topicId);
  if (topicId === 0) writer.text(topic);
}

/** Writes the head of an event; the value follows. */
export function writeEventHead(writer: ByteWriter, head: EventHead): void {
  const names = head.headers === undefined ? noNames : Object.keys(head.headers);
  const flags =
    (names.length > 0 ? flagHeaders : 0) +
    (head.key === undefined ? 0 : flagKey) +
    (head.ttlMs === undefined ? 0 : flagTtl) +
    (head.broadcast ? flagBroadcast : 0) +
    (head.isPaced ? flagPaced : 0) +
    (head.confirm << confirmShift);
  writer.u8(flags);
  writer.varint(head.topicId);
  if (head.topicId === 0) writer.text(head.topic);
  if (names.length > 0) {
    writer.varint(names.length);
    for (const name of names) {
      writer.text(name);
      writer.text(head.headers?.[name] ?? '');
    }
  }
  if (head.key !== undefined) writer.text(head.key);
  if (head.ttlMs !== undefined) writer.varint(Math.max(0, Math.ceil(head.ttlMs)));
}

/**
 * Shared head for the common case of an event without options and with a one-byte topic id, which is then parsed
 * without allocating. The topic itself is not included.
 */
export const plainHead: EventHead = {
  topicId: 0,
  topic: '',
  broadcast: false,
  headers: undefined,
  key: undefined,
  ttlMs: undefined,
  confirm: 0,
  isPaced: false,
};

/** Encoded length of `plainHead`. */
export const plainHeadBytes = 2;

/** The topic id if the body of an event begins with `plainHead`, otherwise 0. */
export function findPlainTopicId(bytes: Uint8Array, start: number, end: number): number {
  const topicId = end - start >= plainHeadBytes && bytes[start] === 0 ? (bytes[start + 1] ?? 0) : 0;
  return topicId < 0x80 ? topicId : 0;
}

/** Reads what `writeEventHead` wrote; `undefined` if it is malformed. The value begins at `reader.offset`. */
export function readEventHead(reader: ByteReader): EventHead | undefined {
  const flags = reader.u8();
  const topicId = reader.varint();
  const topic = topicId === 0 ? reader.text(topicLengthMax * 3) : '';
  const headers = (flags & flagHeaders) === 0 ? undefined : readHeaders(reader);
  const key = (flags & flagKey) === 0 ? undefined : reader.text(headersBytesMax);
  const ttlMs = (flags & flagTtl) === 0 ? undefined : reader.varint();
  if (!reader.ok) return undefined;
  const confirm = (flags >> confirmShift) & 3;
  const isPaced = (flags & flagPaced) !== 0;
  return { topicId, topic, broadcast: (flags & flagBroadcast) !== 0, headers, key, ttlMs, confirm, isPaced };
}

/** Reads headers. If they are malformed, the reader is no longer `ok`. */
export function readHeaders(reader: ByteReader): Readonly<Record<string, string>> {
  const count = reader.varint();
  const headers: Record<string, string> = {};
  if (count > headersMax) reader.fail();
  for (let index = 0; index < count && reader.ok; index += 1) {
    const name = reader.text(headersBytesMax);
    const value = reader.text(headersBytesMax);
    if (name !== '__proto__') headers[name] = value;
  }
  return headers;
}

const noNames: readonly string[] = [];

/** A name has at most 128 UTF-16 code units. */
export const groupNameBytesMax = 512;

const flagHeaders = 1;
const flagKey = 2;
const flagTtl = 4;
const flagBroadcast = 8;
const confirmShift = 4;
const flagPaced = 64;

/** The encoded length of a varint. */
export function varintBytes(value: number): number {
  let bytes = 1;
  for (let remaining = value; remaining >= 0x80; remaining = Math.floor(remaining / 0x80)) bytes += 1;
  return bytes;
}
