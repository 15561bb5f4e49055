import type { Clock } from '../../base/clock.js';
import { ClusterError, readField } from '../../base/errors.js';
import { toLiveBytes } from '../../base/heap-bytes.js';
import { toJson } from '../../base/plain-json.js';
import { textToBytes } from '../../base/text.js';
import { type Sliced, SliceQueue } from '../../base/time/slices.js';
import type { BusEvent } from '../../cluster/bus/api.js';
import { findShortJson, type JsonEnds, toJsonBytesInSlices } from '../../io/codec/json-writer.js';
import { rememberBytes } from '../../io/codec/known-bytes.js';
import { findDecodedSize, noteDecodedSize } from '../../io/codec/sliced-reader.js';
import { packPlainInSlices } from '../../io/codec/sliced-writer.js';
import { joinInSlices } from '../../io/codec/text-bytes.js';
import { WrittenValue } from '../written-value.js';
import { ShortEvent } from './short-event.js';

/** Each can take an eighth of the heap. */
const valuesMax = 2;
/** The heap that further values share. Their sender cannot be stopped here. */
const furtherBytesMax = 8_388_608;
const longTextLength = 262_144;

/** Too many long values wait, so the client misses this one. */
export const noCapacity: unique symbol = Symbol('no capacity');

/** Prepares the `value` of a long message of a client for other nodes and browsers, like that of an edge. The message MUST be data, and parsed from this text. */
export function* prepareLongValue(message: unknown, text: string): Sliced<void> {
  const value = readField(message, 'value');
  if (text.length <= longTextLength || typeof value !== 'object') return;
  noteDecodedSize(value, text.length);
  yield;
  const packed = yield* packPlainInSlices(value);
  if (packed !== undefined) yield* rememberBytes(value, packed.bytes, false);
}

/** The JSON of an event before and after its value. */
export function toEventEnds(id: number, { topic, headers, source, captures }: BusEvent): JsonEnds {
  const before = `{"type":"event","id":${id},"value":{"topic":${toJson(topic)},"value":`;
  return [before, `,${toJson({ headers, source, captures }).slice(1)}}`];
}

function* joinMessage(json: Uint8Array, [before, after]: JsonEnds, hasCapacity: () => boolean): Sliced<Uint8Array> {
  if (!hasCapacity()) throw new ClusterError('overloaded', 'too much waits for the client');
  return yield* joinInSlices([textToBytes(before), json, textToBytes(after)]);
}

interface Writing {
  readonly event: BusEvent;
  readonly json: Promise<Uint8Array>;
  /** What it takes of `furtherBytesMax`. */
  readonly bytes: number;
  /** The subscriptions that have asked for it. */
  readonly readers: Set<object>;
  waitingCount: number;
  hasBegun: boolean;
}

/** Writes the long values of events as JSON in slices, once for all WebSocket clients. */
export class LongValues {
  readonly written: WrittenValue = new WrittenValue();
  readonly short: ShortEvent = new ShortEvent();
  readonly #queue: SliceQueue;
  readonly #writings: Writing[] = [];
  #furtherBytes = 0;
  /** The values for which there was no capacity, so that each is weighed only once. */
  readonly #refused = new WeakSet<object>();

  constructor(clock: Clock) {
    this.#queue = new SliceQueue(clock);
  }

  /**
   * Resolves with the whole message, for one client in each turn. Each message is a copy, so it rejects if `hasCapacity` says no in that turn.
   * Returns `undefined` if the caller must write the value now: it is short, or a program in this process has made it and may change it.
   */
  write(
    event: BusEvent,
    reader: object,
    id: number,
    hasCapacity: () => boolean,
  ): Promise<Uint8Array> | typeof noCapacity | undefined {
    const { value } = event;
    const isLong = typeof value === 'string' ? value.length > longTextLength : findDecodedSize(value) !== undefined;
    const writing = isLong ? (this.#findWriting(event, reader) ?? this.#begin(event)) : undefined;
    if (writing === undefined || writing === noCapacity) return writing;
    return this.#read(writing, reader, toEventEnds(id, event), hasCapacity);
  }

  /** A value that is published again may have changed, so only its first event can use a text that has been begun. */
  #findWriting({ topic, value }: BusEvent, reader: object): Writing | undefined {
    const writing = this.#writings.findLast(({ event }) => event.value === value);
    if (writing?.hasBegun !== true || typeof value === 'string') return writing;
    return writing.event.topic === topic && !writing.readers.has(reader) ? writing : undefined;
  }

  #begin(event: BusEvent): Writing | typeof noCapacity | undefined {
    const { value } = event;
    const isObject = typeof value === 'object' && value !== null;
    if (isObject && this.#writings.length >= valuesMax && this.#refused.has(value)) return noCapacity;
    if (findShortJson(value) !== undefined) return undefined;
    const capacity = furtherBytesMax - this.#furtherBytes;
    const bytes = this.#writings.length < valuesMax ? 0 : toLiveBytes(value, capacity, true);
    if (bytes > capacity) {
      if (isObject) this.#refused.add(value);
      return noCapacity;
    }
    function* write(): Sliced<Uint8Array> {
      writing.hasBegun = true;
      return yield* toJsonBytesInSlices(value);
    }
    const json = this.#queue.run(write());
    const writing: Writing = { event, json, bytes, readers: new Set(), waitingCount: 0, hasBegun: false };
    this.#furtherBytes += bytes;
    this.#writings.push(writing);
    return writing;
  }

  async #read(writing: Writing, reader: object, ends: JsonEnds, hasCapacity: () => boolean): Promise<Uint8Array> {
    writing.readers.add(reader);
    writing.waitingCount += 1;
    try {
      const json = await writing.json;
      return await this.#queue.run(joinMessage(json, ends, hasCapacity));
    } finally {
      writing.waitingCount -= 1;
      if (writing.waitingCount === 0) {
        this.#writings.splice(this.#writings.indexOf(writing), 1);
        this.#furtherBytes -= writing.bytes;
      }
    }
  }
}
