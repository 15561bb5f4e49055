/** The interval of an edge's `ClockRequest`. Ordinary clocks drift apart by only a few milliseconds in this time. */
export const clockRequestMs = 60_000;

/** Asks the hub for a `ClockReading`. `sentMs` is on the monotonic clock of the edge. */
export interface ClockRequest {
  readonly kind: 'clock';
  readonly sentMs: number;
}

/** The request, with the time at which it arrived on the monotonic clock of the hub's node. */
export interface ClockReading extends ClockRequest {
  readonly hubMs: number;
}

/**
 * An edge's estimate of the monotonic clock of a hub node. The edge stamps each event with it, so that the hub can
 * tell how long the event was in transit. That can be many seconds, because TCP survives a short cut of the line.
 *
 * Each reading gives a lower and an upper bound for the offset between the clocks, and the estimate moves only as far
 * as these require. A delayed reading has wide bounds, and so changes nothing. The estimate starts at the upper bound,
 * where the hub underestimates a delay instead of inventing one.
 */
export class HubClock {
  #offsetMs: number;

  constructor({ sentMs, hubMs }: Omit<ClockReading, 'kind'>) {
    this.#offsetMs = hubMs - sentMs;
  }

  add({ sentMs, hubMs }: ClockReading, receivedMs: number): void {
    this.#offsetMs = Math.max(hubMs - receivedMs, Math.min(this.#offsetMs, hubMs - sentMs));
  }

  toHubMs(edgeMs: number): number {
    return Math.ceil(edgeMs + this.#offsetMs);
  }
}
