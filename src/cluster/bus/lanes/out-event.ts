import { ByteWriter } from '../../../core/bytes.js';
import { recordKind, writeRecord } from '../machine/bus-frame.js';
import type { LaneEncoder } from '../../../io/codec/api.js';
import type { ConfirmListener, Outgoing } from '../outlet.js';

/** One event for one lane. All lanes share the bytes of its record, from `start` to `end`. */
export interface OutEvent {
  readonly bytes: Uint8Array;
  readonly start: number;
  /** Where the body begins, behind kind and length. */
  readonly bodyStart: number;
  readonly end: number;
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

/** Writes the record with the chosen groups before its body. */
export function writeWon(frame: ByteWriter, event: OutEvent, won: readonly string[]): void {
  bodyWriter.reset();
  bodyWriter.varint(won.length);
  for (const group of won) bodyWriter.text(group);
  bodyWriter.range(event.bytes, event.bodyStart, event.end);
  writeRecord(frame, recordKind.won, bodyWriter.view());
}

/** Shared by all calls. */
const bodyWriter = new ByteWriter(256);
