import type { Clock } from '../clock.ts';

/** The timeout is this multiple of the slowest recent response time. */
const responseTimeFactor = 4;
/** Upper limit, as a multiple of the default timeout. All slow responses may have come from one unhealthy peer. */
const growthMax = 3;
/** How long an increased timeout stays in effect. */
const increaseDurationMs = 10_000;

/**
 * A timeout that grows while responses are slow. It is for calls whose fallback costs more than the call, so that
 * timing out would worsen an overload.
 */
export class AdaptiveTimeout {
  readonly #clock: Clock;
  readonly #defaultMs: number;
  #increasedTimeoutMs = 0;
  #increasedUntil = -Infinity;

  constructor(clock: Clock, defaultMs: number) {
    this.#clock = clock;
    this.#defaultMs = defaultMs;
  }

  /** Returns the timeout for a call that begins at `nowMs`. */
  at(nowMs: number): number {
    return nowMs < this.#increasedUntil ? this.#increasedTimeoutMs : this.#defaultMs;
  }

  /** Records that the call sent at `sentMs` has just received its response. */
  recordResponse(sentMs: number): void {
    const nowMs = this.#clock.now();
    const neededMs = Math.min(Math.ceil(responseTimeFactor * (nowMs - sentMs)), growthMax * this.#defaultMs);
    if (neededMs <= this.#defaultMs || neededMs < this.at(nowMs)) return;
    this.#increasedTimeoutMs = neededMs;
    this.#increasedUntil = nowMs + increaseDurationMs;
  }
}
