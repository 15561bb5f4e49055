/**
 * Remembers how this node's handlers have ended for the events of one incoming *lane*, the channel on which a peer
 * sends numbered events. The publisher may be waiting for these results in `publishConfirmed`.
 *
 * This object outlives the lane's connection. The current lane sends each result, and after a reconnect the new lane
 * sends the latest results again, because nobody knows which of them arrived.
 */
export class HandledReports {
  /** Number of confirmed events whose handlers are still running. */
  #runningCount = 0;
  /** Event numbers of the latest results. Together with `#codes`, a ring buffer of `resultsMax` entries. */
  readonly #numbers: number[] = [];
  readonly #codes: number[] = [];
  #nextIndex = 0;
  #send: ReportSender | undefined;
  #idleCallbacks: (() => void)[] = [];

  /**
   * Sets the lane that sends results. Returns the results that it should send again, oldest first, each as
   * `[sequence number, code]`.
   */
  attach(send: ReportSender): readonly (readonly [number, number])[] {
    this.#send = send;
    return this.#numbers.map((_, index) => {
      const at = (this.#nextIndex + index) % this.#numbers.length;
      return [this.#numbers[at] ?? 0, this.#codes[at] ?? 0];
    });
  }

  /** Removes a lane that has ended. Does nothing if another lane has replaced it. */
  detach(send: ReportSender): void {
    if (this.#send === send) this.#send = undefined;
  }

  /** Counts an event whose sender waits for its handlers. */
  begin(): void {
    this.#runningCount += 1;
  }

  /** Records and sends the result of an event whose handlers are done. */
  settle(number: number, code: number): void {
    this.#runningCount -= 1;
    this.#numbers[this.#nextIndex] = number;
    this.#codes[this.#nextIndex] = code;
    this.#nextIndex = (this.#nextIndex + 1) % resultsMax;
    this.#send?.(number, code);
    if (this.#runningCount > 0) return;
    const waiting = this.#idleCallbacks;
    this.#idleCallbacks = [];
    for (const run of waiting) run();
  }

  /** Calls `run` once when no sender waits for a handler. */
  whenIdle(run: () => void): void {
    if (this.#runningCount === 0) run();
    else this.#idleCallbacks.push(run);
  }
}

/** Sends one result to the peer: the event's sequence number and a `handledCode`, such as done or failed. */
export type ReportSender = (number: number, code: number) => void;

/**
 * Number of results that are retained for a reconnect. A confirmation whose result was evicted ends at its deadline.
 */
const resultsMax = 1024;
