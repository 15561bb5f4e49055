import { after, type CancelTimer, type Clock } from '../../../base/clock.js';
import { Pending } from '../../../base/pending.js';

/** Half a beat. So one of two nodes waits for the other, whatever their clocks say. */
export const joinMs = 10;
/** A node that has sent no batch for this time is not expected. */
const expectedMs = 50;
/** A batch of this size is worth a sync of its own. */
const recordsMax = 128;

/** Lets the batches that several nodes send on one beat share one write and one sync on each replica. They would arrive in different turns. */
export class BeatJoin {
  readonly #clock: Clock;
  /** When the last batch of each node came. */
  readonly #lastMs = new Map<string, number>();
  #waiting: { readonly sinceMs: number; readonly all: Pending; readonly cancel: CancelTimer } | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** A batch has come. Returns what it waits for, unless it is the last one of its beat. */
  join(node: string, recordCount: number): Promise<void> | undefined {
    const nowMs = this.#clock.now();
    this.#lastMs.set(node, nowMs);
    if (recordCount >= recordsMax || !this.#isAnyDue(this.#waiting?.sinceMs ?? nowMs)) {
      this.#release();
      return undefined;
    }
    this.#waiting ??= {
      sinceMs: nowMs,
      all: new Pending(),
      cancel: this.#clock.setTimer(after(nowMs, joinMs), this.#release),
    };
    return this.#waiting.all.promise;
  }

  #isAnyDue(sinceMs: number): boolean {
    for (const [node, lastMs] of this.#lastMs) {
      if (sinceMs - lastMs >= expectedMs) this.#lastMs.delete(node);
      else if (sinceMs - lastMs > joinMs) return true;
    }
    return false;
  }

  readonly #release = (): void => {
    this.#waiting?.cancel();
    this.#waiting?.all.resolve();
    this.#waiting = undefined;
  };
}
