import { ByteWriter, emptyBytes, retainedBytesMax } from '../../../base/bytes.ts';
import { wireVersionMin } from '../../../base/limits.ts';
import { beginFrame, recordKind, writeNumberRecord, writeRecord } from '../machine/bus-frame.ts';
import type { SendWindow } from '../machine/send-window.ts';
import type { Stream } from '../../link/api.ts';
import { type OutEvent, writeWonHead } from './out-event.ts';

/**
 * Builds the frames of one outgoing *lane*, the RSocket channel on which this node sends events to a peer. A *frame* is
 * one item of the channel, and consists of *records*; bus-frame.ts has the format. The events come from the lane's send
 * window, already encoded.
 *
 * Events carry no sequence numbers: a `base` record gives the number of the next one. They refer to topics by id and to
 * *definitions* of the codec, such as object shapes, so this class also sends each of those once per connection, before
 * its first use.
 */
export class LaneFrames {
  readonly #window: SendWindow<OutEvent>;
  readonly #batchMax: number;
  readonly #onResent: (event: OutEvent) => void;
  #definitionsSent = 0;
  /** Bitmap of the topic ids sent on this connection, 16 per element. A `Set` would cost a lookup for each event. */
  #topicsSent: number[] = [];
  /** The wire version of the current link. */
  wireVersion: number = wireVersionMin;
  /** Last sequence number that the peer learned of on this connection, from an event or a `base` record. */
  lastAnnounced = 0;

  constructor(window: SendWindow<OutEvent>, batchMax: number, onResent: (event: OutEvent) => void) {
    this.#window = window;
    this.#batchMax = batchMax;
    this.#onResent = onResent;
  }

  /** Resets the sent definitions and topics for a new connection. */
  resetDictionary(): void {
    this.#definitionsSent = 0;
    this.#topicsSent = [];
  }

  /** Sends one frame of unsent events. Returns false if there is nothing to send. */
  writeEvents(stream: Stream): boolean {
    if (!this.#buildFrame()) return false;
    if (pendingRecords.length > retainedBytesMax && stream.nextJoined !== undefined) {
      // Send a large event by reference: copying it for each peer would block the event loop.
      stream.nextJoined(frameWriter.take(), pendingRecords.take());
      return true;
    }
    pendingRecords.write();
    // The window has dropped its newest events, which used up their numbers. Announce the next number now, or the
    // receiver would not notice the gap until another event arrives.
    if (this.#window.peek() === undefined && this.lastAnnounced < this.#window.last) {
      writeNumberRecord(frameWriter, recordKind.base, this.#window.last + 1);
      this.lastAnnounced = this.#window.last;
    }
    sendFrame(stream, frameWriter);
    return true;
  }

  /** Sends the `final` record with the last sequence number. */
  writeFinal(stream: Stream): void {
    beginFrame(frameWriter, this.wireVersion);
    writeNumberRecord(frameWriter, recordKind.final, this.#window.last);
    sendFrame(stream, frameWriter);
  }

  /**
   * Builds the next frame, leaving its last records in `pendingRecords` for the caller. Returns false if there is
   * nothing to send.
   */
  #buildFrame(): boolean {
    const window = this.#window;
    let event = window.peek();
    if (event === undefined && this.lastAnnounced >= window.last) return false;
    beginFrame(frameWriter, this.wireVersion);
    let bytes = 0;
    let events = 0;
    while (event !== undefined) {
      bytes += event.end - event.start;
      if (events > 0 && (bytes > frameBytesTarget || events + event.count > this.#batchMax)) break;
      this.#writeEvent(event, window.nextNumber, events === 0);
      events += event.count;
      window.advance();
      event = window.peek();
    }
    return true;
  }

  #writeEvent(event: OutEvent, number: number, isFirst: boolean): void {
    if (!this.#isTopicSent(event.topicId) || event.definitions > this.#definitionsSent) {
      this.#writeDictionaryEntries(event);
    }
    if (isFirst || number !== this.lastAnnounced + 1) {
      pendingRecords.write();
      writeNumberRecord(frameWriter, recordKind.base, number);
    }
    if (number <= this.#window.sent) this.#onResent(event);
    // An event for subscription groups names those for which this peer was chosen. They differ by peer, so such an
    // event gets its own header before the body, which all lanes share.
    if (event.won === undefined) {
      pendingRecords.add(event.bytes, event.start, event.end);
    } else {
      pendingRecords.write();
      writeWonHead(frameWriter, event, event.won);
      pendingRecords.add(event.bytes, event.bodyStart, event.end);
      // Flush now, so that no other record comes between the header and the body. A large event may stay in
      // `pendingRecords`, because it ends its frame.
      if (pendingRecords.length <= retainedBytesMax) pendingRecords.write();
    }
    this.lastAnnounced = number + event.count - 1;
  }

  /** The topic id 0 means that the event carries its topic as a string, and needs no topic record. */
  #isTopicSent(topicId: number): boolean {
    return topicId === 0 || ((this.#topicsSent[topicId >>> 4] ?? 0) & (1 << (topicId & 15))) !== 0;
  }

  /**
   * Writes the definitions and the topic that the event needs and this connection has not sent yet. They may overtake
   * earlier events that are still in `pendingRecords`, which is harmless.
   */
  #writeDictionaryEntries(event: OutEvent): void {
    while (this.#definitionsSent < event.definitions) {
      const definition = event.encoder.definition(this.#definitionsSent);
      bodyWriter.reset();
      bodyWriter.varint(this.#definitionsSent);
      bodyWriter.bytes(definition);
      writeRecord(frameWriter, recordKind.definition, bodyWriter.view());
      this.#definitionsSent += 1;
    }
    if (this.#isTopicSent(event.topicId)) return;
    const word = event.topicId >>> 4;
    while (this.#topicsSent.length <= word) this.#topicsSent.push(0);
    this.#topicsSent[word] = (this.#topicsSent[word] ?? 0) | (1 << (event.topicId & 15));
    bodyWriter.reset();
    bodyWriter.varint(event.topicId);
    bodyWriter.text(event.topic);
    writeRecord(frameWriter, recordKind.topic, bodyWriter.view());
  }
}

/**
 * Coalesces records that are adjacent in memory, as those of one turn are, so that they are written with a single copy.
 */
class AdjacentRecords {
  readonly #target: ByteWriter;
  #bytes: Uint8Array = emptyBytes;
  #start = 0;
  #end = 0;

  constructor(target: ByteWriter) {
    this.#target = target;
  }

  /** Adds a record. If it is not adjacent to the previous one, the collected records are written first. */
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

  /** Writes the collected records to the target, and forgets them. */
  write(): void {
    if (this.#end > this.#start) this.#target.range(this.#bytes, this.#start, this.#end);
    this.#clear();
  }

  /** Removes the collected records and returns a view of them, without writing or copying. */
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

/** Sends the writer's content as one stream item. The writer can be reused afterwards. */
function sendFrame(stream: Stream, writer: ByteWriter): void {
  // Hand over the buffer of a large frame. Otherwise the link would copy it, and the writer would retain the memory
  // forever.
  if (writer.length > retainedBytesMax) stream.next(emptyBytes, writer.release(writerBytes));
  // `nextLent` copies the bytes synchronously, so it can take a view of the writer's buffer.
  else if (stream.nextLent === undefined) stream.next(emptyBytes, writer.take());
  else stream.nextLent(writer.view());
}

/** Size at which a frame is closed. Larger items would be sent by reference and in fragments, with one write each. */
const frameBytesTarget = 16_000;

const writerBytes = 65_536;

/**
 * Scratch writers shared by all lanes. This is safe because each frame is built and then sent or copied synchronously.
 */
const frameWriter = new ByteWriter(writerBytes);
const pendingRecords = new AdjacentRecords(frameWriter);
const bodyWriter = new ByteWriter(256);
