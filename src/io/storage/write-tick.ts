import { after, type CancelTimer, type Clock } from '../../base/clock.js';
import { WriteCoalescer, writeTickMs } from './machine/write-coalescer.js';

/** The timer of `WriteCoalescer`. It follows the wall clock, so all logs of a node write in one turn, and the file system can join their syncs. */
export class WriteTick {
  readonly #clock: Clock;
  readonly #write: () => void;
  readonly #coalescer = new WriteCoalescer();
  #cancel: CancelTimer | undefined;

  constructor(clock: Clock, write: () => void) {
    this.#clock = clock;
    this.#write = write;
  }

  /** Returns true if a record that comes now may wait: `write` follows within one tick. */
  takes(): boolean {
    if (!this.#coalescer.take(this.#clock.now())) return false;
    if (this.#cancel === undefined) this.#plan();
    return true;
  }

  /** See `WriteCoalescer.noteWait`. */
  noteWait(): void {
    this.#coalescer.noteWait();
  }

  stop(): void {
    this.#cancel?.();
  }

  #plan(): void {
    const clock = this.#clock;
    const dueMs = after(clock.now(), writeTickMs - (clock.wallMs() % writeTickMs));
    this.#cancel = clock.setTimer(dueMs, () => {
      this.#cancel = undefined;
      if (this.#coalescer.tick(dueMs)) this.#plan();
      this.#write();
    });
  }
}
