import { after, type CancelTimer, type Clock } from '../../core/clock.js';
import { WritePace, writeTickMs } from './machine/write-pace.js';

/** The timer of `WritePace`. It follows the wall clock, so all logs of a node write in one turn, and the file system can join their syncs. */
export class WriteTick {
  readonly #clock: Clock;
  readonly #write: () => void;
  readonly #pace = new WritePace();
  #cancel: CancelTimer | undefined;

  constructor(clock: Clock, write: () => void) {
    this.#clock = clock;
    this.#write = write;
  }

  /** Returns true if a record that comes now may wait: `write` follows within one tick. */
  takes(): boolean {
    if (!this.#pace.take(this.#clock.now())) return false;
    if (this.#cancel === undefined) this.#plan();
    return true;
  }

  /** See `WritePace.noteWait`. */
  noteWait(): void {
    this.#pace.noteWait();
  }

  stop(): void {
    this.#cancel?.();
  }

  #plan(): void {
    const clock = this.#clock;
    const dueMs = after(clock.now(), writeTickMs - (clock.wallMs() % writeTickMs));
    this.#cancel = clock.setTimer(dueMs, () => {
      this.#cancel = undefined;
      if (this.#pace.tick(dueMs)) this.#plan();
      this.#write();
    });
  }
}
