import { textToBytes } from '../../base/text.js';
import type { WriteTimeSlice } from '../../io/transport/write-time-slice.js';
import { toEventText } from './short-event.js';

/** The JSON of a message. A long one is UTF-8 already. */
export type SocketText = string | Uint8Array;

/** The socket behind an outbox. */
export interface OutboxSocket {
  /** `SocketOutbox.onWritten` MUST follow for each. */
  write(text: SocketText): void;
  /** The system has not taken all that was written. */
  isBehind(): boolean;
  /** More characters than this do not wait for a later turn, because the client would then count as slow. */
  waitingMax(): number;
}

interface Place {
  text: SocketText;
  /** `lines`: short messages as UTF-8, each with a line feed behind it. JSON has none inside. */
  state: 'due' | 'ready' | 'lines';
  readonly copies?: Copies;
}

/** One event for several subscriptions. Its messages are made only when they are written. */
interface Copies {
  readonly afterId: string;
  readonly ids: number[];
  /** About the characters of one message. */
  readonly length: number;
}

const shortLength = 1024;
const linesPerPlace = 32;
/** Short messages that a socket gets while it is behind. Each takes some objects of the heap there, and a callback. */
const [windowMin, windowMax] = [16, 4096];
const lineFeed = 10;

/** Keeps the messages of one WebSocket in their order while they wait: for the text of an earlier one, for their turn, or for the client. */
export class SocketOutbox {
  readonly #timeSlice: WriteTimeSlice;
  readonly #socket: OutboxSocket;
  readonly #places = new Set<Place>();
  /** Short messages behind all places. */
  #lines: string[] = [];
  /** The last place, while it takes further ids. */
  #copies: Copies | undefined;
  /** The last event of `sendEvent`, and how often it came in a row. */
  #afterId = '';
  #repeats = 0;
  #waitingLength = 0;
  /** Short messages that were written since the socket last had nothing. */
  #unwritten = 0;
  /** Grows while the client takes all of it. A socket with TLS is behind until the end of each turn. */
  #window = windowMin;
  #openWrites = 0;
  #afterLast: (() => void) | undefined;
  #hasTurnPlanned = false;
  /** What a running turn still writes. Later messages wait for the next one, so that other clients are served. */
  #stepsLeft = 0;

  constructor(timeSlice: WriteTimeSlice, socket: OutboxSocket) {
    this.#timeSlice = timeSlice;
    this.#socket = socket;
  }

  /** The characters or bytes that wait here. */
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
   * Sends the result of `toEventText`. If one event has very many subscriptions here, only their ids wait, so the turn of the event does little for
   * each. Returns false if it has only added an id.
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

  /** Keeps a place for a message. `standIn` is sent there if the promise rejects, or if `finish` comes first. */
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

  /** Sends what can be sent, now or in a later turn. */
  readonly #proceed = (): void => {
    if (!this.#hasTurnPlanned && this.#canWrite()) {
      this.#hasTurnPlanned = true;
      this.#timeSlice.write(this.#takeTurn);
    }
    while (this.#waitingLength > this.#socket.waitingMax() && this.#canWrite()) this.#writeNext();
  };

  /** Waits for no further text, and calls `afterLast` when the socket has got all messages. */
  finish(afterLast: () => void): void {
    if (this.#waitingLength === 0) return afterLast();
    this.#afterLast = afterLast;
    for (const place of this.#places) if (place.state === 'due') place.state = 'ready';
    this.#proceed();
  }

  /** Drops all that waits. */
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

  /** As bytes they wait outside the heap. */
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
