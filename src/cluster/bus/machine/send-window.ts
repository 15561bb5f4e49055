/**
 * The send buffer of one *lane*, the channel on which this node sends events to a peer. It assigns sequence numbers to
 * events, retains them until the peer acknowledges them, and knows after a reconnect which ones to resend. The numbers
 * belong to the window, not to a connection. `OutLane` does the I/O.
 *
 * `eventsMax` and `bytesMax` limit sent and unsent events together. At the limit, the oldest sent events are evicted
 * first and can no longer be resent. If the connection is then lost, their delivery is *unknown*: they may or may not
 * have arrived. If all events are unsent, the new event is dropped. It still consumes a number, so that the receiver
 * notices the gap. Every loss is reported once.
 */
export class SendWindow<T> {
  readonly #limits: SendWindowLimits;
  readonly #onRemoved: ((item: T) => void) | undefined;
  /**
   * A ring buffer, indexed with `& #mask`, with `#numbers` and `#sizes` in parallel. It holds the events from `#head`
   * to `#tail`; those from `#next` on have not been sent on this connection. Always `#head <= #next <= #tail`.
   */
  #items: (T | undefined)[] = [];
  #numbers: number[] = [];
  #sizes: number[] = [];
  #mask = ringSize - 1;
  #head = 0;
  #next = 0;
  #tail = 0;
  #bytes = 0;
  #last = 0;
  #sent = 0;
  #acked = 0;
  /** Highest sequence number that was evicted without an acknowledgement. */
  #lastEvicted = 0;
  /** Highest sequence number already reported as unknown. */
  #lastReported = 0;

  /** `onRemoved` is called once for each event that is acknowledged or evicted. `abandon` does not call it. */
  constructor(limits: SendWindowLimits, onRemoved?: (item: T) => void) {
    this.#limits = limits;
    this.#onRemoved = onRemoved;
  }

  /** The last sequence number assigned. */
  get last(): number {
    return this.#last;
  }

  /** The highest sequence number sent on any connection. */
  get sent(): number {
    return this.#sent;
  }

  get acked(): number {
    return this.#acked;
  }

  /** Number of events that have a sequence number and are not acknowledged. */
  get inFlight(): number {
    return this.#last - this.#acked;
  }

  get unsentCount(): number {
    return this.#tail - this.#next;
  }

  get heldBytes(): number {
    return this.#bytes;
  }

  /**
   * Adds an event and returns its sequence number, or `undefined` if it was dropped because the window is full of
   * unsent events.
   */
  accept(item: T, bytes: number): number | undefined {
    this.#last += 1;
    while (this.#isFull(bytes)) {
      if (this.#head >= this.#next) return undefined;
      this.#evictOldest();
    }
    if (this.#tail - this.#head > this.#mask) this.#grow();
    const slot = this.#tail & this.#mask;
    this.#items[slot] = item;
    this.#numbers[slot] = this.#last;
    this.#sizes[slot] = bytes;
    this.#tail += 1;
    this.#bytes += bytes;
    return this.#last;
  }

  /** The next event to send; it stays in the window. */
  peek(): T | undefined {
    return this.#next === this.#tail ? undefined : this.#items[this.#next & this.#mask];
  }

  /** The number of the event that `peek` returns. */
  get nextNumber(): number {
    return this.#numberAt(this.#next);
  }

  /** Marks the event that `peek` returns as sent. */
  advance(): void {
    if (this.#next === this.#tail) return;
    const number = this.#numberAt(this.#next);
    this.#next += 1;
    if (number > this.#sent) this.#sent = number;
  }

  /** Handles a cumulative acknowledgement. Returns false if it is outdated or impossible; then nothing changes. */
  acknowledge(number: number): boolean {
    if (number <= this.#acked || number > this.#last) return false;
    this.#acked = number;
    while (this.#head < this.#tail && this.#numberAt(this.#head) <= number) this.#dropHead();
    return true;
  }

  /**
   * Resumes on a new connection after `received`, the last number that the peer has. Later events are resent. Returns
   * the evicted events that cannot be resent and were not reported before.
   */
  resume(received: number): NumberRange | undefined {
    this.acknowledge(Math.min(received, this.#maxReportableNumber));
    this.#next = this.#head;
    return this.#takeUnknownRange(this.#lastEvicted);
  }

  /** Evicts all sent but unacknowledged events, so the receiver will see a gap. Returns those not reported before. */
  discardSent(): NumberRange | undefined {
    while (this.#head < this.#tail && this.#numberAt(this.#head) <= this.#sent) this.#evictOldest();
    return this.#takeUnknownRange(this.#sent);
  }

  /** Ends the window. Returns events that may have arrived, and events that were never sent, in order. */
  abandon(): Abandoned<T> {
    const unsent: T[] = [];
    for (let index = this.#head; index < this.#tail; index += 1) {
      const item = this.#items[index & this.#mask];
      if (item !== undefined && this.#numberAt(index) > this.#sent) unsent.push(item);
    }
    const unknown = this.#takeUnknownRange(this.#sent);
    this.#items = [];
    this.#numbers = [];
    this.#sizes = [];
    this.#mask = ringSize - 1;
    this.#head = 0;
    this.#next = 0;
    this.#tail = 0;
    this.#bytes = 0;
    this.#last = 0;
    this.#sent = 0;
    this.#acked = 0;
    this.#lastEvicted = 0;
    this.#lastReported = 0;
    return { unknown, unsent };
  }

  /**
   * The highest number that the peer can legitimately report: the one before the first queued event that was never
   * sent. It may exceed `sent`, because the peer may have learned of dropped events.
   */
  get #maxReportableNumber(): number {
    for (let index = this.#next; index < this.#tail; index += 1) {
      const number = this.#numberAt(index);
      if (number > this.#sent) return number - 1;
    }
    return this.#last;
  }

  /** Returns the unacknowledged events up to `to` that were not reported before, and marks them as reported. */
  #takeUnknownRange(to: number): NumberRange | undefined {
    const from = Math.max(this.#acked, this.#lastReported) + 1;
    if (to < from) return undefined;
    this.#lastReported = to;
    return { from, to };
  }

  #isFull(moreBytes: number): boolean {
    const eventCount = this.#tail - this.#head;
    // One event is always accepted, whatever its size; the size of a value is limited elsewhere.
    return eventCount >= this.#limits.eventsMax || (eventCount > 0 && this.#bytes + moreBytes > this.#limits.bytesMax);
  }

  #evictOldest(): void {
    this.#lastEvicted = this.#numberAt(this.#head);
    this.#dropHead();
  }

  #dropHead(): void {
    const slot = this.#head & this.#mask;
    const item = this.#items[slot];
    this.#bytes -= this.#sizes[slot] ?? 0;
    this.#items[slot] = undefined;
    this.#head += 1;
    if (this.#next < this.#head) this.#next = this.#head;
    if (item !== undefined) this.#onRemoved?.(item);
  }

  #numberAt(index: number): number {
    return this.#numbers[index & this.#mask] ?? 0;
  }

  /** Doubles the ring. It never shrinks. */
  #grow(): void {
    const [items, numbers, sizes, mask] = [this.#items, this.#numbers, this.#sizes, this.#mask];
    const slots = Array.from({ length: this.#tail - this.#head }, (_, index) => (this.#head + index) & mask);
    const empty = Array.from(slots, () => 0);
    this.#items = [...slots.map((slot) => items[slot]), ...empty.map(() => undefined)];
    this.#numbers = [...slots.map((slot) => numbers[slot] ?? 0), ...empty];
    this.#sizes = [...slots.map((slot) => sizes[slot] ?? 0), ...empty];
    this.#mask = mask * 2 + 1;
    this.#next -= this.#head;
    this.#tail -= this.#head;
    this.#head = 0;
  }
}

/** Initial size of the ring; a power of two. */
const ringSize = 64;

/** Limits of one lane's window. */
export interface SendWindowLimits {
  readonly eventsMax: number;
  readonly bytesMax: number;
}

/** An inclusive range of sequence numbers. */
export interface NumberRange {
  readonly from: number;
  readonly to: number;
}

/** The events of a window that ended. */
export interface Abandoned<T> {
  /** Sent and never acknowledged: they may have arrived. */
  readonly unknown: NumberRange | undefined;
  /** Accepted and never sent. */
  readonly unsent: readonly T[];
}
