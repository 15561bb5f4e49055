/**
 * The receiving end of one *lane*, the channel on which a peer sends numbered events to this node. After a reconnect
 * the peer may resend events or skip some, so this class tracks the sequence numbers to drop duplicates and detect
 * gaps. `InLane` feeds it, and sends an acknowledgement after `ackEventsMax` events, or `ackDelayMs` after the first
 * unacknowledged one.
 */
export class ReceiveWindow {
  /**
   * Identifies the sender's *window*, its buffer of unacknowledged events. A different id means that the sender started
   * a new one, with new sequence numbers.
   */
  readonly windowId: number;
  /**
   * True if the sender had sent events in this window before this object existed. Those events are unknown here and
   * could be delivered twice, so this window MUST NOT be resumed; the sender then starts a new one.
   */
  readonly isForgotten: boolean;
  #last = 0;
  /**
   * Sequence number of the event just read. It is below `#last` while the sender resends events that already arrived.
   */
  #cursor = 0;
  #ackedTo = 0;
  #finished = false;
  #duplicates = 0;

  constructor(windowId: number, isForgotten = false) {
    this.windowId = windowId;
    this.isForgotten = isForgotten;
  }

  /** The highest sequence number that arrived or is known to be missing. */
  get last(): number {
    return this.#last;
  }

  get duplicates(): number {
    return this.#duplicates;
  }

  /** True once the sender's `final` record, with which it ends the lane, has arrived. */
  get finished(): boolean {
    return this.#finished;
  }

  get unacknowledged(): number {
    return this.#last - this.#ackedTo;
  }

  /**
   * Handles a `base` record, which says that the following events are numbered from `number`. Returns the gap before
   * it, which then counts as received.
   */
  handleBase(number: number): MissingRange | undefined {
    this.#cursor = number - 1;
    return this.#skipTo(number - 1);
  }

  /** Counts one received event. Returns its sequence number, or `undefined` for a duplicate. */
  countEvent(): number | undefined {
    this.#cursor += 1;
    if (this.#cursor <= this.#last) {
      this.#duplicates += 1;
      return undefined;
    }
    this.#last = this.#cursor;
    return this.#last;
  }

  /** Handles a `final` record, which says that the sender sends nothing after `number`. Returns the gap up to it. */
  handleFinal(number: number): MissingRange | undefined {
    this.#finished = true;
    return this.#skipTo(number);
  }

  /** The number to acknowledge, or `undefined` if nothing is new. It then counts as acknowledged. */
  takeAck(): number | undefined {
    if (this.#last === this.#ackedTo) return undefined;
    this.#ackedTo = this.#last;
    return this.#last;
  }

  #skipTo(number: number): MissingRange | undefined {
    if (number <= this.#last) return undefined;
    const missing = { from: this.#last + 1, to: number };
    this.#last = number;
    return missing;
  }
}

/** An inclusive range of sequence numbers that never arrived. */
export interface MissingRange {
  readonly from: number;
  readonly to: number;
}

/** An acknowledgement is due after this many events. */
export const ackEventsMax = 256;

/** An acknowledgement is due this long after the first unacknowledged event. */
export const ackDelayMs = 100;
