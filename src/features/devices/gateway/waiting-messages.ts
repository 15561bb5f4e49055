/** The work that the later messages of one client must wait for. */
export class WaitingMessages {
  /** The end of the last piece of work; `undefined` if nothing waits. */
  tail: Promise<unknown> | undefined;
  #count = 0;
  #bytes = 0;
  #bytesSincePause = 0;

  get isCrowded(): boolean {
    return this.#count >= waitingMax;
  }

  get isFull(): boolean {
    return this.isCrowded && this.#bytes >= waitingBytesMax;
  }

  /** Without pauses, all messages that have waited would be read in one callback. */
  needsPause(payloadBytes: number): boolean {
    this.#bytesSincePause += payloadBytes;
    const pauses = this.#bytesSincePause > bytesPerCallbackMax;
    if (pauses) this.#bytesSincePause = 0;
    return pauses;
  }

  /** `messageBytes` is the size of a message that is kept meanwhile. */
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

/** More than a broker reads from one client before it waits. Further messages may wait while they are small. */
const waitingMax = 128;
const waitingBytesMax = 1_048_576;
/** About the memory of a waiting message without its topic and payload. */
const waitingCostBytes = 1024;
const bytesPerCallbackMax = 16_384;
