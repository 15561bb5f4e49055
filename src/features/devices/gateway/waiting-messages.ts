/**
 * Keeps the messages of one gateway client in order while one of them waits, for example for a login or a directory
 * lookup. The client's inbox chains each later message to `tail`. This class counts the chained work, so that the inbox
 * can refuse messages when too many are waiting.
 */
export class WaitingMessages {
  /** Settles when the last queued work has finished. `undefined` if nothing is pending. */
  tail: Promise<unknown> | undefined;
  #count = 0;
  #bytes = 0;
  #bytesSincePause = 0;

  /** True once the queue is long. Further messages are then limited by their size. */
  get isCrowded(): boolean {
    return this.#count >= waitingMax;
  }

  /** True if no further message may be queued. */
  get isFull(): boolean {
    return this.isCrowded && this.#bytes >= waitingBytesMax;
  }

  /**
   * Counts the bytes of a message, and returns true when it is time to yield. Otherwise all queued messages would be
   * decoded in one callback.
   */
  needsPause(payloadBytes: number): boolean {
    this.#bytesSincePause += payloadBytes;
    const shouldPause = this.#bytesSincePause > bytesPerCallbackMax;
    if (shouldPause) this.#bytesSincePause = 0;
    return shouldPause;
  }

  /**
   * Tracks `work` until it settles, and makes it the new `tail`. `messageBytes` is the size of the message that is held
   * in memory meanwhile.
   */
  hold<T>(work: Promise<T>, messageBytes?: number): Promise<T> {
    const bytes = messageBytes === undefined ? 0 : messageBytes + waitingCostBytes;
    this.#count += 1;
    this.#bytes += bytes;
    const tail = work.finally(() => {
      this.#count -= 1;
      this.#bytes -= bytes;
      if (this.#count === 0) this.tail = undefined;
    });
    this.tail = tail;
    return tail;
  }
}

/**
 * Number of queued messages beyond which more are accepted only up to `waitingBytesMax`. A broker stops reading from a
 * client before it has this many messages pending, so its messages are never refused here.
 */
const waitingMax = 128;
const waitingBytesMax = 1_048_576;
/** Approximate memory of a queued message, excluding its topic and payload. */
const waitingCostBytes = 1024;
const bytesPerCallbackMax = 16_384;
