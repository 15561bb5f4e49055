import { ByteWriter, emptyBytes, keptBytesMax } from '../../../base/bytes.js';
import { wireVersionMin } from '../../../base/limits.js';
import { beginFrame, recordKind, writeNumberRecord, writeRecord } from '../machine/bus-frame.js';
import type { SendWindow } from '../machine/send-window.js';
import type { Stream } from '../../link/api.js';
import { type OutEvent, writeWonHead } from './out-event.js';

/**
 * Writes the waiting events of a lane as frames. Remembers which topics and definitions the current connection has
 * carried.
 */
export class LaneFrames {
  readonly #window: SendWindow<OutEvent>;
  readonly #batchMax: number;
  readonly #onResent: (event: OutEvent) => void;
  #definitionsSent = 0;
  /** One bit for each number of a topic. A set would cost each event a search. */
  #topicsSent: number[] = [];
  /** The wire version of the current link. */
  wireVersion: number = wireVersionMin;
  /** The last number that this connection mentioned, in an event or a `base` record. */
  toldTo = 0;

  constructor(window: SendWindow<OutEvent>, batchMax: number, onResent: (event: OutEvent) => void) {
    this.#window = window;
    this.#batchMax = batchMax;
    this.#onResent = onResent;
  }

  /** A new connection has carried no definitions and no topics. */
  forget(): void {
    this.#definitionsSent = 0;
    this.#topicsSent = [];
  }

  /** Sends one frame with waiting events; false when there is nothing to send. */
  writeEvents(stream: Stream): boolean {
    if (!this.#fill()) return false;
    if (frameRun.length > keptBytesMax && stream.nextJoined !== undefined) {
      // A copy for each peer would hold the event loop.
      stream.nextJoined(frameWriter.take(), frameRun.take());
      return true;
    }
    frameRun.write();
    // The last events were dropped. Without another event the receiver would not notice.
    if (this.#window.peek() === undefined && this.toldTo < this.#window.last) {
      writeNumberRecord(frameWriter, recordKind.base, this.#window.last + 1);
      this.toldTo = this.#window.last;
    }
    sendFrame(stream, frameWriter);
    return true;
  }

  /** Sends the final number. */
  writeFinal(stream: Stream): void {
    beginFrame(frameWriter, this.wireVersion);
    writeNumberRecord(frameWriter, recordKind.final, this.#window.last);
    sendFrame(stream, frameWriter);
  }

  /** The last records stay in the run. */
  #fill(): boolean {
    const window = this.#window;
    let event = window.peek();
    if (event === undefined && this.toldTo >= window.last) return false;
    beginFrame(frameWriter, this.wireVersion);
    let bytes = 0;
    for (let events = 0; event !== undefined && events < this.#batchMax; events += 1) {
      bytes += event.end - event.start + (event.rest?.length ?? 0);
      if (events > 0 && bytes > frameBytesTarget) break;
      this.#writeEvent(event, window.nextNumber, events === 0);
      window.advance();
      event = window.peek();
    }
    return true;
  }

  #writeEvent(event: OutEvent, number: number, isFirst: boolean): void {
    if (!this.#isKnown(event.topicId) || event.definitions > this.#definitionsSent) this.#introduce(event);
    if (isFirst || number !== this.toldTo + 1) {
      frameRun.write();
      writeNumberRecord(frameWriter, recordKind.base, number);
    }
    if (number <= this.#window.sent) this.#onResent(event);
    if (event.won === undefined) {
      frameRun.add(event.bytes, event.start, event.end);
    } else {
      frameRun.write();
      writeWonHead(frameWriter, event, event.won);
      frameRun.add(event.bytes, event.bodyStart, event.end);
      // Nothing may come between the head and the body. A long event is the last one of its frame.
      if (frameRun.length <= keptBytesMax) frameRun.write();
    }
    if (event.rest !== undefined) frameRun.add(event.rest, 0, event.rest.length);
    this.toldTo = number;
  }

  #isKnown(topicId: number): boolean {
    return topicId === 0 || ((this.#topicsSent[topicId >>> 4] ?? 0) & (1 << (topicId & 15))) !== 0;
  }

  /**
   * Writes definitions and topics that the event needs and this connection has not carried. They may come before events
   * that still wait in the run; that is harmless.
   */
  #introduce(event: OutEvent): void {
    while (this.#definitionsSent < event.definitions) {
      const definition = event.encoder.definition(this.#definitionsSent);
      bodyWriter.reset();
      bodyWriter.varint(this.#definitionsSent);
      bodyWriter.bytes(definition);
      writeRecord(frameWriter, recordKind.definition, bodyWriter.view());
      this.#definitionsSent += 1;
    }
    if (this.#isKnown(event.topicId)) return;
    const word = event.topicId >>> 4;
    while (this.#topicsSent.length <= word) this.#topicsSent.push(0);
    this.#topicsSent[word] = (this.#topicsSent[word] ?? 0) | (1 << (event.topicId & 15));
    bodyWriter.reset();
    bodyWriter.varint(event.topicId);
    bodyWriter.text(event.topic);
    writeRecord(frameWriter, recordKind.topic, bodyWriter.view());
  }
}

/** Joins records that are neighbours in memory, as those of one turn are, so that one copy writes them all. */
class RecordRun {
  readonly #target: ByteWriter;
  #bytes: Uint8Array = emptyBytes;
  #start = 0;
  #end = 0;

  constructor(target: ByteWriter) {
    this.#target = target;
  }

  /** Adds a record. A record that is not a neighbour of the last one writes the collected ones first. */
  add(bytes: Uint8Array, start: number, end: number): void {
    if (start !== this.#end || bytes !== this.#bytes) {
      this.write();
      this.#bytes = bytes;
      this.#start = start;
    }
    this.#end = end;
  }

  get length(): number {
    return this.#end - this.#start;
  }

  /** Writes the collected records. */
  write(): void {
    if (this.#end > this.#start) this.#target.range(this.#bytes, this.#start, this.#end);
    this.#clear();
  }

  /** Returns the collected records without a copy, and does not write them. */
  take(): Uint8Array {
    const records = this.#bytes.subarray(this.#start, this.#end);
    this.#clear();
    return records;
  }

  #clear(): void {
    this.#bytes = emptyBytes;
    this.#start = 0;
    this.#end = 0;
  }
}

/** Sends the writer's content as one item. The writer can be used again afterwards. */
function sendFrame(stream: Stream, writer: ByteWriter): void {
  // The link would copy a long frame, and the writer would keep its memory for ever.
  if (writer.length > keptBytesMax) stream.next(emptyBytes, writer.release(writerBytes));
  else if (stream.nextLent === undefined) stream.next(emptyBytes, writer.take());
  else stream.nextLent(writer.view());
}

/** A frame is closed at this size. Longer items would be sent by reference and in fragments, with a write for each. */
const frameBytesTarget = 16_000;

const writerBytes = 65_536;

/** All lanes share these writers, because frames are built one at a time and sent or copied at once. */
const frameWriter = new ByteWriter(writerBytes);
const frameRun = new RecordRun(frameWriter);
const bodyWriter = new ByteWriter(256);
