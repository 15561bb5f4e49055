import type { Clock } from '../../base/clock.ts';
import { BoundedQueue } from '../../base/collections/bounded-queue.ts';
import { errorText, readField } from '../../base/errors.ts';
import { Alarm } from '../../base/time/alarm.ts';

export interface LossyOutputDeps {
  readonly clock: Clock;
  /** Writes without blocking, and returns how many bytes the system took. Throws `EAGAIN` if the reader is behind. */
  readonly write: (bytes: Uint8Array) => number;
  readonly onDropped: (lines: number) => void;
  /** Called when the output has caught up after a loss, with the number of dropped lines and the last cause. */
  readonly onResumed: (lines: number, reason: string) => void;
}

/** Maximum size of the lines that wait for a slow reader of one output. Further lines are dropped. */
export const outputBytesMax = 1_048_576;
/** Delay before the next attempt to write. Node.js reports a writable descriptor only to its own streams. */
export const outputRetryMs = 10;

/**
 * A log output that never blocks and never throws. Lines wait in a bounded queue for a slow reader, and are dropped if
 * a write fails, as on a full disk. A line of which a part was written is never dropped, but finished before the next
 * one, so that no two lines are joined.
 */
export class LossyOutput {
  readonly #deps: LossyOutputDeps;
  readonly #retry: Alarm;
  readonly #queue = new BoundedQueue<Uint8Array>(outputBytesMax);
  #queuedBytes = 0;
  /** The unwritten rest of a line that was begun. It precedes the queue. */
  #rest: Uint8Array | undefined;
  /** The lines that were dropped since the last call of `onResumed`. */
  #loss: { readonly lines: number; readonly reason: string } | undefined;

  constructor(deps: LossyOutputDeps) {
    this.#deps = deps;
    this.#retry = new Alarm(deps.clock, () => void this.flush());
  }

  write(bytes: Uint8Array): void {
    if (bytes.length === 0) return;
    // A burst can fill the queue before the timer has had a chance to fire.
    if (this.#queuedBytes >= outputBytesMax) this.flush();
    if (this.#queuedBytes >= outputBytesMax) {
      this.#drop(bytes, 'its reader is too slow');
      return;
    }
    this.#queue.push(bytes);
    this.#queuedBytes += bytes.length;
    this.flush();
  }

  /** Writes as much as the system takes. The result is `waiting` if lines remain for a reader that is behind. */
  flush(): 'done' | 'waiting' | 'failed' {
    let result: 'done' | 'waiting' | 'failed';
    try {
      result = this.#writeAll() ? 'done' : 'waiting';
    } catch (error) {
      result = readField(error, 'code') === 'EAGAIN' ? 'waiting' : 'failed';
      if (result === 'failed') for (const bytes of this.#takeQueue()) this.#drop(bytes, errorText(error));
    }
    if (this.#rest !== undefined || this.#queue.size > 0) this.#retry.set(this.#deps.clock.now() + outputRetryMs);
    return result;
  }

  /** Returns false if the system has stopped taking bytes. */
  #writeAll(): boolean {
    let hasWritten = false;
    for (let next = this.#rest ?? this.#queue.peek(); next !== undefined; next = this.#rest ?? this.#queue.peek()) {
      const count = this.#deps.write(next);
      if (count === 0) return false;
      hasWritten = true;
      if (this.#rest === undefined) this.#queuedBytes -= this.#queue.shift()?.length ?? 0;
      this.#rest = count < next.length ? next.subarray(count) : undefined;
    }
    const loss = this.#loss;
    if (!hasWritten || loss === undefined) return true;
    // The callback may write to this output.
    this.#loss = undefined;
    this.#deps.onResumed(loss.lines, loss.reason);
    return true;
  }

  *#takeQueue(): Generator<Uint8Array> {
    this.#queuedBytes = 0;
    for (let bytes = this.#queue.shift(); bytes !== undefined; bytes = this.#queue.shift()) yield bytes;
  }

  #drop(bytes: Uint8Array, reason: string): void {
    const lines = bytes.reduce((count, byte) => count + Number(byte === lineFeed), 0);
    this.#loss = { lines: (this.#loss?.lines ?? 0) + lines, reason };
    this.#deps.onDropped(lines);
  }
}

const lineFeed = 0x0a;
