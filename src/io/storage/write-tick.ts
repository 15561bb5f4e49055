import { after, type CancelTimer, type Clock } from '../../base/clock.ts';
import { WriteCoalescer, writeTickMs } from './machine/write-coalescer.ts';

/**
 * Defers the writes of a log's records that no caller waits for to the next tick of a periodic timer, so that many of
 * them share one write. `WriteCoalescer` decides whether records arrive frequently enough for that. Ticks are aligned
 * to the wall clock, so all logs of a node write in the same event loop turn, and the file system can merge their
 * syncs.
 */
export class WriteTick {
  readonly #clock: Clock;
  readonly #write: () => void;
  readonly #coalescer = new WriteCoalescer();
  #cancel: CancelTimer | undefined;

  constructor(clock: Clock, write: () => void) {
    this.#clock = clock;
    this.#write = write;
  }

  /** Returns true if the write of a new record may be deferred. `write` is then called within one tick. */
  tryDefer(): boolean {
    if (!this.#coalescer.shouldDefer(this.#clock.now())) return false;
    if (this.#cancel === undefined) this.#schedule();
    return true;
  }

  /** Called when a caller waits for the recent records after all, so that they do not count toward deferring. */
  noteWait(): void {
    this.#coalescer.noteWait();
  }

  stop(): void {
    this.#cancel?.();
  }

  #schedule(): void {
    const clock = this.#clock;
    const dueMs = after(clock.now(), writeTickMs - (clock.wallMs() % writeTickMs));
    this.#cancel = clock.setTimer(dueMs, () => {
      this.#cancel = undefined;
      if (this.#coalescer.tick(dueMs)) this.#schedule();
      this.#write();
    });
  }
}
