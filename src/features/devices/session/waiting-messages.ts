/**
 * Keeps the messages of one gateway client in order while one of them waits, for example for a login or a directory
 * lookup. The queue is a promise chain: the caller chains the handling of each later message to `tail`, and passes the
 * resulting promise to `track`. This class counts those promises, so that the caller can refuse messages when too many
 * are waiting.
 */
export class WaitingMessages {
  /** Settles when the last queued work has finished. `undefined` if nothing is pending. */
  tail: Promise<unknown> | undefined;
  #count = 0;
  #bytes = 0;
  #bytesSincePause = 0;

  /** True once so many messages are queued that `waitingBytesMax` applies. A shorter queue has no size limit. */
  get isCrowded(): boolean {
    return this.#count >= crowdedCountMin;
  }

  /** True if no further message may be queued. */
  get isFull(): boolean {
    return this.isCrowded && this.#bytes >= waitingBytesMax;
  }

  /**
   * Adds a message to the bytes queued since the last pause. Returns true if the caller must yield to the event loop
   * before it decodes this message. Without such pauses the whole promise chain would run in one callback, and block
   * the node.
   */
  needsPause(payloadBytes: number): boolean {
    this.#bytesSincePause += payloadBytes;
    const shouldPause = this.#bytesSincePause > bytesPerCallbackMax;
    if (shouldPause) this.#bytesSincePause = 0;
    return shouldPause;
  }

  /**
   * Counts `work` as queued until it settles, and makes it the new `tail`. `messageBytes` is the size of the message
   * that stays in memory meanwhile. It is omitted for work that stores no copy of a message, such as a lookup.
   */
  track<T>(work: Promise<T>, messageBytes?: number): Promise<T> {
    const bytes = messageBytes === undefined ? 0 : messageBytes + messageOverheadBytes;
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
 * Number of queued messages from which more are accepted only up to `waitingBytesMax`. The node's MQTT broker stops
 * reading from a client before this many of its messages are pending, so MQTT clients never reach the limit.
 */
const crowdedCountMin = 128;
const waitingBytesMax = 1_048_576;
/** Approximate memory of a queued message, excluding its topic and payload. */
const messageOverheadBytes = 1024;
const bytesPerCallbackMax = 16_384;
