import { textToBytes } from '../../base/text.ts';
import type { WriteTimeSlice } from '../../io/transport/write-time-slice.ts';
import { toEventMessage } from './short-event-cache.ts';

/** The JSON of a message. A long message is already encoded as UTF-8. */
export type SocketMessage = string | Uint8Array;

/** The socket to which an outbox writes. */
export interface OutboxSocket {
  /** Writes one message. `SocketOutbox.onWritten` MUST be called once for each write. */
  write(text: SocketMessage): void;
  /** Checks whether the socket has buffered data that the operating system has not accepted yet. */
  isBehind(): boolean;
  /**
   * Queue length, in characters, above which messages are written immediately instead of in a later turn of the event
   * loop. The connection treats a client with a long queue as slow and drops its events, which must not happen only
   * because this node has postponed the writes.
   */
  waitingMax(): number;
}

/** An entry of the queue. */
interface QueueEntry {
  text: SocketMessage;
  /**
   * - `due`: the message is still being serialized. Until it is done, `text` is the fallback that was given to
   *   `sendLater`.
   * - `ready`: the entry can be written.
   * - `lines`: like `ready`, but `text` packs several short messages as UTF-8. Each is followed by a line feed, which
   *   its JSON never contains.
   */
  state: 'due' | 'ready' | 'lines';
  /** Set if the entry stands for one event to several subscriptions. `text` is then empty. */
  readonly fanOut?: FanOut;
}

/** One event for several subscriptions. Its messages are only built when they are written. */
interface FanOut {
  /** The JSON that follows the `id` field, which is the same in all of the messages. */
  readonly jsonAfterId: string;
  /** The ids of the subscriptions. */
  readonly ids: number[];
  /** Approximate length of one message, in characters. */
  readonly length: number;
}

const shortMessageLengthMax = 1024;
/** Maximum number of short messages that are packed into one entry, and of ids in one fan-out. */
const messagesPerEntry = 32;
/**
 * The initial and the largest value of `#bufferedShortMax`. Short messages are not all handed to a socket that is
 * behind, because each costs some heap objects and a callback in the socket's buffer, while they are cheap in this
 * queue.
 */
const [bufferedShortLimitMin, bufferedShortLimitMax] = [16, 4096];
const lineFeed = 10;

/**
 * The ordered send queue of one WebSocket, used by `SocketConnection`. A message waits here while an earlier one is
 * still being serialized, while the client is slow, or while the write time slice is used up. That slice limits the
 * time that all sockets together spend writing in one turn of the event loop.
 *
 * The queue is `#entries` followed by `#unpackedMessages`, and is always written in that order. An entry in the state
 * `due` blocks all later ones. To save heap, short messages are packed into byte arrays, and an event that goes to many
 * subscriptions is queued as a list of ids. `#waitingLength` is the total length of the queue, and is 0 exactly if the
 * queue is empty.
 */
export class SocketOutbox {
  readonly #timeSlice: WriteTimeSlice;
  readonly #socket: OutboxSocket;
  readonly #entries = new Set<QueueEntry>();
  /** Short messages that are not packed yet. They come after all of `#entries`. */
  #unpackedMessages: string[] = [];
  /**
   * The fan-out at the tail of the queue, to which further ids can be added. Undefined if the tail is anything else.
   */
  #openFanOut: FanOut | undefined;
  /** The `jsonAfterId` of the last `sendEvent` call, which identifies its event. */
  #lastJsonAfterId = '';
  /** How often `#lastJsonAfterId` has been repeated in a row. */
  #repeats = 0;
  #waitingLength = 0;
  /** Number of short messages written since the socket's buffer was last empty. */
  #bufferedShortCount = 0;
  /**
   * Writing pauses when `#bufferedShortCount` reaches this limit. The limit doubles whenever it was reached and the
   * socket's buffer has then become empty. A fixed small limit would throttle fast TLS clients, because a TLS socket
   * reports buffered data until the end of each turn of the event loop, however fast its client reads.
   */
  #bufferedShortMax = bufferedShortLimitMin;
  /** Number of writes whose `onWritten` is outstanding. */
  #pendingWrites = 0;
  /** The callback of `finish`, until the queue is empty. */
  #onDrained: (() => void) | undefined;
  /** True while `#writeStep` is registered with the time slice. */
  #isTurnScheduled = false;
  /**
   * Number of entries that the current turn may still write. Later messages wait for the next turn, so that other
   * clients are served.
   */
  #entriesLeftInTurn = 0;

  constructor(timeSlice: WriteTimeSlice, socket: OutboxSocket) {
    this.#timeSlice = timeSlice;
    this.#socket = socket;
  }

  /** Total length of the queued messages, in characters or bytes. */
  get waitingLength(): number {
    return this.#waitingLength;
  }

  send(text: SocketMessage): void {
    this.#timeSlice.countMessage(text.length);
    if (typeof text === 'string' && text.length <= shortMessageLengthMax) this.#addShortMessage(text);
    else this.#add({ text, state: 'ready' });
    this.#scheduleWrites();
  }

  /**
   * Sends an event to the subscription `id`. The messages of one event differ only in their `id` field, and
   * `jsonAfterId` is the JSON that follows that field.
   *
   * The first `messagesPerEntry` subscriptions of this socket that receive a short event each get a normal message. For
   * further ones, only the id is added to a `FanOut`, which keeps the work per subscription small. Returns false if the
   * call only added an id to an existing entry.
   */
  sendEvent(id: number, jsonAfterId: string): boolean {
    this.#repeats = jsonAfterId === this.#lastJsonAfterId ? this.#repeats + 1 : 0;
    this.#lastJsonAfterId = jsonAfterId;
    if (this.#repeats < messagesPerEntry || jsonAfterId.length > shortMessageLengthMax) {
      this.send(toEventMessage(id, jsonAfterId));
      return true;
    }
    const open = this.#openFanOut;
    const hasCapacity = open?.jsonAfterId === jsonAfterId && open.ids.length < messagesPerEntry;
    const fanOut = hasCapacity ? open : this.#addFanOut(id, jsonAfterId);
    fanOut.ids.push(id);
    this.#waitingLength += fanOut.length;
    this.#timeSlice.countMessage(fanOut.length);
    if (!hasCapacity) this.#scheduleWrites();
    return !hasCapacity;
  }

  /**
   * Reserves a position in the queue for a message that is not available yet. `fallback` is sent instead if the promise
   * rejects, or if `finish` is called first.
   */
  sendLater(text: Promise<SocketMessage>, fallback: string): void {
    const entry: QueueEntry = { text: fallback, state: 'due' };
    const fill = (message: SocketMessage): void => {
      if (entry.state !== 'due' || !this.#entries.has(entry)) return;
      this.#waitingLength += message.length - fallback.length;
      [entry.text, entry.state] = [message, 'ready'];
      this.#scheduleWrites();
    };
    this.#add(entry);
    text.then(fill, () => fill(fallback));
  }

  onWritten(): void {
    this.#pendingWrites -= 1;
    this.#scheduleWrites();
  }

  /** Schedules the writing of the queue, and immediately writes any excess over `waitingMax`. */
  readonly #scheduleWrites = (): void => {
    if (!this.#isTurnScheduled && this.#canWrite()) {
      this.#isTurnScheduled = true;
      this.#timeSlice.write(this.#writeStep);
    }
    while (this.#waitingLength > this.#socket.waitingMax() && this.#canWrite()) this.#writeNext();
  };

  /**
   * Replaces pending messages with their fallbacks, and calls `onDrained` once all messages have been passed to the
   * socket.
   */
  finish(onDrained: () => void): void {
    if (this.#waitingLength === 0) {
      onDrained();
      return;
    }
    this.#onDrained = onDrained;
    for (const entry of this.#entries) if (entry.state === 'due') entry.state = 'ready';
    this.#scheduleWrites();
  }

  /** Drops all queued messages. */
  clear(): void {
    this.#entries.clear();
    this.#openFanOut = undefined;
    this.#unpackedMessages = [];
    this.#waitingLength = 0;
  }

  /** Writes one entry when the time slice calls it. Returns true if it should be called again for the next entry. */
  readonly #writeStep = (): boolean => {
    // A new turn may write the entries that are queued now, plus one step for `#unpackedMessages`.
    if (this.#entriesLeftInTurn === 0) this.#entriesLeftInTurn = this.#entries.size + 1;
    if (this.#canWrite()) this.#writeNext();
    this.#entriesLeftInTurn = this.#canWrite() ? this.#entriesLeftInTurn - 1 : 0;
    if (this.#entriesLeftInTurn > 0) return true;
    this.#isTurnScheduled = false;
    if (this.#canWrite()) this.#timeSlice.writeLater(this.#scheduleWrites);
    return false;
  };

  #canWrite(): boolean {
    if (this.#waitingLength === 0) return false;
    // Pause at the limit of buffered short messages, but only if a pending write will call `onWritten` and resume the
    // queue.
    if (this.#bufferedShortCount >= this.#bufferedShortMax && this.#pendingWrites > 0 && this.#socket.isBehind()) {
      return false;
    }
    const [first] = this.#entries;
    return first?.state !== 'due';
  }

  #addShortMessage(text: string): void {
    this.#openFanOut = undefined;
    this.#unpackedMessages.push(text);
    this.#waitingLength += text.length;
    if (this.#unpackedMessages.length >= messagesPerEntry) this.#packShortMessages();
  }

  /** Packs `#unpackedMessages` into one entry of bytes, which are stored outside the heap. */
  #packShortMessages(): void {
    if (this.#unpackedMessages.length === 0) return;
    const text = textToBytes(`${this.#unpackedMessages.join('\n')}\n`);
    for (const { length } of this.#unpackedMessages) this.#waitingLength -= length;
    this.#unpackedMessages = [];
    this.#add({ text, state: 'lines' });
  }

  #addFanOut(id: number, jsonAfterId: string): FanOut {
    const fanOut = { jsonAfterId, ids: [], length: toEventMessage(id, jsonAfterId).length };
    this.#add({ text: '', state: 'ready', fanOut: fanOut });
    return fanOut;
  }

  #add(entry: QueueEntry): void {
    this.#packShortMessages();
    this.#openFanOut = entry.fanOut;
    this.#entries.add(entry);
    this.#waitingLength += entry.text.length;
  }

  #writeNext(): void {
    this.#writeFirst();
    if (this.#waitingLength > 0) return;
    const onDrained = this.#onDrained;
    this.#onDrained = undefined;
    onDrained?.();
  }

  #writeFirst(): void {
    const [entry] = this.#entries;
    if (entry === undefined) {
      const lines = this.#unpackedMessages;
      this.#unpackedMessages = [];
      this.#waitingLength = 0;
      for (const line of lines) this.#write(line);
      return;
    }
    const { text, state, fanOut: copies } = entry;
    this.#entries.delete(entry);
    if (copies !== undefined) {
      this.#writeFanOut(copies);
      return;
    }
    this.#waitingLength -= text.length;
    if (state !== 'lines' || typeof text === 'string') {
      this.#write(text);
      return;
    }
    for (let from = 0, end = 0; from < text.length; from = end + 1) {
      end = text.indexOf(lineFeed, from);
      this.#write(text.subarray(from, end));
    }
  }

  #writeFanOut(fanOut: FanOut): void {
    if (fanOut === this.#openFanOut) this.#openFanOut = undefined;
    this.#waitingLength -= fanOut.ids.length * fanOut.length;
    for (const id of fanOut.ids) this.#write(toEventMessage(id, fanOut.jsonAfterId));
  }

  #write(text: SocketMessage): void {
    if (!this.#socket.isBehind()) {
      if (this.#bufferedShortCount >= this.#bufferedShortMax) {
        this.#bufferedShortMax = Math.min(2 * this.#bufferedShortMax, bufferedShortLimitMax);
      }
      this.#bufferedShortCount = 0;
    }
    if (text.length <= shortMessageLengthMax) this.#bufferedShortCount += 1;
    this.#pendingWrites += 1;
    this.#socket.write(text);
  }
}
