/**
 * The sending end of one lane. It numbers events, keeps them until the peer has acknowledged them, and knows after a
 * reconnect which ones to send again. The numbers belong to the window, not to a connection.
 *
 * `eventsMax` and `bytesMax` limit sent and unsent events together. At the limit, the oldest sent events are forgotten
 * first; they can no longer be sent again. If all events are unsent, the new event is dropped. Its number is used up,
 * so that the receiver notices the gap. Every loss is reported once.
 */
export class SendWindow<T> {
  readonly #limits: SendWindowLimits;
  readonly #onRemoved: ((item: T) => void) | undefined;
  /**
   * A ring buffer, indexed with `& mask`. It holds the events from `head` to `tail`; those from `next` were not sent on
   * this connection.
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
  #forgotten = 0;
  /** Events up to this number are already reported as unknown. */
  #reportedTo = 0;

  /** `onRemoved` gets each event that is acknowledged or forgotten, once. `abandon` does not call it. */
  constructor(limits: SendWindowLimits, onRemoved?: (item: T) => void) {
    this.#limits = limits;
    this.#onRemoved = onRemoved;
  }

  /** The last number given to an event. */
  get last(): number {
    return this.#last;
  }

  /** The highest number sent on any connection. */
  get sent(): number {
    return this.#sent;
  }

  get acked(): number {
    return this.#acked;
  }

  /** Events that are numbered and not acknowledged; the strategy `least-pending` compares it. */
  get inFlight(): number {
    return this.#last - this.#acked;
  }

  get unsentCount(): number {
    return this.#tail - this.#next;
  }

  get heldBytes(): number {
    return this.#bytes;
  }

  /** Numbers an event; `undefined` when it was dropped because too many wait. */
  accept(item: T, bytes: number): number | undefined {
    this.#last += 1;
    while (this.#isFull(bytes)) {
      if (this.#head >= this.#next) return undefined;
      this.#forgetOldest();
    }
    if (this.#tail - this.#head > this.#mask) this.#grow();
    const place = this.#tail & this.#mask;
    this.#items[place] = item;
    this.#numbers[place] = this.#last;
    this.#sizes[place] = bytes;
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
   * Continues on a new connection. The peer says up to where it received; later events are sent again. Returns events
   * that can no longer be sent again and were not reported before.
   */
  resume(received: number): NumberRange | undefined {
    this.acknowledge(Math.min(received, this.#reportableTo));
    this.#next = this.#head;
    return this.#takeUnknown(this.#forgotten);
  }

  /**
   * Forgets all sent events without an acknowledgement; the receiver will see a gap. Returns those not reported before.
   */
  giveUpSent(): NumberRange | undefined {
    while (this.#head < this.#tail && this.#numberAt(this.#head) <= this.#sent) this.#forgetOldest();
    return this.#takeUnknown(this.#sent);
  }

  /** Ends the window. Returns events that may have arrived, and events that were never sent, in order. */
  abandon(): Abandoned<T> {
    const unsent: T[] = [];
    for (let index = this.#head; index < this.#tail; index += 1) {
      const item = this.#items[index & this.#mask];
      if (item !== undefined && this.#numberAt(index) > this.#sent) unsent.push(item);
    }
    const unknown = this.#takeUnknown(this.#sent);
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
    this.#forgotten = 0;
    this.#reportedTo = 0;
    return { unknown, unsent };
  }

  /**
   * Up to this number no event waits that was never sent: numbers above `sent` were dropped, and the peer may know
   * that.
   */
  get #reportableTo(): number {
    for (let index = this.#next; index < this.#tail; index += 1) {
      const number = this.#numberAt(index);
      if (number > this.#sent) return number - 1;
    }
    return this.#last;
  }

  /** The unacknowledged events up to `to` that were not reported before. */
  #takeUnknown(to: number): NumberRange | undefined {
    const from = Math.max(this.#acked, this.#reportedTo) + 1;
    if (to < from) return undefined;
    this.#reportedTo = to;
    return { from, to };
  }

  #isFull(moreBytes: number): boolean {
    const held = this.#tail - this.#head;
    // One event is always accepted, whatever its size; the size of a value is limited elsewhere.
    return held >= this.#limits.eventsMax || (held > 0 && this.#bytes + moreBytes > this.#limits.bytesMax);
  }

  #forgetOldest(): void {
    this.#forgotten = this.#numberAt(this.#head);
    this.#dropHead();
  }

  #dropHead(): void {
    const place = this.#head & this.#mask;
    const item = this.#items[place];
    this.#bytes -= this.#sizes[place] ?? 0;
    this.#items[place] = undefined;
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
    const places = Array.from({ length: this.#tail - this.#head }, (_, index) => (this.#head + index) & mask);
    const empty = Array.from(places, () => 0);
    this.#items = [...places.map((place) => items[place]), ...empty.map(() => undefined)];
    this.#numbers = [...places.map((place) => numbers[place] ?? 0), ...empty];
    this.#sizes = [...places.map((place) => sizes[place] ?? 0), ...empty];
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

/** Numbers from `from` to `to`, both included. */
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
