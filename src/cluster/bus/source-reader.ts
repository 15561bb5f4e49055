import type { Clock } from '../../base/clock.ts';
import { nextTurn } from '../../base/time/waiting.ts';

/** Receives the values that a `SourceReader` reads. */
export interface SourceSink {
  /** A promise to wait for before the next read, or `undefined` when the next value may be read now. */
  whenReady(): Promise<void> | undefined;
  /** Handles one value. If it throws, reading ends. */
  take(value: unknown): void;
  /** Called once, when the source has no more values or something failed. Not called after `close`. */
  onEnd(failure: Failure | undefined): void;
}

/** An iterable of either kind. */
export type IterableSource = AsyncIterable<unknown> | (Iterable<unknown> & object);
type SourceIterator = AsyncIterator<unknown> | Iterator<unknown>;

/** An error that user code threw; it may be any value. */
export interface Failure {
  readonly error: unknown;
}

/**
 * Reads an application's iterable one value at a time, with backpressure, for `publishFrom` and for responders
 * that send several responses. The reader owns the source: it listens for the errors of a Node.js stream even before
 * the first read, and closes the source however reading ends.
 */
export class SourceReader {
  readonly #clock: Clock;
  readonly #sink: SourceSink;
  readonly #source: IterableSource;
  #iterator: SourceIterator | undefined;
  /**
   * Set by `close`; resolves when the source has closed. A running generator closes only after it has produced its next
   * value.
   */
  closing: Promise<unknown> | undefined;
  #hasEnded = false;
  /** Number of values read since the reader last yielded to the event loop. */
  #valuesInTurn = 0;

  constructor(clock: Clock, source: IterableSource, sink: SourceSink) {
    this.#clock = clock;
    this.#source = source;
    this.#sink = sink;
    // A stream can fail before it is read, for example on a missing file, and an unhandled `error` event ends the
    // process.
    if (isStream(source)) source.on('error', (error) => this.#end({ error }));
  }

  /** Begins to read. The sink is never called inside this call. */
  start(): void {
    this.#read().catch((error: unknown) => this.#end({ error }));
  }

  /** Stops reading and closes the source. A second call does nothing. */
  close(): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    this.closing = closeSource(this.#source, this.#iterator);
  }

  async #read(): Promise<void> {
    await Promise.resolve();
    if (this.#isClosed()) return;
    this.#iterator = openIterator(this.#source);
    for (;;) {
      for (let wait = this.#sink.whenReady(); wait !== undefined; wait = this.#sink.whenReady()) {
        await wait;
        if (this.#isClosed()) return;
      }
      const next = await this.#iterator.next();
      if (this.#isClosed()) return;
      if (next.done === true) {
        this.#hasEnded = true;
        this.#sink.onEnd(undefined);
        return;
      }
      this.#sink.take(next.value);
      this.#valuesInTurn += 1;
      if (this.#valuesInTurn >= valuesPerTurn) await this.#yieldToEventLoop();
    }
  }

  /**
   * Yields to the event loop. A source that always has a value ready would otherwise starve timers, sockets and
   * signals.
   */
  #yieldToEventLoop(): Promise<void> {
    this.#valuesInTurn = 0;
    return nextTurn(this.#clock);
  }

  #end(failure: Failure): void {
    if (this.#hasEnded) return;
    this.close();
    this.#sink.onEnd(failure);
  }

  /** A method, because TypeScript assumes that a field does not change during an `await`. */
  #isClosed(): boolean {
    return this.#hasEnded;
  }
}

/** Closes a source that will not be read any further, whether or not reading has started. Its errors are ignored. */
export function closeSource(source: IterableSource, iterator?: SourceIterator): Promise<unknown> | undefined {
  try {
    if (isStream(source)) {
      source.on('error', ignore);
      source.destroy();
    } else {
      return Promise.resolve((iterator ?? openIterator(source)).return?.()).catch(ignore);
    }
  } catch {
    // Nobody is left to receive an error from closing.
  }
  return undefined;
}

function openIterator(source: IterableSource): SourceIterator {
  return Symbol.asyncIterator in source ? source[Symbol.asyncIterator]() : source[Symbol.iterator]();
}

/** Number of values that are read before yielding to the event loop. */
const valuesPerTurn = 256;

/** The part of a Node stream that closing needs. */
interface Stream {
  on(event: 'error', listener: (error: unknown) => void): unknown;
  destroy(): unknown;
}

function isStream(source: object): source is Stream {
  return (
    'on' in source && typeof source.on === 'function' && 'destroy' in source && typeof source.destroy === 'function'
  );
}

function ignore(): void {
  // Reading is over, so the error no longer matters.
}
