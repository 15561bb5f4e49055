/**
 * The send buffer of one *lane*, the channel on which this node sends events to a peer. It assigns sequence numbers to
 * events, retains them until the peer acknowledges them, and knows after a reconnect which ones to resend. The numbers
 * belong to the window, not to a connection. `OutLane` does the I/O.
 *
 * `eventsMax` and `bytesMax` limit sent and unsent events together. At the limit, the oldest sent events are evicted
 * first and can no longer be resent. If the connection is then lost, their delivery is *unknown*: they may or may not
 * have arrived. If all events are unsent, the new event is dropped. It still consumes a number, so that the receiver
 * notices the gap. Every loss is reported once.
 *
 * An item may stand for several events with consecutive numbers, a *run*. A run is sent, resent and evicted as a whole.
 */
export class SendWindow<T> {
  readonly #limits: SendWindowLimits;
  readonly #onRemoved: ((item: T) => void) | undefined;
  /**
   * A ring buffer, indexed with `& #mask`, with `#numbers`, `#counts` and `#sizes` in parallel. It holds the items from `#head`
   * to `#tail`; those from `#next` on have not been sent on this connection. Always `#head <= #next <= #tail`.
   */
  #items: (T | undefined)[] = [];
  /** The sequence number of each item's last event. */
  #numbers: number[] = [];
  #counts: number[] = [];
  #sizes: number[] = [];
  #mask = ringSize - 1;
  #head = 0;
  #next = 0;
  #tail = 0;
  #bytes = 0;
  /** Number of events from `#head` to `#tail`, and from `#next` to `#tail`. */
  #heldCount = 0;
  #unsentCount = 0;
  #last = 0;
  #sent = 0;
  #acked = 0;
  /** Highest sequence number that was evicted without an acknowledgement. */
  #lastEvicted = 0;
  /** Highest sequence number already reported as unknown. */
  #lastReported = 0;

  /** `onRemoved` is called once for each item that is acknowledged or evicted. `abandon` does not call it. */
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
    return this.#unsentCount;
  }

  get heldBytes(): number {
    return this.#bytes;
  }

  /**
   * Adds an item of `count` events and returns the last sequence number, or `undefined` if it was dropped because the
   * window is full of unsent events.
   */
  accept(item: T, bytes: number, count = 1): number | undefined {
    this.#last += count;
    while (this.#isFull(bytes, count)) {
      if (this.#head >= this.#next) return undefined;
      this.#evictOldest();
    }
    if (this.#tail - this.#head > this.#mask) this.#grow();
    const slot = this.#tail & this.#mask;
    this.#items[slot] = item;
    this.#numbers[slot] = this.#last;
    this.#sizes[slot] = bytes;
    this.#counts[slot] = count;
    this.#tail += 1;
    this.#bytes += bytes;
    this.#heldCount += count;
    this.#unsentCount += count;
    return this.#last;
  }

  /** Returns the item with the last sequence number, if it has never been sent. */
  findNewestUnsent(): T | undefined {
    if (this.#unsentCount === 0 || this.#last <= this.#sent) return undefined;
    return this.#numberAt(this.#tail - 1) === this.#last ? this.#items[(this.#tail - 1) & this.#mask] : undefined;
  }

  /**
   * Number of events of `eventBytes` that the newest item can take without evicting any. A run takes at most a sixteenth
   * of the window, so that evicting it does not free much more than needed.
   */
  countRoomInNewest(eventBytes: number): number {
    const { eventsMax, bytesMax } = this.#limits;
    const roomInRun = eventsMax / 16 - this.#countAt(this.#tail - 1);
    const room = Math.min(roomInRun, eventsMax - this.#heldCount, (bytesMax - this.#bytes) / eventBytes);
    return Math.max(0, Math.floor(room));
  }

  /** Adds events to the item that `findNewestUnsent` returns. They MUST fit into `countRoomInNewest`. */
  extendNewest(count: number, bytes: number): void {
    const slot = (this.#tail - 1) & this.#mask;
    this.#last += count;
    this.#numbers[slot] = this.#last;
    this.#counts[slot] = (this.#counts[slot] ?? 0) + count;
    this.#sizes[slot] = (this.#sizes[slot] ?? 0) + bytes;
    this.#bytes += bytes;
    this.#heldCount += count;
    this.#unsentCount += count;
  }

  /** The next item to send; it stays in the window. */
  peek(): T | undefined {
    return this.#next === this.#tail ? undefined : this.#items[this.#next & this.#mask];
  }

  /** The number of the first event of the item that `peek` returns. */
  get nextNumber(): number {
    return this.#firstNumberAt(this.#next);
  }

  /** Marks the item that `peek` returns as sent. */
  advance(): void {
    if (this.#next === this.#tail) return;
    const number = this.#numberAt(this.#next);
    this.#unsentCount -= this.#countAt(this.#next);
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
    this.#unsentCount = this.#heldCount;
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
    this.#counts = [];
    this.#sizes = [];
    this.#mask = ringSize - 1;
    this.#head = 0;
    this.#next = 0;
    this.#tail = 0;
    this.#bytes = 0;
    this.#heldCount = 0;
    this.#unsentCount = 0;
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
      const number = this.#firstNumberAt(index);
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

  #isFull(moreBytes: number, moreEvents: number): boolean {
    const { eventsMax, bytesMax } = this.#limits;
    // One event is always accepted, whatever its size; the size of a value is limited elsewhere.
    return this.#heldCount + moreEvents > eventsMax || (this.#heldCount > 0 && this.#bytes + moreBytes > bytesMax);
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
    this.#heldCount -= this.#countAt(this.#head);
    this.#head += 1;
    if (this.#next < this.#head) {
      this.#next = this.#head;
      this.#unsentCount = this.#heldCount;
    }
    if (item !== undefined) this.#onRemoved?.(item);
  }

  #numberAt(index: number): number {
    return this.#numbers[index & this.#mask] ?? 0;
  }

  #countAt(index: number): number {
    return this.#counts[index & this.#mask] ?? 0;
  }

  #firstNumberAt(index: number): number {
    return this.#numberAt(index) - this.#countAt(index) + 1;
  }

  /** Doubles the ring. It never shrinks. */
  #grow(): void {
    const [items, mask] = [this.#items, this.#mask];
    const slots = Array.from({ length: this.#tail - this.#head }, (_, index) => (this.#head + index) & mask);
    const empty = Array.from(slots, () => 0);
    this.#items = [...slots.map((slot) => items[slot]), ...empty.map(() => undefined)];
    const grow = (values: readonly number[]): number[] => [...slots.map((slot) => values[slot] ?? 0), ...empty];
    this.#numbers = grow(this.#numbers);
    this.#counts = grow(this.#counts);
    this.#sizes = grow(this.#sizes);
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
