import { Observable } from 'rxjs/internal/Observable';
import type { EventConversion, RefusedEvent } from '../../../cluster/bus/event-conversion.ts';
import { closeOnUnsubscribe } from '../../../base/closable-items.ts';
import { errorText } from '../../../base/errors.ts';
import type { StreamEvent, StreamGap, StreamReading } from '../api.ts';
import type { LogBatch } from '../../../io/storage/log.ts';
import { batchesToSlices, countBytes, toSmallerSlices } from './cut-batches.ts';
import type { ReadingCapacity } from './reading-capacity.ts';
import type { EventReader } from './event-reader.ts';
import type { ChunkSource } from '../stream-host.ts';

export interface ReadingParts {
  readonly open: () => ChunkSource;
  readonly newReader: () => EventReader;
  /** Validates and converts each event, if the program has passed a schema. */
  readonly convert?: EventConversion | undefined;
  /**
   * Reports missing records and, with `convert`, events that the schema rejects. It is declared as a method, whose
   * parameters TypeScript checks loosely, so that it accepts the handler of `ReadOptions`. That handler takes only
   * gaps, but with `convert` it comes from `defineEvent`, and takes both.
   */
  onGap(this: void, gap: StreamGap | RefusedEvent): void;
  readonly signal: AbortSignal | undefined;
  readonly capacity: ReadingCapacity | undefined;
}

/**
 * Implements `StreamReading`, the result of `stream.read()`. Each iteration or subscription opens its own source, which
 * fetches chunks of encoded records from the stream's leader.
 */
export class Reading implements StreamReading {
  readonly #parts: ReadingParts;

  constructor(parts: ReadingParts) {
    this.#parts = parts;
    closeOnUnsubscribe(this);
  }

  [Symbol.asyncIterator](): AsyncIterator<StreamEvent, undefined> {
    return new EventIterator(this.#parts);
  }

  toObservable(): Observable<StreamEvent> {
    return new Observable((subscriber) => {
      const events = new EventIterator(this.#parts);
      void events
        .forEach((event) => subscriber.next(event))
        .then(
          () => subscriber.complete(),
          (error: unknown) => subscriber.error(error),
        );
      return () => events.close();
    });
  }
}

/**
 * Iterates over the events of a source. It decodes each chunk in slices, which are small groups of records, and holds
 * the events of at most one slice, so that its heap usage is bounded.
 */
class EventIterator implements AsyncIterator<StreamEvent, undefined> {
  readonly #parts: ReadingParts;
  readonly #source: ChunkSource;
  readonly #reader: EventReader;
  readonly #stop = (): void => this.close();
  #events: StreamEvent[] = [];
  #slices: Iterator<readonly LogBatch[], undefined> | undefined;
  /** The stored size of `#events`. */
  #heldBytes = 0;
  #nextIndex = 0;
  #isClosed = false;

  constructor(parts: ReadingParts) {
    this.#parts = parts;
    this.#source = parts.open();
    this.#reader = parts.newReader();
    parts.signal?.addEventListener('abort', this.#stop, { once: true });
    if (parts.signal?.aborted === true) this.close();
  }

  next(): Promise<IteratorResult<StreamEvent, undefined>> {
    const event = this.#events[this.#nextIndex];
    if (event === undefined) return this.#nextChunk();
    this.#nextIndex += 1;
    return Promise.resolve({ done: false, value: event });
  }

  return(): Promise<IteratorResult<StreamEvent, undefined>> {
    this.close();
    return Promise.resolve({ done: true, value: undefined });
  }

  async forEach(handle: (event: StreamEvent) => void): Promise<void> {
    while (await this.#loadSlice()) {
      for (const event of this.#events) {
        if (this.#isClosed) return;
        handle(event);
      }
      this.#nextIndex = this.#events.length;
    }
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#setEvents([], 0);
    this.#slices = undefined;
    this.#parts.signal?.removeEventListener('abort', this.#stop);
    this.#source.close();
  }

  async #nextChunk(): Promise<IteratorResult<StreamEvent, undefined>> {
    try {
      return (await this.#loadSlice()) ? await this.next() : { done: true, value: undefined };
    } catch (error) {
      // A `for await` loop does not close an iterator that has thrown.
      this.close();
      throw error;
    }
  }

  /** Replaces `#events` with those of the next slice that has any. Returns false at the end. */
  async #loadSlice(): Promise<boolean> {
    for (;;) {
      this.#setEvents([], 0);
      const slice = this.#slices?.next().value;
      if (slice === undefined) {
        if (await this.#loadChunk()) continue;
        return false;
      }
      const bytes = countBytes(slice);
      const { capacity } = this.#parts;
      // The node's readers share a decoding budget, so this slice may have to wait for a later turn of the event loop.
      const wait = capacity?.waitForBudget(bytes);
      if (wait !== undefined) await wait;
      if (this.#isClosed) return false;
      const events: StreamEvent[] = [];
      const add = (event: StreamEvent): void => {
        if (this.#convert(event)) events.push(event);
      };
      for (const batch of slice) this.#reader.read(batch, add, this.#parts.onGap);
      this.#setEvents(events, bytes);
      if (events.length > 0) return true;
    }
  }

  /** Applies `convert`. Returns false, and reports a gap, if that rejects the event. */
  #convert(event: StreamEvent): boolean {
    const { convert, onGap } = this.#parts;
    if (convert === undefined) return true;
    try {
      Object.assign(event, convert(event));
      return true;
    } catch (error) {
      const { sequence } = event;
      onGap({ from: sequence, to: sequence + 1, reason: 'invalid', message: errorText(error) });
      return false;
    }
  }

  #setEvents(events: StreamEvent[], bytes: number): void {
    // `onGap` may have closed the reading, and then nothing would release the capacity.
    const heldBytes = this.#isClosed ? 0 : bytes;
    this.#parts.capacity?.updateHeldBytes(this.#heldBytes, heldBytes);
    this.#heldBytes = heldBytes;
    this.#events = events;
    this.#nextIndex = 0;
  }

  async #loadChunk(): Promise<boolean> {
    const chunk = this.#isClosed ? undefined : await this.#source.next();
    if (chunk === undefined || this.#isClosed) this.close();
    else {
      const [slices, { capacity }] = [batchesToSlices(chunk.batches), this.#parts];
      this.#slices = capacity === undefined ? slices : toSmallerSlices(slices, capacity);
    }
    return !this.#isClosed;
  }
}
