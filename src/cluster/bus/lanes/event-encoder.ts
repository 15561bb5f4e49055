import type { ByteWriter } from '../../../base/bytes.ts';
import { ClusterError } from '../../../base/errors.ts';
import { eventBytesMax } from '../../../base/limits.ts';
import { recordKind, writeEventHead, writePlainHead } from '../machine/bus-frame.ts';
import { TopicNumbers } from '../machine/topic-numbers.ts';
import type { LaneCodec, LaneEncoder } from '../../../io/codec/api.ts';
import { BodySlab, type OpenChunk } from './body-slab.ts';
import { noHeaders } from '../event.ts';
import type { OutEvent } from './out-event.ts';
import type { Outgoing } from '../outlet.ts';

/**
 * Caches the id that replaces a topic string on the wire. The cached route of each topic implements this interface, so
 * that the id is not looked up for each event.
 */
export interface NumberedTopic {
  /** The topic's id, or 0 if it has none yet. */
  number: number;
}

/**
 * Encodes the events that this node sends to other nodes. An event is encoded once for all *lanes*, the channels to its
 * peers, directly into the reference-counted memory where it waits for its acknowledgement. The caller has a reference
 * to that memory until it calls `releaseEncoded`.
 *
 * With `withBasic`, a second, *basic* form is encoded without the optional capabilities of the codec, for peers that
 * have another codec.
 */
export class EventEncoder {
  readonly #valueEncoder: LaneEncoder;
  readonly #basicValueEncoder: LaneEncoder;
  readonly #topicIds = new TopicNumbers();
  readonly #slab = new BodySlab();

  constructor(codec: LaneCodec) {
    this.#valueEncoder = codec.createEncoder(new Set(codec.capabilities));
    this.#basicValueEncoder = codec.createEncoder(new Set());
  }

  /** Encodes an event without options. Throws `invalid-value` and `too-large`. */
  encodePlain(topic: string, numbered: NumberedTopic, value: unknown, withBasic: boolean): OutEvent {
    if (numbered.number === 0) numbered.number = this.#topicIds.number(topic);
    const event = this.#encodePlainWith(this.#valueEncoder, topic, numbered.number, value);
    if (withBasic) {
      return { ...event, basic: this.#encodePlainWith(this.#basicValueEncoder, topic, numbered.number, value) };
    }
    event.route = numbered;
    return event;
  }

  /** Encodes any event. Throws `invalid-value` and `too-large`. */
  encode(message: Outgoing, withBasic: boolean): OutEvent {
    const event = this.#encodeWith(this.#valueEncoder, message);
    return withBasic ? { ...event, basic: this.#encodeWith(this.#basicValueEncoder, message) } : event;
  }

  #encodePlainWith(valueEncoder: LaneEncoder, topic: string, topicId: number, value: unknown): OutEvent {
    const open = this.#slab.borrow();
    const event = beginEvent(open, valueEncoder, topic, topicId);
    writePlainHead(open.writer, topicId, topic);
    writeValue(valueEncoder, value, open.writer);
    return this.#finish(open, event);
  }

  /**
   * Encodes an event with its options. On the wire, the confirmation level is 0 for none or `written`, 1 for
   * `delivered` and 2 for `handled`. The topic id 0 means that the topic is sent as a string.
   */
  #encodeWith(valueEncoder: LaneEncoder, message: Outgoing): OutEvent {
    const { topic, broadcast, key, ttlMs, confirm } = message;
    const topicId = broadcast ? 0 : this.#topicIds.number(topic);
    const headers = message.headers === noHeaders ? undefined : message.headers;
    const level = confirm === undefined || confirm.level === 'written' ? 0 : confirm.level === 'delivered' ? 1 : 2;
    const open = this.#slab.borrow();
    const event = beginEvent(open, valueEncoder, topic, topicId);
    const isPaced = confirm?.isPaced === true;
    writeEventHead(open.writer, { topicId, topic, broadcast, headers, key, ttlMs, confirm: level, isPaced });
    writeValue(valueEncoder, message.value, open.writer);
    event.confirm = confirm;
    event.later = message.later;
    return this.#finish(open, event);
  }

  /** Checks the size, writes the length prefix, and records where the event lies in its chunk of memory. */
  #finish(openChunk: OpenChunk, event: MutableOutEvent): OutEvent {
    const { writer } = openChunk;
    const length = writer.length - event.bodyStart;
    if (length > eventBytesMax) throwTooLarge(length);
    writer.endBlock(event.bodyStart);
    const end = writer.length;
    // Read the buffer and the offsets again. The writer may have grown into a new buffer, and it moves a long body to
    // make room for a longer length prefix.
    event.chunk = this.#slab.giveBack(openChunk, end - event.start);
    event.bytes = writer.buffer;
    event.bodyStart = end - length;
    event.end = end;
    // The number of codec definitions, such as object shapes, that a peer needs to decode the value.
    event.definitions = event.encoder.needed;
    return event;
  }
}

/** Releases the hold that the encoder's caller has. Call it once, after all lanes have got the event. */
export function releaseEncoded(event: OutEvent): void {
  event.chunk.release();
  event.basic?.chunk.release();
}

type MutableOutEvent = { -readonly [Name in keyof OutEvent]: OutEvent[Name] };

/**
 * Writes the first bytes of an event's record, and returns an incomplete `OutEvent`. The caller fills in that same
 * object, which saves an allocation per event.
 */
function beginEvent(
  { chunk, writer }: OpenChunk,
  encoder: LaneEncoder,
  topic: string,
  topicId: number,
): MutableOutEvent {
  const start = writer.length;
  writer.u8(recordKind.event);
  const bodyStart = writer.beginBlock();
  return {
    chunk,
    bytes: chunk.bytes,
    start,
    bodyStart,
    end: bodyStart,
    count: 1,
    route: undefined,
    topic,
    topicId,
    encoder,
    definitions: 0,
    basic: undefined,
    won: undefined,
    confirm: undefined,
    later: undefined,
  };
}

function throwTooLarge(byteCount: number): never {
  throw new ClusterError('too-large', `the event takes ${byteCount} bytes; at most ${eventBytesMax} are allowed`);
}

function writeValue(values: LaneEncoder, value: unknown, writer: ByteWriter): void {
  if (values.encodeInto === undefined) writer.bytes(values.encode(value));
  else values.encodeInto(value, writer);
}
