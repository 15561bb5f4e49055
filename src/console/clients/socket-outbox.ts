import { textToBytes } from '../../base/text.js';
import type { WriteTimeSlice } from '../../io/transport/write-time-slice.js';
import { toEventText } from './short-event.js';

/** The JSON of a message. A long message is already encoded as UTF-8. */
export type SocketText = string | Uint8Array;

/** The socket to which an outbox writes. */
export interface OutboxSocket {
  /** Writes one message. `SocketOutbox.onWritten` MUST be called once for each write. */
  write(text: SocketText): void;
  /** Checks whether the socket has buffered data that the operating system has not accepted yet. */
  isBehind(): boolean;
  /**
   * Queue length, in characters, above which messages are written immediately instead of in a later turn. Otherwise the
   * client would count as slow.
   */
  waitingMax(): number;
}

/** An entry of the queue. */
interface Place {
  text: SocketText;
  /**
   * `due`: the message is not available yet, and `text` is its fallback. `ready`: the entry can be written. `lines`:
   * `text` packs several short messages as UTF-8, each followed by a line feed, which their JSON never contains.
   */
  state: 'due' | 'ready' | 'lines';
  readonly copies?: Copies;
}

/** One event for several subscriptions. Its messages are only built when they are written. */
interface Copies {
  readonly afterId: string;
  readonly ids: number[];
  /** Approximate length of one message, in characters. */
  readonly length: number;
}

const shortLength = 1024;
const linesPerPlace = 32;
/**
 * Bounds of the number of short messages that are written to a socket while it is behind. Each costs some heap objects
 * and a callback there.
 */
const [windowMin, windowMax] = [16, 4096];
const lineFeed = 10;

/**
 * The ordered send queue of one WebSocket, used by `SocketConnection`. A message waits here while an earlier one is
 * still being serialized, until the write time slice has room, or while the client is slow.
 *
 * The queue is `#places` followed by `#lines`, and is always written in that order. An entry in the state `due` blocks
 * all later ones. To save heap, short messages are packed into byte arrays, and an event that goes to many
 * subscriptions is queued as a list of ids. `#waitingLength` is the total length of the queue, and is 0 exactly if the
 * queue is empty.
 */
export class SocketOutbox {
  readonly #timeSlice: WriteTimeSlice;
  readonly #socket: OutboxSocket;
  readonly #places = new Set<Place>();
  /** Short messages that are not packed yet. They come after all of `#places`. */
  #lines: string[] = [];
  /**
   * The fan-out at the tail of the queue, to which further ids can be added. Undefined if the tail is anything else.
   */
  #copies: Copies | undefined;
  /** The event of the last `sendEvent` call. */
  #afterId = '';
  /** How often `#afterId` has been repeated in a row. */
  #repeats = 0;
  #waitingLength = 0;
  /** Number of short messages written since the socket's buffer was last empty. */
  #unwritten = 0;
  /**
   * Limit of `#unwritten`. It doubles whenever the client drains a full window. It must be able to grow, because a TLS
   * socket is behind until the end of each turn.
   */
  #window = windowMin;
  /** Number of writes whose `onWritten` is outstanding. */
  #openWrites = 0;
  /** The callback of `finish`, until the queue is empty. */
  #afterLast: (() => void) | undefined;
  /** True while `#takeTurn` is registered with the time slice. */
  #hasTurnPlanned = false;
  /**
   * Number of entries that the current turn may still write. Later messages wait for the next turn, so that other
   * clients are served.
   */
  #stepsLeft = 0;

  constructor(timeSlice: WriteTimeSlice, socket: OutboxSocket) {
    this.#timeSlice = timeSlice;
    this.#socket = socket;
  }

  /** Total length of the queued messages, in characters or bytes. */
  get waitingLength(): number {
    return this.#waitingLength;
  }

  send(text: SocketText): void {
    this.#timeSlice.count(text.length);
    if (typeof text === 'string' && text.length <= shortLength) this.#addLine(text);
    else this.#add({ text, state: 'ready' });
    this.#proceed();
  }

  /**
   * Sends `toEventText(id, afterId)`. If one event goes to very many subscriptions of this socket, only their ids are
   * queued, which keeps the work per subscription small. Returns false if it only added an id to an existing entry.
   */
  sendEvent(id: number, afterId: string): boolean {
    this.#repeats = afterId === this.#afterId ? this.#repeats + 1 : 0;
    this.#afterId = afterId;
    if (this.#repeats < linesPerPlace || afterId.length > shortLength) {
      this.send(toEventText(id, afterId));
      return true;
    }
    const open = this.#copies;
    const hasCapacity = open?.afterId === afterId && open.ids.length < linesPerPlace;
    const copies = hasCapacity ? open : this.#openCopies(id, afterId);
    copies.ids.push(id);
    this.#waitingLength += copies.length;
    this.#timeSlice.count(copies.length);
    if (!hasCapacity) this.#proceed();
    return !hasCapacity;
  }

  /**
   * Reserves a position in the queue for a message that is not available yet. `standIn` is sent instead if the promise
   * rejects, or if `finish` is called first.
   */
  sendLater(text: Promise<SocketText>, standIn: string): void {
    const place: Place = { text: standIn, state: 'due' };
    const fill = (given: SocketText): void => {
      if (place.state !== 'due' || !this.#places.has(place)) return;
      this.#waitingLength += given.length - standIn.length;
      [place.text, place.state] = [given, 'ready'];
      this.#proceed();
    };
    this.#add(place);
    text.then(fill, () => fill(standIn));
  }

  onWritten(): void {
    this.#openWrites -= 1;
    this.#proceed();
  }

  /** Schedules the writing of the queue, and immediately writes any excess over `waitingMax`. */
  readonly #proceed = (): void => {
    if (!this.#hasTurnPlanned && this.#canWrite()) {
      this.#hasTurnPlanned = true;
      this.#timeSlice.write(this.#takeTurn);
    }
    while (this.#waitingLength > this.#socket.waitingMax() && this.#canWrite()) this.#writeNext();
  };

  /**
   * Replaces pending messages with their fallbacks, and calls `afterLast` once all messages have been passed to the
   * socket.
   */
  finish(afterLast: () => void): void {
    if (this.#waitingLength === 0) return afterLast();
    this.#afterLast = afterLast;
    for (const place of this.#places) if (place.state === 'due') place.state = 'ready';
    this.#proceed();
  }

  /** Drops all queued messages. */
  clear(): void {
    this.#places.clear();
    this.#copies = undefined;
    this.#lines = [];
    this.#waitingLength = 0;
  }

  readonly #takeTurn = (): boolean => {
    if (this.#stepsLeft === 0) this.#stepsLeft = this.#places.size + 1;
    if (this.#canWrite()) this.#writeNext();
    this.#stepsLeft = this.#canWrite() ? this.#stepsLeft - 1 : 0;
    if (this.#stepsLeft > 0) return true;
    this.#hasTurnPlanned = false;
    if (this.#canWrite()) this.#timeSlice.writeLater(this.#proceed);
    return false;
  };

  #canWrite(): boolean {
    if (this.#waitingLength === 0) return false;
    if (this.#unwritten >= this.#window && this.#openWrites > 0 && this.#socket.isBehind()) return false;
    const [first] = this.#places;
    return first?.state !== 'due';
  }

  #addLine(text: string): void {
    this.#copies = undefined;
    this.#lines.push(text);
    this.#waitingLength += text.length;
    if (this.#lines.length >= linesPerPlace) this.#packLines();
  }

  /** Packs `#lines` into one entry of bytes, which are stored outside the heap. */
  #packLines(): void {
    if (this.#lines.length === 0) return;
    const text = textToBytes(`${this.#lines.join('\n')}\n`);
    for (const { length } of this.#lines) this.#waitingLength -= length;
    this.#lines = [];
    this.#add({ text, state: 'lines' });
  }

  #openCopies(id: number, afterId: string): Copies {
    const copies = { afterId, ids: [], length: toEventText(id, afterId).length };
    this.#add({ text: '', state: 'ready', copies });
    return copies;
  }

  #add(place: Place): void {
    this.#packLines();
    this.#copies = place.copies;
    this.#places.add(place);
    this.#waitingLength += place.text.length;
  }

  #writeNext(): void {
    this.#writeFirst();
    if (this.#waitingLength > 0) return;
    const afterLast = this.#afterLast;
    this.#afterLast = undefined;
    afterLast?.();
  }

  #writeFirst(): void {
    const [place] = this.#places;
    if (place === undefined) {
      const lines = this.#lines;
      this.#lines = [];
      this.#waitingLength = 0;
      for (const line of lines) this.#write(line);
      return;
    }
    const { text, state, copies } = place;
    this.#places.delete(place);
    if (copies !== undefined) return this.#writeCopies(copies);
    this.#waitingLength -= text.length;
    if (state !== 'lines' || typeof text === 'string') return this.#write(text);
    for (let from = 0, end = 0; from < text.length; from = end + 1) {
      end = text.indexOf(lineFeed, from);
      this.#write(text.subarray(from, end));
    }
  }

  #writeCopies(copies: Copies): void {
    if (copies === this.#copies) this.#copies = undefined;
    this.#waitingLength -= copies.ids.length * copies.length;
    for (const id of copies.ids) this.#write(toEventText(id, copies.afterId));
  }

  #write(text: SocketText): void {
    if (!this.#socket.isBehind()) {
      if (this.#unwritten >= this.#window) this.#window = Math.min(2 * this.#window, windowMax);
      this.#unwritten = 0;
    }
    if (text.length <= shortLength) this.#unwritten += 1;
    this.#openWrites += 1;
    this.#socket.write(text);
  }
}
