import type { ByteWriter } from '../../../base/bytes.ts';
import { utf8Length } from '../../../base/text.ts';
import { recordKind, varintBytes } from '../machine/bus-frame.ts';
import type { LaneEncoder } from '../../../io/codec/api.ts';
import type { ConfirmListener, Outgoing } from '../outlet.ts';
import type { BodyChunk } from './body-slab.ts';

/**
 * An encoded event that is queued on one *lane*, the channel that carries events to a peer. Its encoded form, the
 * *record*, is `bytes` from `start` to `end`. An event is encoded only once, so all lanes share these bytes.
 *
 * Later events of a burst can be appended to it, which makes it a *run* of `count` records. See `RunBuilder`.
 */
export interface OutEvent {
  /** The reference-counted memory behind `bytes`. It may be reused once nobody holds it. */
  readonly chunk: BodyChunk;
  readonly bytes: Uint8Array;
  readonly start: number;
  /** Offset of the record body, after the kind and the length. */
  readonly bodyStart: number;
  end: number;
  /** Number of records from `start` to `end`. */
  count: number;
  /** The route on whose lanes the event is queued, if it has no options and may therefore begin a run. */
  route: object | undefined;
  readonly topic: string;
  /** Id of the topic, or 0 if the body contains the topic as a string. */
  readonly topicId: number;
  /**
   * The encoder of the value. Its *definitions*, such as object shapes, must reach the peer before a value that uses
   * them.
   */
  readonly encoder: LaneEncoder;
  /** Number of the encoder's definitions that the peer must have to decode the value. */
  definitions: number;
  /** Encoding of the same event for peers with another codec, if there are any. */
  readonly basic: OutEvent | undefined;
  /** Groups for which the publisher chose the receiving node. */
  readonly won: readonly string[] | undefined;
  readonly confirm: ConfirmListener | undefined;
  /**
   * If set, the lane does not schedule a flush but passes a function that does, so that the event can be batched with
   * later ones.
   */
  readonly later: Outgoing['later'];
}

/** Copies an event for a node that was chosen for groups. The fields are written out, because a spread is slower. */
export function withGroups(event: OutEvent, won: readonly string[]): OutEvent {
  return {
    chunk: event.chunk,
    bytes: event.bytes,
    start: event.start,
    bodyStart: event.bodyStart,
    end: event.end,
    count: event.count,
    route: event.route,
    topic: event.topic,
    topicId: event.topicId,
    encoder: event.encoder,
    definitions: event.definitions,
    basic: event.basic,
    won,
    confirm: event.confirm,
    later: event.later,
  };
}

/**
 * Writes the start of a record of the kind `recordKind.won`, which names the groups for which the publisher chose the
 * receiving node. The body of the event MUST follow.
 */
export function writeWonHead(frame: ByteWriter, event: OutEvent, chosenGroups: readonly string[]): void {
  let headBytes = varintBytes(chosenGroups.length);
  for (const group of chosenGroups) {
    const nameBytes = utf8Length(group);
    headBytes += varintBytes(nameBytes) + nameBytes;
  }
  frame.u8(recordKind.won);
  frame.varint(headBytes + event.end - event.bodyStart);
  frame.varint(chosenGroups.length);
  for (const group of chosenGroups) frame.text(group);
}
