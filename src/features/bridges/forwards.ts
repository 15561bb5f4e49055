import { metaHeader } from '../../cluster/rpc/context-meta.js';
import { toHeapBytes, toLiveBytes } from '../../base/heap-bytes.js';
import { toJson } from '../../base/plain-json.js';
import { textInto, textToBytes, utf8Length } from '../../base/text.js';
import type { Sliced } from '../../base/time/slices.js';
import { matchesSegments, readCaptures, segmentToText, topicToSegments } from '../../base/topic.js';
import {
  backHeader,
  fromHeader,
  idHeader,
  loopMark,
  readHops,
  readRouteMark,
  routeHeader,
  type RouteMark,
  routeMarkToText,
  viaHeader,
  withoutHeaders,
} from './machine/marks.js';
import { fallbackOf, findAmong, joinTraits, type PastForwards, readPastForwards } from './machine/past-forwards.js';
import { followRoute, hasSameWhere } from './machine/route-traits.js';
import type { WindowItem } from './machine/send-window.js';
import { findShortJson, toJsonBytesInSlices } from '../../io/codec/json-writer.js';
import { shortLivedBytes } from '../../io/mqtt/machine/short-lived-bytes.js';
import type { BridgeMessage } from './api/bridge.js';
import type { BusEvent } from '../../cluster/bus/api.js';
import { traceTopicHeader } from '../../io/metrics/tracing.js';
import type { StreamEvent } from '../../state/streams/api.js';
import { decodeInSlices, type Forward } from './file/read-routes.js';

type Texts = BusEvent['headers'];

/** What follows from the topic and the headers of an event. */
interface Address extends Pick<BridgeMessage, 'topic' | 'key' | 'headers'> {
  readonly given: Texts;
}

/** A forward that takes a topic. */
export interface Match {
  readonly route: number;
  readonly forward: Forward;
  readonly captures: Texts;
  /** See `RouteMark`. */
  readonly among: string;
  /** That of the last message. Most messages of a topic have the same. */
  address?: Address;
}

/** A record of the queue, ready to send. */
export interface Outgoing extends WindowItem {
  readonly record: StreamEvent;
  /** Missing if the mapping has failed. */
  readonly message: BridgeMessage | undefined;
}

const topicsMax = 100_000;

/** Finds the forwards of a topic, and maps records to messages. */
export class Forwards {
  readonly #forwards: readonly Forward[];
  readonly #known = new Map<string, readonly Match[]>();
  readonly #amongAll: string;
  readonly #findPast: ReturnType<typeof readPastForwards> | undefined;

  constructor(forwards: readonly Forward[], past?: readonly PastForwards[]) {
    this.#amongAll = `${fallbackOf(forwards)}:${joinTraits(forwards)}`;
    this.#findPast = past && readPastForwards(past);
    this.#forwards = forwards;
  }

  /** A message that `isSent` to the bridge and matches no pattern takes the first forward without patterns, or else the first one. */
  match(topic: string, isSent: boolean): readonly Match[] {
    const matches = this.#known.get(topic) ?? this.#learn(topic);
    if (matches.length > 0 || !isSent) return matches;
    const route = fallbackOf(this.#forwards);
    const forward = this.#forwards[route];
    return forward === undefined ? [] : [{ route, forward, captures: {}, among: this.#amongAll }];
  }

  /** The headers of a record with a whole mark. A record of an earlier release gets it from the forwards under which it came. */
  completeHeaders({ topic, headers, sequence }: StreamEvent): Texts {
    const mark = readRouteMark(headers);
    if (mark.among !== undefined) return headers;
    const among = this.#amongOf(topic, sequence, mark);
    // No known forward takes it. An empty list would keep it from the one that is put back.
    return among === '' ? headers : { ...headers, [routeHeader]: routeMarkToText({ ...mark, among }) };
  }

  /**
   * Throws if the mapping fails, if the forward of the record is gone, or if the record does not meet its condition. For a long value it returns the
   * work that makes the message, which can throw too.
   */
  toMessage(record: StreamEvent, origin: string): BridgeMessage | Sliced<BridgeMessage> {
    const mark = readRouteMark(record.headers);
    const { kind, index } = mark;
    const { match, isWhereNew } = this.#follow(record, mark);
    const { sequence, timeMs } = record;
    const id =
      (kind === 'sent' ? findGivenId(record.headers, index) : undefined) ??
      record.id ??
      `${origin}-${timeMs}-${sequence}`;
    const { forward } = match;
    // An earlier release may have taken the record under a file that nobody knows any more.
    const isUnasked = isWhereNew || (mark.among === undefined && !forward.asksTime);
    const mapping = { record, match, id, origin, isUnasked };
    if (isLongToMap(forward, record.value)) return mapInSlices(mapping);
    const message = beginMessage(mapping, decodeValue(forward, record.value));
    if (forward.value !== undefined) message.value = forward.value(message.event);
    const payload = findShortPayload(findSent(mapping, message));
    if (payload === undefined) return addLongPayload(message);
    message.payload = payload;
    return message;
  }

  #amongOf(topic: string, sequence: number, { kind }: RouteMark): string {
    const past = this.#findPast?.(sequence);
    const isSent = kind === 'sent';
    return past === undefined ? (this.match(topic, isSent)[0]?.among ?? '') : findAmong(past, topic, isSent);
  }

  #follow({ topic, sequence }: StreamEvent, mark: RouteMark): { match: Match; isWhereNew: boolean } {
    const among = mark.among ?? this.#amongOf(topic, sequence, mark);
    const usual = this.match(topic, mark.kind === 'sent')[mark.index];
    if (usual?.among === among) return { match: usual, isWhereNew: false };
    const [list = '', fallback] = among.split(':').toReversed();
    const before = list.split(',');
    const place = fallback === undefined ? mark.index : Number(fallback);
    const matches = this.match(topic, false);
    const candidates =
      fallback === undefined
        ? matches
        : this.#forwards.map(
            (forward, route) => matches.find((each) => each.route === route) ?? { route, forward, captures: {}, among },
          );
    const after = candidates.map(({ forward }) => forward.traits);
    const match = candidates[followRoute(before, place, after) ?? -1];
    if (match === undefined) {
      throw new Error('its forward was removed, or has changed too much: put it back as it was, and replay');
    }
    return { match, isWhereNew: !hasSameWhere(before[place] ?? '', match.forward.traits) };
  }

  #learn(topic: string): readonly Match[] {
    const segments = topicToSegments(topic);
    const among = findAmong(this.#forwards, topic, false);
    const matches = this.#forwards.flatMap((forward, route) => {
      const pattern = forward.patterns.find((each) => matchesSegments(each.segments, segments));
      if (pattern === undefined) return [];
      const captures = Object.entries(readCaptures(pattern, topic)).map(
        ([name, segment]) => [name, segmentToText(segment)] as const,
      );
      return [{ route, forward, among, captures: Object.fromEntries([...captures, ['messageId', '']]) }];
    });
    if (this.#known.size >= topicsMax) this.#known.clear();
    this.#known.set(topic, matches);
    return matches;
  }
}

/** The event as the expressions of a forward see it. */
export function toEvent(
  { topic, value, headers, source }: BusEvent,
  { forward, captures }: Match,
  messageId: string,
): BusEvent {
  return { topic, value: decodeValue(forward, value), headers, source, captures: { ...captures, messageId } };
}

function decodeValue({ decode }: Forward, value: unknown): unknown {
  return decode !== undefined && value instanceof Uint8Array ? decode(value) : value;
}

/** Throws if the expression fails. */
export function keyOf(forward: Forward, event: BusEvent): string {
  const key = forward.key === undefined ? event.topic : forward.key(event);
  return typeof key === 'string' ? key : toJson(key);
}

/** Each forward needs its own id, or a server would drop the second message as a repetition. */
function findGivenId(headers: Texts, index: number): string | undefined {
  const id = headers[idHeader];
  return id === undefined || index === 0 ? id : `${id}#${index + 1}`;
}

/** A shorter payload is not worth a walk through its value. */
const weighedBytesMin = 512;

/** About the memory that a message holds beside its payload: the value of its record, what was decoded of that, and the result of its mapping. */
export function findKeptBytes({ value: stored }: StreamEvent, { event, value, payload }: BridgeMessage): number {
  if (value === stored && event.value === stored) {
    return payload.length < weighedBytesMin || stored instanceof Uint8Array ? 0 : toHeapBytes(stored);
  }
  const decodedBytes = event.value === stored ? 0 : toHeapBytes(event.value);
  return toHeapBytes(stored) + decodedBytes + (value === event.value ? 0 : toHeapBytes(value));
}

/** A record whose forward is known. */
interface Mapping {
  readonly record: StreamEvent;
  readonly match: Match;
  readonly id: string;
  readonly origin: string;
  /** The record may never have met the condition. */
  readonly isUnasked: boolean;
}

type BegunMessage = { -readonly [Name in keyof BridgeMessage]: BridgeMessage[Name] };

const noPayload = new Uint8Array(0);

/** A text or bytes that take more memory are decoded and mapped in slices. As JSON, they take about ten milliseconds to parse. */
const encodedAtOnceBytesMax = 524_288;
/** The same for a decoded value, whose estimated heap is many times the length of its JSON. The factor is lower than that, because the value may have one long text. */
const decodedAtOnceBytesMax = 4 * encodedAtOnceBytesMax;

function isLongToMap(forward: Forward, value: unknown): boolean {
  if (forward.value === undefined && (forward.decode === undefined || !(value instanceof Uint8Array))) return false;
  const isEncoded = typeof value === 'string' || value instanceof Uint8Array;
  const bytesMax = isEncoded ? encodedAtOnceBytesMax : decodedAtOnceBytesMax;
  return toLiveBytes(value, bytesMax, true) > bytesMax;
}

/** The message with the value of its event, and without a payload. */
function beginMessage({ record, match, id, origin, isUnasked }: Mapping, value: unknown): BegunMessage {
  const { sequence, timeMs, source } = record;
  const { route, forward } = match;
  const captures = { ...match.captures, messageId: id };
  const event = {
    topic: record.topic,
    value,
    headers: withoutHeaders(record.headers, [routeHeader]),
    source,
    captures,
  };
  if (isUnasked && forward.where?.(event) === false) {
    throw new Error('it does not meet the where that its forward has now');
  }
  const { topic, key, headers } = addressOf(match, event, origin);
  return { id, sequence, timeMs, route, topic, key: record.key ?? key, value, payload: noPayload, headers, event };
}

/** Bytes that were decoded only for a condition travel unchanged. */
function findSent({ record, match }: Mapping, { value }: BridgeMessage): unknown {
  return match.forward.value === undefined ? record.value : value;
}

function* mapInSlices(mapping: Mapping): Sliced<BridgeMessage> {
  const { record, match } = mapping;
  const { forward } = match;
  const message = beginMessage(mapping, yield* decodeInSlices(forward, record.value));
  if (forward.value !== undefined) message.value = yield* forward.value.inSlices(message.event);
  yield;
  const payload = findShortPayload(findSent(mapping, message));
  if (payload === undefined) return yield* addLongPayload(message);
  yield;
  return { ...message, payload };
}

/** Writes the JSON of a long value in slices. */
function* addLongPayload(message: BridgeMessage): Sliced<BridgeMessage> {
  const payload = yield* toJsonBytesInSlices(message.value);
  // `findKeptBytes` follows, and walks through the value.
  yield;
  return { ...message, payload };
}

function addressOf(match: Match, event: BusEvent, origin: string): Address {
  const { forward, address } = match;
  const given = event.headers;
  const isKnown = address !== undefined && forward.isFixedByTopic;
  if (isKnown && forward.headers.length === 0 && isSame(address.given, given)) return address;
  const topic = isKnown ? address.topic : forward.topic(event);
  const headers = withoutHeaders(given, [fromHeader, backHeader, idHeader, traceTopicHeader, metaHeader]);
  for (const [name, read] of forward.headers) headers[name] = read(event);
  headers[viaHeader] = [...readHops(given), loopMark(origin, topic)].join(',');
  match.address = { given, topic, key: isKnown ? address.key : keyOf(forward, event), headers };
  return match.address;
}

function isSame(left: Texts, right: Texts): boolean {
  if (left === right) return true;
  for (const name in left) if (left[name] !== right[name]) return false;
  for (const name in right) if (left[name] === undefined) return false;
  return true;
}

/** `undefined` if the JSON of the value is long. */
function findShortPayload(value: unknown): Uint8Array | undefined {
  if (value instanceof Uint8Array) return value;
  if (value === undefined) return new Uint8Array(0);
  if (typeof value === 'string') return textToPayload(value);
  const json = findShortJson(value);
  return json === undefined ? undefined : textToPayload(json);
}

function textToPayload(text: string): Uint8Array {
  // Counting the bytes of a long text takes longer than encoding it.
  if (text.length > 4096) return textToBytes(text);
  const bytes = shortLivedBytes(utf8Length(text));
  textInto(text, bytes);
  return bytes;
}
