import { bothSidesHeader, derivedHeader } from '../../cluster/access/system-names.ts';
import { metaHeader } from '../../cluster/rpc/context-meta.ts';
import { toHeapBytes, estimateMutableBytes } from '../../base/heap-bytes.ts';
import { toJson } from '../../base/plain-json.ts';
import { textInto, textToBytes, utf8Length } from '../../base/text.ts';
import { type Sliced, SliceQueue } from '../../base/time/slices.ts';
import { matchesSegments, readCaptures, segmentToText, topicToSegments } from '../../base/topic.ts';
import type { Clock } from '../../base/clock.ts';
import { perClock } from '../../base/time/per-clock.ts';
import { isStringLike } from '../../base/data.ts';
import {
  backHeader,
  fromHeader,
  idHeader,
  loopMark,
  readHops,
  readRouteMark,
  routeHeader,
  type RouteMark,
  routeMarkToString,
  viaHeader,
  withoutHeaders,
} from './machine/marks.ts';
import {
  findFallbackIndex,
  listMatchingFingerprints,
  joinFingerprints,
  type PastForwards,
  readPastForwards,
} from './machine/past-forwards.ts';
import { findRouteAfterEdit, hasSameWhere } from './machine/route-traits.ts';
import type { WindowItem } from './machine/send-window.ts';
import { shortLivedBytes } from '../../io/mqtt/machine/short-lived-bytes.ts';
import type { BridgeMessage } from './api/bridge.ts';
import type { BusEvent } from '../../cluster/bus/api.ts';
import { traceTopicHeader } from '../../io/metrics/tracing.ts';
import type { StreamEvent } from '../../state/streams/api.ts';
import type { Forward } from './file/read-routes.ts';
import type { Expression } from './file/field-kinds.ts';

type StringMap = BusEvent['headers'];

/**
 * The remote topic, key and headers of an outgoing message, with the headers of the event from which they were derived.
 */
interface Address extends Pick<BridgeMessage, 'topic' | 'key' | 'headers'> {
  readonly eventHeaders: StringMap;
}

/** A forward whose patterns match a topic. A forward is an item of the bridge file that selects events to send. */
export interface Match {
  /** The index of the forward in the bridge file. */
  readonly route: number;
  readonly forward: Forward;
  readonly captures: StringMap;
  /**
   * The fingerprints of all forwards that match the topic, separated by commas. For a message from `send` that matches
   * no pattern, it is the index of the fallback forward, a colon, and the fingerprints of all forwards.
   */
  readonly routeFingerprints: string;
  /** Caches the address of the last message, because most messages of a topic have the same address. */
  address?: Address;
}

/** A record of the queue, ready to send. */
export interface Outgoing extends WindowItem {
  readonly record: StreamEvent;
  /** Undefined if the mapping has failed. */
  readonly message: BridgeMessage | undefined;
}

const topicsMax = 100_000;

/**
 * Finds the forwards that match a topic, and maps queued records to outgoing messages. A forward is an item of a bridge
 * file that selects events, and defines their remote topic, key, value and `where` condition. `Intake` matches events
 * before it queues them, and `Sender` maps them when it reads the queue.
 *
 * The bridge file can be edited while records wait in the queue, and forwards have no names. They are therefore
 * recognised by a *fingerprint* of their fields (`Forward.traits`). Each record has a `RouteMark` in a header, with the
 * fingerprints of all forwards that matched when it was queued, and the index of its own forward in that list.
 * - If the same forwards still match, the index is used directly.
 * - Otherwise `findRouteAfterEdit` finds the edited version of the forward, and the mapping fails if there is none.
 * - A stored mark can lack the fingerprints. `#readMark` then infers them from `past`, the history of the forwards.
 */
export class Forwards {
  readonly #forwards: readonly Forward[];
  readonly #matchesByTopic = new Map<string, readonly Match[]>();
  readonly #fallbackFingerprints: string;
  readonly #findPast: ReturnType<typeof readPastForwards>;

  constructor(forwards: readonly Forward[], past: readonly PastForwards[] = []) {
    this.#fallbackFingerprints = `${findFallbackIndex(forwards)}:${joinFingerprints(forwards)}`;
    this.#findPast = readPastForwards(past);
    this.#forwards = forwards;
  }

  /**
   * Returns the forwards that match a topic. `isDirectSend` marks a message that a program or rule has passed to the
   * bridge's `send`, instead of publishing it. If such a message matches no pattern, it gets the *fallback forward*:
   * the first one without patterns, or else the first one.
   */
  match(topic: string, isDirectSend: boolean): readonly Match[] {
    const matches = this.#matchesByTopic.get(topic) ?? this.#computeMatches(topic);
    if (matches.length > 0 || !isDirectSend) return matches;
    const route = findFallbackIndex(this.#forwards);
    const forward = this.#forwards[route];
    return forward === undefined
      ? []
      : [{ route, forward, captures: {}, routeFingerprints: this.#fallbackFingerprints }];
  }

  /** Returns the headers of a record with a complete route mark. */
  completeHeaders(record: StreamEvent): StringMap {
    const mark = this.#readMark(record);
    // If no known forward matches, leave the mark without fingerprints. An empty list would match nothing forever, even
    // if the user restores the forward and replays the record.
    if (mark.isInferred !== true || mark.routeFingerprints === '') return record.headers;
    return { ...record.headers, [routeHeader]: routeMarkToString(mark) };
  }

  /**
   * Maps a record to a message. `origin` is the id of this bridge in the headers that detect loops. Throws if the
   * mapping fails, if the record's forward is gone, or if the record does not meet its condition. If the forward's
   * expression must read a large value, returns a generator that evaluates it with pauses, and can throw too.
   */
  toMessage(record: StreamEvent, origin: string): BridgeMessage | Sliced<BridgeMessage> {
    const mark = this.#readMark(record);
    const { kind, index } = mark;
    const { match, hasWhereChanged: isWhereNew } = this.#findCurrentForward(record, mark);
    const { sequence, timeMs } = record;
    const id =
      (kind === 'sent' ? findCallerMessageId(record.headers, index) : undefined) ??
      record.id ??
      `${origin}-${timeMs}-${sequence}`;
    const { forward } = match;
    // The `where` condition was checked when the record was queued. Check it again if it has been edited since, or if
    // that is unknown because its fingerprints are inferred. In the second case, skip a condition that reads the
    // current time, because it could now reject the record only for having waited.
    const needsWhereCheck = isWhereNew || (mark.isInferred === true && !forward.isWhereTimeDependent);
    const mapping = { record, match, id, origin, needsWhereCheck };
    const message = beginMessage(mapping, decodeValue(forward, record.value));
    if (forward.value !== undefined) {
      if (isLongToMap(record.value)) return mapInSlices(message, forward.value);
      message.value = forward.value(message.event);
    }
    // Bytes that were only decoded for a condition are sent unchanged.
    message.payload = toPayload(forward.value === undefined ? record.value : message.value);
    return message;
  }

  /**
   * Decodes the mark of a record. An earlier release queued records without fingerprints. They are taken from the stored
   * history if it covers the record, and otherwise from the current forwards.
   */
  #readMark({ topic, headers, sequence }: StreamEvent): CompleteMark {
    const mark = readRouteMark(headers);
    if (isComplete(mark)) return mark;
    const past = this.#findPast(sequence);
    const isSent = mark.kind === 'sent';
    const routeFingerprints =
      past === undefined
        ? (this.match(topic, isSent)[0]?.routeFingerprints ?? '')
        : listMatchingFingerprints(past, topic, isSent);
    return { ...mark, routeFingerprints, isInferred: true };
  }

  /**
   * Finds the current version of a record's forward, and whether its `where` condition has changed since the record was
   * queued.
   */
  #findCurrentForward({ topic }: StreamEvent, mark: CompleteMark): { match: Match; hasWhereChanged: boolean } {
    const queuedFingerprints = mark.routeFingerprints;
    const current = this.match(topic, mark.kind === 'sent')[mark.index];
    if (current?.routeFingerprints === queuedFingerprints) return { match: current, hasWhereChanged: false };
    // The file was edited. The string is either `list` or `fallback:list`. In the second form, `fallback` is the index
    // of the fallback forward, and `list` has all forwards instead of only the matching ones.
    const [list = '', fallback] = queuedFingerprints.split(':').toReversed();
    const oldFingerprints = list.split(',');
    const oldIndex = fallback === undefined ? mark.index : Number(fallback);
    const matches = this.match(topic, false);
    const candidates =
      fallback === undefined
        ? matches
        : this.#forwards.map(
            (forward, route) =>
              matches.find((each) => each.route === route) ?? {
                route,
                forward,
                captures: {},
                routeFingerprints: queuedFingerprints,
              },
          );
    const newFingerprints = candidates.map(({ forward }) => forward.traits);
    const match = candidates[findRouteAfterEdit(oldFingerprints, oldIndex, newFingerprints) ?? -1];
    if (match === undefined) {
      throw new Error('its forward was removed, or has changed too much: put it back as it was, and replay');
    }
    return { match, hasWhereChanged: !hasSameWhere(oldFingerprints[oldIndex] ?? '', match.forward.traits) };
  }

  #computeMatches(topic: string): readonly Match[] {
    const segments = topicToSegments(topic);
    const matchingFingerprints = listMatchingFingerprints(this.#forwards, topic, false);
    const matches = this.#forwards.flatMap((forward, route) => {
      const pattern = forward.patterns.find((each) => matchesSegments(each.segments, segments));
      if (pattern === undefined) return [];
      const captures = Object.entries(readCaptures(pattern, topic)).map(
        ([name, segment]) => [name, segmentToText(segment)] as const,
      );
      return [
        {
          route,
          forward,
          routeFingerprints: matchingFingerprints,
          captures: Object.fromEntries([...captures, ['messageId', '']]),
        },
      ];
    });
    if (this.#matchesByTopic.size >= topicsMax) this.#matchesByTopic.clear();
    this.#matchesByTopic.set(topic, matches);
    return matches;
  }
}

/** A mark with fingerprints. `isInferred` means that they were not stored with the record. */
interface CompleteMark extends RouteMark {
  readonly routeFingerprints: string;
  readonly isInferred?: true;
}

function isComplete(mark: RouteMark): mark is CompleteMark {
  return mark.routeFingerprints !== undefined;
}

/** Returns the event as the expressions of a forward see it. */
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

/** Returns the key of an event. Throws if the key expression fails. */
export function keyOf(forward: Forward, event: BusEvent): string {
  const key = forward.key === undefined ? event.topic : forward.key(event);
  return typeof key === 'string' ? key : toJson(key);
}

/**
 * Returns the id that the caller of `send` chose. If several forwards match, the later ones get the suffixes `#2`, `#3`
 * and so on, because a server would drop messages with the same id as duplicates.
 */
function findCallerMessageId(headers: StringMap, index: number): string | undefined {
  const id = headers[idHeader];
  return id === undefined || index === 0 ? id : `${id}#${index + 1}`;
}

/** Payload size below which the heap size of the value is not worth measuring. */
const measuredBytesMin = 512;

/**
 * Estimates the memory that a message holds besides its payload: the value of its record, the decoded value, and the
 * result of its mapping.
 */
export function estimateRetainedBytes(
  { value: stored }: StreamEvent,
  { event, value, payload }: BridgeMessage,
): number {
  if (value === stored && event.value === stored) {
    return payload.length < measuredBytesMin || stored instanceof Uint8Array ? 0 : toHeapBytes(stored);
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
  /** True if the record may never have been checked against the forward's current `where` condition. */
  readonly needsWhereCheck: boolean;
}

type MessageDraft = { -readonly [Name in keyof BridgeMessage]: BridgeMessage[Name] };

const noPayload = new Uint8Array(0);

/** Maximum heap size of a string or bytes whose expression is evaluated without pauses. */
const syncEncodedBytesMax = 524_288;
/**
 * Maximum heap size of an already decoded value that is mapped synchronously. A decoded value usually takes many times
 * the length of its JSON. The limit is nevertheless only four times as high, because the value may consist of one long
 * string.
 */
const syncDecodedBytesMax = 4 * syncEncodedBytesMax;

function isLongToMap(value: unknown): boolean {
  const isEncoded = typeof value === 'string' || value instanceof Uint8Array;
  const bytesMax = isEncoded ? syncEncodedBytesMax : syncDecodedBytesMax;
  return estimateMutableBytes(value, bytesMax, true) > bytesMax;
}

/** Builds the message with the unmapped value of its event and an empty payload. */
function beginMessage(
  { record, match, id, origin, needsWhereCheck: isUnasked }: Mapping,
  value: unknown,
): MessageDraft {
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

function* mapInSlices(message: BridgeMessage, expression: Expression): Sliced<BridgeMessage> {
  const value = yield* expression.inSlices(message.event);
  yield;
  return { ...message, value, payload: toPayload(value) };
}

/** Returns the queue in which the bridges of a node evaluate their expressions on large values, one at a time. */
export const mappingQueueOf: (clock: Clock) => SliceQueue = perClock((clock) => new SliceQueue(clock));

function addressOf(match: Match, event: BusEvent, origin: string): Address {
  const { forward, address } = match;
  const eventHeaders = event.headers;
  const isCacheValid = address !== undefined && forward.isFixedByTopic;
  if (isCacheValid && forward.headers.length === 0 && haveSameEntries(address.eventHeaders, eventHeaders)) {
    return address;
  }
  const topic = isCacheValid ? address.topic : forward.topic(event);
  const headers = withoutHeaders(eventHeaders, [
    fromHeader,
    backHeader,
    idHeader,
    traceTopicHeader,
    metaHeader,
    derivedHeader,
    bothSidesHeader,
  ]);
  for (const [name, read] of forward.headers) headers[name] = read(event);
  headers[viaHeader] = [...readHops(eventHeaders), loopMark(origin, topic)].join(',');
  match.address = {
    eventHeaders,
    topic,
    key: isCacheValid ? address.key : keyOf(forward, event),
    headers,
  };
  return match.address;
}

function haveSameEntries(left: StringMap, right: StringMap): boolean {
  if (left === right) return true;
  for (const name in left) if (left[name] !== right[name]) return false;
  for (const name in right) if (left[name] === undefined) return false;
  return true;
}

function toPayload(value: unknown): Uint8Array {
  if (value instanceof Uint8Array) return value;
  if (value === undefined) return new Uint8Array(0);
  if (isStringLike(value)) return stringToPayload(value.toJSON());
  return stringToPayload(typeof value === 'string' ? value : toJson(value));
}

function stringToPayload(text: string): Uint8Array {
  // Counting the bytes of a long string takes longer than encoding it.
  if (text.length > 4096) return textToBytes(text);
  const bytes = shortLivedBytes(utf8Length(text));
  textInto(text, bytes);
  return bytes;
}
