import { ByteWriter } from '../../../base/bytes.js';
import { recordKind } from '../machine/bus-frame.js';
import type { LaneEncoder } from '../../../io/codec/api.js';
import type { ConfirmListener, Outgoing } from '../outlet.js';
import type { BodyChunk } from './body-slab.js';

/** One event for one lane. All lanes share the bytes of its record, from `start` to `end`. */
export interface OutEvent {
  /** `bytes` stay as they are only while this is held. */
  readonly chunk: BodyChunk;
  readonly bytes: Uint8Array;
  readonly start: number;
  /** Where the body begins, behind kind and length. */
  readonly bodyStart: number;
  readonly end: number;
  /** The record goes on here, with a long value that was encoded already. */
  readonly rest: Uint8Array | undefined;
  readonly topic: string;
  /** 0: the body contains the topic as text. */
  readonly topicId: number;
  /** The encoder whose definitions the value needs. */
  readonly encoder: LaneEncoder;
  /** How many definitions the value needs. */
  readonly definitions: number;
  /** The same event for peers with an older build, if there are any. */
  readonly basic: OutEvent | undefined;
  /** Groups that the receiving node was chosen for. */
  readonly won: readonly string[] | undefined;
  readonly confirm: ConfirmListener | undefined;
  readonly later: Outgoing['later'];
}

/** Begins the record that has the chosen groups before the body of the event. The body MUST follow. */
export function writeWonHead(frame: ByteWriter, event: OutEvent, won: readonly string[]): void {
  bodyWriter.reset();
  bodyWriter.varint(won.length);
  for (const group of won) bodyWriter.text(group);
  frame.u8(recordKind.won);
  frame.varint(bodyWriter.length + event.end - event.bodyStart + (event.rest?.length ?? 0));
  frame.bytes(bodyWriter.view());
}

/** Shared by all calls. */
const bodyWriter = new ByteWriter(256);
