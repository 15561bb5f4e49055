/**
 * Limits how many bytes of long payloads are sent before the peer has read them. Without a limit, megabytes wait in the buffers of both
 * operating systems, and a short call that is written after them waits for all of them. So this side regularly sends a probe: a KEEPALIVE
 * with a number as data, which the peer must return (KEEPALIVE Frame). Only a window of bytes may be sent after the last returned probe.
 *
 * The window is twice the number of bytes that the network delivers in its shortest round trip, within limits, so that a distant peer still
 * gets the full rate. The smallest window is short while short frames use the same connection, and 16 times longer otherwise, because a
 * short window costs a large payload a tenth more processor time.
 */
import type { MonotonicMs } from '../../../base/clock.js';

/** The window of one connection. */
export class FlowWindow {
  /** The peer answers probes; otherwise there is no limit. */
  isOn = false;
  readonly #sharedWindowBytes: number;
  readonly #ends = new Float64Array(probesMax);
  readonly #sentAt = new Float64Array(probesMax);
  readonly #answeredThen = new Float64Array(probesMax);
  #deliveredBytes = 0;
  #written = 0;
  /** The connection counts as shared with short frames until `#written` reaches this. */
  #sharedUntil = 0;
  #answered = 0;
  #probedBytes = 0;
  #lastSent = 0;
  #lastAnswered = 0;
  #roundTripMs = Infinity;

  /** `sharedWindowBytes`: the smallest window while short frames use the connection too. */
  constructor(sharedWindowBytes: number) {
    this.#sharedWindowBytes = sharedWindowBytes;
  }

  /** Bytes of long payloads that may be sent before the peer has read them. */
  get windowBytes(): number {
    return Math.min(windowMaxBytes, Math.max(this.#windowMinBytes, this.#deliveredBytes));
  }

  /**
   * Says whether more of long payloads may be written now. If not, the answer to a probe will allow it. Bytes after the last probe do not
   * count: after the window became shorter they could fill it, and no answer would ever come for them.
   */
  get isOpen(): boolean {
    return !this.isOn || this.#probedBytes - this.#answered < this.windowBytes;
  }

  get #windowMinBytes(): number {
    return this.#written < this.#sharedUntil ? this.#sharedWindowBytes : this.#sharedWindowBytes * aloneTimes;
  }

  /** A short frame was written. */
  onShortFrame(): void {
    this.#sharedUntil = this.#written + sharedBytes;
  }

  /** Bytes of long payloads were written. Returns the number of the probe to send now, or 0 for none. */
  onWritten(now: MonotonicMs, byteCount: number): number {
    if (!this.isOn) return 0;
    this.#written += byteCount;
    if (this.#written - this.#probedBytes < this.#windowMinBytes / probesPerWindow) return 0;
    this.#probedBytes = this.#written;
    this.#lastSent += 1;
    const slot = this.#lastSent % probesMax;
    this.#ends[slot] = this.#written;
    this.#sentAt[slot] = now;
    this.#answeredThen[slot] = this.#answered;
    return this.#lastSent;
  }

  /** The peer answered a probe. Unknown and repeated answers change nothing. */
  onAnswer(now: MonotonicMs, probe: number): void {
    if (probe <= this.#lastAnswered || probe > this.#lastSent || probe + probesMax <= this.#lastSent) return;
    const slot = probe % probesMax;
    this.#lastAnswered = probe;
    this.#answered = this.#ends[slot] ?? 0;
    const tookMs = now - (this.#sentAt[slot] ?? 0);
    if (tookMs <= 0) return;
    this.#roundTripMs = Math.min(this.#roundTripMs, tookMs);
    const bytesPerMs = (this.#answered - (this.#answeredThen[slot] ?? 0)) / tookMs;
    this.#deliveredBytes = 2 * bytesPerMs * this.#roundTripMs;
  }
}

/** The smallest window is this many times longer while no short frames use the connection. */
const aloneTimes = 16;
/** Bytes of long payloads after the last short frame until the connection no longer counts as shared. */
const sharedBytes = 4_194_304;
const windowMaxBytes = 16_777_216;
/** Probes in the smallest window, so that an answer comes before the window is full. */
const probesPerWindow = 4;
/** Most probes without an answer: twice as many as the largest window needs. */
const probesMax = 512;
