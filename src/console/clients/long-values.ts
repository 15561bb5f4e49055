import type { Clock } from '../../core/clock.js';
import { readField } from '../../core/errors.js';
import { toLiveBytes } from '../../core/heap-bytes.js';
import { type Sliced, SliceQueue } from '../../core/time/slices.js';
import type { BusEvent } from '../../cluster/bus/api.js';
import { findShortJson, toJsonInSlices } from '../../io/codec/json-writer.js';
import { rememberBytes } from '../../io/codec/known-bytes.js';
import { findDecodedSize, noteDecodedSize } from '../../io/codec/sliced-reader.js';
import { packPlainInSlices } from '../../io/codec/sliced-writer.js';

/** Each can take an eighth of the heap. */
const valuesMax = 2;
/** The heap that further values share. Their sender cannot be stopped here. */
const furtherBytesMax = 8_388_608;
const longTextLength = 262_144;

/** Too many long values wait, so the client misses this one. */
export const noRoom: unique symbol = Symbol('no room');

/** Prepares the `value` of a long message of a client for other nodes and browsers, like that of an edge. The message MUST be data, and parsed from this text. */
export function* prepareLongValue(message: unknown, text: string): Sliced<void> {
  const value = readField(message, 'value');
  if (text.length <= longTextLength || typeof value !== 'object') return;
  noteDecodedSize(value, text.length);
  yield;
  const packed = yield* packPlainInSlices(value);
  if (packed !== undefined) yield* rememberBytes(value, packed.bytes, false);
}

interface Writing {
  readonly json: Promise<string>;
  /** What it takes of `furtherBytesMax`. */
  readonly bytes: number;
  readers: number;
}

interface Written {
  readonly event: BusEvent;
  readonly json: string;
  readonly readers: Set<object>;
}

/** Writes the long values of events as JSON in slices, once for all WebSocket clients. */
export class LongValues {
  readonly #queue: SliceQueue;
  readonly #writings = new Map<unknown, Writing>();
  #furtherBytes = 0;
  #written: Written | undefined;
  /** The values for which there was no room, so that each is weighed only once. */
  readonly #refused = new WeakSet<object>();

  constructor(clock: Clock) {
    this.#queue = new SliceQueue(clock);
  }

  /**
   * Resolves for one client in each turn, in which it sends the text. Returns `undefined` if the caller must write the value now: it is short, or a program
   * in this process has made it and may change it.
   */
  write(value: unknown): Promise<string> | typeof noRoom | undefined {
    const isLong = typeof value === 'string' ? value.length > longTextLength : findDecodedSize(value) !== undefined;
    const writing = isLong ? (this.#writings.get(value) ?? this.#begin(value)) : undefined;
    return writing === undefined || writing === noRoom ? writing : this.#read(value, writing);
  }

  /** Keeps the JSON of a value that a subscription has written itself, for the other subscriptions that get the event now. */
  keepWritten(event: BusEvent, reader: object, json: string): void {
    if (this.#written === undefined) void Promise.resolve().then(() => (this.#written = undefined));
    this.#written = { event, json, readers: new Set([reader]) };
  }

  /** If a subscription comes again, the value was published again and may have changed. */
  findWritten({ topic, value }: BusEvent, reader: object): string | undefined {
    const written = this.#written;
    if (written?.event.topic !== topic || written.event.value !== value) return undefined;
    if (written.readers.has(reader)) {
      this.#written = undefined;
      return undefined;
    }
    written.readers.add(reader);
    return written.json;
  }

  #begin(value: unknown): Writing | typeof noRoom | undefined {
    const isObject = typeof value === 'object' && value !== null;
    if (isObject && this.#writings.size >= valuesMax && this.#refused.has(value)) return noRoom;
    if (findShortJson(value) !== undefined) return undefined;
    const room = furtherBytesMax - this.#furtherBytes;
    const bytes = this.#writings.size < valuesMax ? 0 : toLiveBytes(value, room, true);
    if (bytes > room) {
      if (isObject) this.#refused.add(value);
      return noRoom;
    }
    const writing = { json: this.#queue.run(toJsonInSlices(value)), bytes, readers: 0 };
    this.#furtherBytes += bytes;
    this.#writings.set(value, writing);
    return writing;
  }

  async #read(value: unknown, writing: Writing): Promise<string> {
    writing.readers += 1;
    try {
      const json = await writing.json;
      await this.#queue.awaitTurn();
      return json;
    } finally {
      writing.readers -= 1;
      if (writing.readers === 0) {
        this.#writings.delete(value);
        this.#furtherBytes -= writing.bytes;
      }
    }
  }
}
