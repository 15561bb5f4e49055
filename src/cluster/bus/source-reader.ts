import type { Clock } from '../../base/clock.js';
import { nextTurn } from '../../base/time/waiting.js';

/** What a `SourceReader` does with the values of its source. */
export interface SourceSink {
  /** A promise to wait for before the next read, or `undefined` when the next value may be read now. */
  whenReady(): Promise<void> | undefined;
  /** Takes one value. An error ends the reading. */
  take(value: unknown): void;
  /** Called once, when the source has no more values or something failed. Not called after `close`. */
  onEnd(failure: Failure | undefined): void;
}

/** An error that user code threw; it may be any value. */
export interface Failure {
  readonly error: unknown;
}

/**
 * Reads an async iterable that was handed over, one value at a time. From then on the source belongs to the reader: it hears
 * the errors of a stream even before the first read, and it closes the source whenever the reading ends.
 */
export class SourceReader {
  readonly #clock: Clock;
  readonly #sink: SourceSink;
  readonly #source: AsyncIterable<unknown>;
  #iterator: AsyncIterator<unknown> | undefined;
  /** After `close`: resolves when the source has closed. A generator first runs on to its next value. */
  closing: Promise<unknown> | undefined;
  #isOver = false;
  /** Values since the event loop last ran. */
  #values = 0;

  constructor(clock: Clock, source: AsyncIterable<unknown>, sink: SourceSink) {
    this.#clock = clock;
    this.#source = source;
    this.#sink = sink;
    // A stream reports that its file is missing before anybody reads, and an error without a listener ends the process.
    if (isStream(source)) source.on('error', (error) => this.#end({ error }));
  }

  /** Begins to read. The sink is never called inside this call. */
  start(): void {
    this.#read().catch((error: unknown) => this.#end({ error }));
  }

  /** Stops reading and closes the source. A second call does nothing. */
  close(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.closing = closeSource(this.#source, this.#iterator);
  }

  async #read(): Promise<void> {
    await Promise.resolve();
    if (this.#isClosed()) return;
    this.#iterator = this.#source[Symbol.asyncIterator]();
    for (;;) {
      for (let wait = this.#sink.whenReady(); wait !== undefined; wait = this.#sink.whenReady()) {
        await wait;
        if (this.#isClosed()) return;
      }
      const next = await this.#iterator.next();
      if (this.#isClosed()) return;
      if (next.done === true) {
        this.#isOver = true;
        this.#sink.onEnd(undefined);
        return;
      }
      this.#sink.take(next.value);
      this.#values += 1;
      if (this.#values >= valuesPerTurn) await this.#endTurn();
    }
  }

  /** A source that always has a value would otherwise keep timers, sockets and signals waiting for ever. */
  #endTurn(): Promise<void> {
    this.#values = 0;
    return nextTurn(this.#clock);
  }

  #end(failure: Failure): void {
    if (this.#isOver) return;
    this.close();
    this.#sink.onEnd(failure);
  }

  /** A method, because TypeScript assumes that a field does not change during an `await`. */
  #isClosed(): boolean {
    return this.#isOver;
  }
}

/** Closes a source that nobody will read any more, whether or not somebody began to. Its errors no longer matter. */
export function closeSource(
  source: AsyncIterable<unknown>,
  iterator?: AsyncIterator<unknown>,
): Promise<unknown> | undefined {
  try {
    if (isStream(source)) {
      source.on('error', ignore);
      source.destroy();
    } else {
      return Promise.resolve((iterator ?? source[Symbol.asyncIterator]()).return?.()).catch(ignore);
    }
  } catch {
    // A source that cannot be closed has nothing left to report to.
  }
  return undefined;
}

/** Values that may be read before the event loop gets its turn. */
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
  // The reading is over.
}
