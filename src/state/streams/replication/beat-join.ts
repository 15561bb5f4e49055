import { after, type CancelTimer, type Clock } from '../../../base/clock.ts';
import { Pending } from '../../../base/pending.ts';

/**
 * Longest wait for the batches of other nodes. Each node sends a batch every 20 ms, so however the timers of two nodes
 * are offset, the batch of one arrives at most 10 ms after that of the other.
 */
export const waitMsMax = 10;
/** A batch is expected only from nodes that have sent one within this time. */
const senderActiveMs = 50;
/** A batch with this many records does not wait, because it is worth a sync of its own. */
const recordsMax = 128;

/**
 * Group commit on the leader of a stream. Under load, each node sends its device reports in one batch every 20 ms, an
 * interval called the _beat_. This class briefly delays a batch until those of the other nodes have arrived, so that
 * they share one write and one sync on each replica. They would otherwise arrive in different turns of the event loop.
 */
export class BeatJoin {
  readonly #clock: Clock;
  /** Arrival time of the last batch from each node. */
  readonly #lastBatchMsByNode = new Map<string, number>();
  #currentWait: { readonly sinceMs: number; readonly all: Pending; readonly cancel: CancelTimer } | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Registers a batch from `node`. Returns a promise to await before appending, or `undefined` if the batch is large or
   * no other one is expected.
   */
  join(node: string, recordCount: number): Promise<void> | undefined {
    const nowMs = this.#clock.now();
    this.#lastBatchMsByNode.set(node, nowMs);
    if (recordCount >= recordsMax || !this.#isAnotherBatchExpected(this.#currentWait?.sinceMs ?? nowMs)) {
      this.#release();
      return undefined;
    }
    this.#currentWait ??= {
      sinceMs: nowMs,
      all: new Pending(),
      cancel: this.#clock.setTimer(after(nowMs, waitMsMax), this.#release),
    };
    return this.#currentWait.all.promise;
  }

  /**
   * Whether some node is about to send a batch: it is still active, but its last batch came more than `waitMsMax`
   * before `sinceMs`, the start of the current wait.
   */
  #isAnotherBatchExpected(sinceMs: number): boolean {
    for (const [node, lastMs] of this.#lastBatchMsByNode) {
      if (sinceMs - lastMs >= senderActiveMs) this.#lastBatchMsByNode.delete(node);
      else if (sinceMs - lastMs > waitMsMax) return true;
    }
    return false;
  }

  readonly #release = (): void => {
    this.#currentWait?.cancel();
    this.#currentWait?.all.resolve();
    this.#currentWait = undefined;
  };
}
