import { type ByteWriter, keptBytesMax } from '../../../core/bytes.js';
import { ClusterError } from '../../../core/errors.js';
import { eventBytesMax } from '../../../core/limits.js';
import { recordKind, writeEventHead, writePlainHead } from '../machine/bus-frame.js';
import { TopicNumbers } from '../machine/topic-numbers.js';
import type { LaneCodec, LaneEncoder } from '../../../io/codec/api.js';
import { findKnownBytes, packKnown } from '../../../io/codec/known-bytes.js';
import { writePacked } from '../../../io/codec/msgpack-forms.js';
import { BodySlab, type OpenChunk } from './body-slab.js';
import { noHeaders } from '../event.js';
import type { OutEvent } from './out-event.js';
import type { Outgoing } from '../outlet.js';

/** Keeps the number of a topic with its route, so that no event has to look it up. */
export interface NumberedTopic {
  /** 0: the topic has no number yet. */
  number: number;
}

/**
 * Encodes events as records. An event is encoded once for all lanes, into the memory where it waits for its
 * acknowledgement. If some peers run an older build, a second, simpler form is encoded for them.
 * The caller holds the memory of each event until it calls `releaseEncoded`.
 */
export class EventEncoder {
  readonly #values: LaneEncoder;
  readonly #basicValues: LaneEncoder;
  readonly #numbers = new TopicNumbers();
  readonly #slab = new BodySlab();

  constructor(codec: LaneCodec) {
    this.#values = codec.createEncoder(new Set(codec.capabilities));
    this.#basicValues = codec.createEncoder(new Set());
  }

  /** Encodes an event without options. Throws `invalid-value` and `too-large`. */
  encodePlain(topic: string, kept: NumberedTopic, value: unknown, withBasic: boolean): OutEvent {
    if (kept.number === 0) kept.number = this.#numbers.number(topic);
    const event = this.#encodePlainBy(this.#values, topic, kept.number, value);
    return withBasic ? { ...event, basic: this.#encodePlainBy(this.#basicValues, topic, kept.number, value) } : event;
  }

  /** Encodes any event. Throws `invalid-value` and `too-large`. */
  encode(message: Outgoing, withBasic: boolean): OutEvent {
    const event = this.#encodeBy(this.#values, message);
    return withBasic ? { ...event, basic: this.#encodeBy(this.#basicValues, message) } : event;
  }

  #encodePlainBy(values: LaneEncoder, topic: string, topicId: number, value: unknown): OutEvent {
    const open = this.#slab.take();
    const { writer } = open;
    const start = writer.length;
    writer.u8(recordKind.event);
    const bodyStart = writer.beginBlock();
    writePlainHead(writer, topicId, topic);
    const rest = write(values, value, undefined, writer);
    return this.#finish(open, {
      values,
      start,
      bodyStart,
      rest,
      topic,
      topicId,
      confirm: undefined,
      later: undefined,
    });
  }

  #encodeBy(values: LaneEncoder, message: Outgoing): OutEvent {
    const { topic, broadcast, key, ttlMs, confirm } = message;
    const topicId = broadcast ? 0 : this.#numbers.number(topic);
    const headers = message.headers === noHeaders ? undefined : message.headers;
    const level = confirm === undefined || confirm.level === 'written' ? 0 : confirm.level === 'delivered' ? 1 : 2;
    const open = this.#slab.take();
    const { writer } = open;
    const start = writer.length;
    writer.u8(recordKind.event);
    const bodyStart = writer.beginBlock();
    writeEventHead(writer, { topicId, topic, broadcast, headers, key, ttlMs, confirm: level });
    const rest = write(values, message.value, message.packed, writer);
    return this.#finish(open, { values, start, bodyStart, rest, topic, topicId, confirm, later: message.later });
  }

  #finish(open: OpenChunk, begun: Begun): OutEvent {
    const { writer } = open;
    const { rest } = begun;
    const length = writer.length - begun.bodyStart;
    const all = length + (rest?.length ?? 0);
    if (all > eventBytesMax) {
      throw new ClusterError('too-large', `the event takes ${all} bytes; at most ${eventBytesMax} are allowed`);
    }
    if (rest === undefined) writer.endBlock(begun.bodyStart);
    else endBeforeRest(writer, begun, all);
    const end = writer.length;
    return {
      chunk: this.#slab.give(open, end - begun.start),
      bytes: writer.buffer,
      start: begun.start,
      // The writer may have moved a long body.
      bodyStart: end - length,
      end,
      rest,
      topic: begun.topic,
      topicId: begun.topicId,
      encoder: begun.values,
      definitions: begun.values.needed,
      basic: undefined,
      won: undefined,
      confirm: begun.confirm,
      later: begun.later,
    };
  }
}

/** Ends the hold of the caller of an encoder, once, after all lanes got the event. */
export function releaseEncoded(event: OutEvent): void {
  event.chunk.release();
  event.basic?.chunk.release();
}

interface Begun extends Pick<OutEvent, 'start' | 'bodyStart' | 'rest' | 'topic' | 'topicId' | 'confirm' | 'later'> {
  readonly values: LaneEncoder;
}

/** Writes a value, or returns its bytes if they exist already and a copy would take long. */
function write(
  values: LaneEncoder,
  value: unknown,
  given: Uint8Array | undefined,
  writer: ByteWriter,
): Uint8Array | undefined {
  const packed = values.takesPacked === true ? (given ?? (findKnownBytes(value) && packKnown(value))) : undefined;
  if (packed !== undefined && packed.length > keptBytesMax) return packed;
  if (packed !== undefined) writePacked(packed, writer);
  else if (values.encodeInto === undefined) writer.bytes(values.encode(value));
  else values.encodeInto(value, writer);
  return undefined;
}

/** Like `endBlock`, for a body of which the writer has only the beginning. */
function endBeforeRest(writer: ByteWriter, { start, bodyStart }: Begun, bodyBytes: number): void {
  const head = writer.buffer.slice(bodyStart, writer.length);
  writer.close(start);
  writer.u8(recordKind.event);
  writer.varint(bodyBytes);
  writer.bytes(head);
}
