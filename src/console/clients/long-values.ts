/**
 * Sends events with large values to WebSocket clients without blocking the event loop. A value is long if it is a
 * string above `longStringLength`, or an object that was decoded from a large message. Work "in time slices" is a
 * generator that yields to the event loop every few milliseconds.
 */
import type { Clock } from '../../base/clock.ts';
import { ClusterError, readField } from '../../base/errors.ts';
import { estimateMutableBytes } from '../../base/heap-bytes.ts';
import { toJson } from '../../base/plain-json.ts';
import { textToBytes } from '../../base/text.ts';
import { type Sliced, SliceQueue } from '../../base/time/slices.ts';
import type { BusEvent } from '../../cluster/bus/api.ts';
import { findShortJson, type JsonAffixes, toJsonBytesInSlices } from '../../io/codec/json-writer.ts';
import { rememberBytes } from '../../io/codec/known-bytes.ts';
import { findDecodedSize, setDecodedSize } from '../../io/codec/sliced-reader.ts';
import { packPlainInSlices } from '../../io/codec/sliced-writer.ts';
import { joinInSlices } from '../../io/codec/utf8-builder.ts';
import { ValueJsonCache } from '../value-json-cache.ts';
import { ShortEventCache } from './short-event-cache.ts';

/**
 * Number of long values that may be in serialization at the same time, regardless of their size. Each can take an
 * eighth of the heap.
 */
const unmeteredValuesMax = 2;
/**
 * Heap budget shared by all values beyond `unmeteredValuesMax`. There is no backpressure to the publisher here, so
 * values that exceed it are dropped.
 */
const extraBytesMax = 8_388_608;
const longStringLength = 262_144;

/** Result of `LongValues.write` if too many long values are queued. The client then misses the event. */
export const noCapacity: unique symbol = Symbol('no capacity');

/**
 * Encodes the `value` of a long client message in time slices and caches the bytes, so that forwarding it to other
 * nodes and browsers does not block the event loop. It is also used for values from an edge (a remote site that sends
 * to this cluster). `message` MUST be plain data that was parsed from `text`.
 */
export function* prepareLongValue(message: unknown, text: string): Sliced<void> {
  const value = readField(message, 'value');
  if (text.length <= longStringLength || typeof value !== 'object') return;
  setDecodedSize(value, text.length);
  yield;
  const packed = yield* packPlainInSlices(value);
  // `false`: nobody modifies these bytes later, so the cache need not copy them.
  if (packed !== undefined) yield* rememberBytes(value, packed.bytes, false);
}

/** Returns the JSON of an event message before and after its value. */
export function toEventAffixes(id: number, { topic, headers, source, captures }: BusEvent): JsonAffixes {
  const before = `{"type":"event","id":${id},"value":{"topic":${toJson(topic)},"value":`;
  return [before, `,${toJson({ headers, source, captures }).slice(1)}}`];
}

function* joinMessage(json: Uint8Array, [before, after]: JsonAffixes, hasCapacity: () => boolean): Sliced<Uint8Array> {
  if (!hasCapacity()) throw new ClusterError('overloaded', 'too much waits for the client');
  return yield* joinInSlices([textToBytes(before), json, textToBytes(after)]);
}

/** One value that is being serialized. It exists until all its subscriptions have got their message. */
interface Serialization {
  readonly event: BusEvent;
  readonly json: Promise<Uint8Array>;
  /** Bytes counted against `extraBytesMax`, or 0 for a value within `unmeteredValuesMax`. */
  readonly bytes: number;
  /** The subscriptions that have requested this value. */
  readonly subscriptions: Set<object>;
  /** Number of messages that still need `json`. */
  waitingCount: number;
  hasBegun: boolean;
}

/**
 * Serializes long event values to JSON in time slices, once for all WebSocket clients. It also holds the caches that
 * share the JSON of other events.
 */
export class LongValues {
  /** The JSON of values that were serialized synchronously. */
  readonly jsonCache: ValueJsonCache = new ValueJsonCache();
  /** The complete message of the latest short event. */
  readonly shortEventCache: ShortEventCache = new ShortEventCache();
  readonly #queue: SliceQueue;
  readonly #serializations: Serialization[] = [];
  #extraBytes = 0;
  /** Values that were rejected for their size, so that each is measured only once. */
  readonly #oversizedValues = new WeakSet<object>();

  constructor(clock: Clock) {
    this.#queue = new SliceQueue(clock);
  }

  /**
   * Returns a promise of the complete message for one subscription. `subscription` is any object that identifies
   * it, and `id` is the client's id for it. Each message is a copy of the JSON, and one is assembled per turn
   * of the event loop. The promise rejects if `hasCapacity` then reports that the client's send queue is too long.
   *
   * Returns `undefined` if the caller must serialize the value synchronously: either it is short, or code in this
   * process has created it and may mutate it.
   */
  write(
    event: BusEvent,
    subscription: object,
    id: number,
    hasCapacity: () => boolean,
  ): Promise<Uint8Array> | typeof noCapacity | undefined {
    const { value } = event;
    const isLong = typeof value === 'string' ? value.length > longStringLength : findDecodedSize(value) !== undefined;
    const serialization = isLong ? (this.#findSerialization(event, subscription) ?? this.#begin(event)) : undefined;
    if (serialization === undefined || serialization === noCapacity) return serialization;
    return this.#buildMessage(serialization, subscription, toEventAffixes(id, event), hasCapacity);
  }

  /**
   * Finds a serialization of the same value that this subscription can share. A program may change an object and
   * publish it again, and a serialization that has already begun would miss that change. So it is shared only if this
   * still appears to be the same event: the topic is equal, and this subscription has not used it yet.
   */
  #findSerialization({ topic, value }: BusEvent, subscription: object): Serialization | undefined {
    const serialization = this.#serializations.findLast(({ event }) => event.value === value);
    if (serialization?.hasBegun !== true || typeof value === 'string') return serialization;
    return serialization.event.topic === topic && !serialization.subscriptions.has(subscription)
      ? serialization
      : undefined;
  }

  /** Starts a serialization. Returns `undefined` if the value turns out to be quick to serialize synchronously. */
  #begin(event: BusEvent): Serialization | typeof noCapacity | undefined {
    const { value } = event;
    const isObject = typeof value === 'object' && value !== null;
    if (isObject && this.#serializations.length >= unmeteredValuesMax && this.#oversizedValues.has(value)) {
      return noCapacity;
    }
    if (findShortJson(value) !== undefined) return undefined;
    const capacity = extraBytesMax - this.#extraBytes;
    // `estimateMutableBytes` estimates the heap size, including byte arrays, and stops counting soon after `capacity`.
    const bytes = this.#serializations.length < unmeteredValuesMax ? 0 : estimateMutableBytes(value, capacity, true);
    if (bytes > capacity) {
      if (isObject) this.#oversizedValues.add(value);
      return noCapacity;
    }
    function* write(): Sliced<Uint8Array> {
      serialization.hasBegun = true;
      return yield* toJsonBytesInSlices(value);
    }
    const json = this.#queue.run(write());
    const serialization: Serialization = {
      event,
      json,
      bytes,
      subscriptions: new Set(),
      waitingCount: 0,
      hasBegun: false,
    };
    this.#extraBytes += bytes;
    this.#serializations.push(serialization);
    return serialization;
  }

  async #buildMessage(
    serialization: Serialization,
    reader: object,
    affixes: JsonAffixes,
    hasCapacity: () => boolean,
  ): Promise<Uint8Array> {
    serialization.subscriptions.add(reader);
    serialization.waitingCount += 1;
    try {
      const json = await serialization.json;
      return await this.#queue.run(joinMessage(json, affixes, hasCapacity));
    } finally {
      serialization.waitingCount -= 1;
      if (serialization.waitingCount === 0) {
        this.#serializations.splice(this.#serializations.indexOf(serialization), 1);
        this.#extraBytes -= serialization.bytes;
      }
    }
  }
}
