import type { MonotonicMs } from '../../../core/clock.js';
import { hashText } from '../../../core/hash.js';
import { type Backoff, retryDelayMs } from '../../../core/time/backoff.js';

/** Slows down clients that connect in a loop. A client is its id together with its host, so nobody can slow down a client from elsewhere. */
export class ReconnectDelays {
  readonly #perMinuteMax: number;
  /** Attempts of this minute. The key is a hash, because client ids can be long. */
  readonly #counts = new Map<number, number>();
  #since = Number.NEGATIVE_INFINITY;

  /** 0 slows nobody down. */
  constructor(perMinuteMax: number) {
    this.#perMinuteMax = perMinuteMax;
  }

  /** Counts an attempt. Returns how many milliseconds it has to wait. */
  take(clientId: string, remote: string, now: MonotonicMs): number {
    if (this.#perMinuteMax === 0) return 0;
    if (now - this.#since >= 60_000 || this.#counts.size >= clientsMax) {
      this.#since = now;
      this.#counts.clear();
    }
    const key = hashText(clientId, hashText(remote.slice(0, remote.lastIndexOf(':')))) >>> 2;
    const count = (this.#counts.get(key) ?? 0) + 1;
    this.#counts.set(key, count);
    return count <= this.#perMinuteMax ? 0 : retryDelayMs(delays, count - this.#perMinuteMax - 1);
  }
}

const clientsMax = 200_000;
/** The longest is shorter than the time that common clients wait for CONNACK. */
const delays: Backoff = { backoffMs: 100, backoffMaxMs: 3000 };
