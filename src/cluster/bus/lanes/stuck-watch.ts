import type { StreamFault } from '../../link/api.ts';

/**
 * Detects a lane that makes no progress. A *lane* sends numbered events to a peer over an RSocket channel, and after a
 * failure resends the unacknowledged ones on a new channel. It is *stuck* if the peer aborted two channels in a row at
 * the same sequence number, with events in flight. The lane then discards those events, so that one event that the peer
 * never accepts cannot block the others forever.
 */
export class StuckWatch {
  /** Channels that the peer has aborted without progress in between. */
  #abortCount = 0;
  /** Sequence number at which the previous channel resumed. */
  #lastReceived = 0;

  /**
   * Records that a channel failed with unacknowledged events. Only errors from the peer and protocol violations count.
   */
  recordFailure(failure: StreamFault): void {
    if (failure.kind === 'remote' || failure.reason === 'protocol') this.#abortCount += 1;
  }

  /**
   * Records that the next channel resumes after `received`. Returns true, once, when the sent events should be
   * discarded.
   */
  isStuckAt(received: number): boolean {
    // The lane has made progress, so only the latest abort can have happened at this position.
    if (received !== this.#lastReceived) this.#abortCount = Math.min(this.#abortCount, 1);
    this.#lastReceived = received;
    if (this.#abortCount < abortsMax) return false;
    this.#abortCount = 0;
    return true;
  }
}

/** Aborted channels after which a lane counts as stuck. A single one may be a coincidence. */
const abortsMax = 2;
