/**
 * Flow control for large payloads: limits how many of their bytes are sent before the peer has read them. Without a
 * limit, megabytes wait in the socket buffers of both sides, and a small call written after them waits for all of them.
 * So this side regularly sends a probe: a KEEPALIVE with a number as data, which the peer must echo (KEEPALIVE Frame).
 * Only one window of bytes may be sent beyond the last echoed probe.
 *
 * The window is twice the bandwidth-delay product at the shortest round trip seen, within limits, so that a distant
 * peer still gets the full rate. The minimum window is small while small frames share the connection, and 16 times
 * larger otherwise, because a small window costs a large payload a tenth more CPU time.
 */
import type { MonotonicMs } from '../../../base/clock.ts';

/** The window of one connection. */
export class FlowWindow {
  /** True if the peer echoes probes. Otherwise there is no limit. */
  isOn = false;
  readonly #sharedWindowBytes: number;
  /**
   * Ring of the values of `#writtenBytes` at each probe. `#sentAt` and `#ackedAtProbe` are parallel to it, and hold the
   * time and `#ackedBytes` at that probe.
   */
  readonly #writtenAtProbe = new Float64Array(probesMax);
  readonly #sentAt = new Float64Array(probesMax);
  readonly #ackedAtProbe = new Float64Array(probesMax);
  /** Twice the estimated bandwidth-delay product. */
  #estimatedWindowBytes = 0;
  /** Total bytes of large payloads written. */
  #writtenBytes = 0;
  /** The connection counts as shared with small frames until `#writtenBytes` reaches this. */
  #sharedUntil = 0;
  /** Value of `#writtenBytes` at the last echoed probe. The peer has read this many bytes. */
  #ackedBytes = 0;
  /** Value of `#writtenBytes` at the last probe sent. */
  #probedBytes = 0;
  #lastSentProbe = 0;
  #lastEchoedProbe = 0;
  /** Shortest round trip seen. */
  #roundTripMs = Infinity;

  /** `sharedWindowBytes` is the minimum window while small frames share the connection. */
  constructor(sharedWindowBytes: number) {
    this.#sharedWindowBytes = sharedWindowBytes;
  }

  /** Bytes of large payloads that may be sent before the peer has read them. */
  get windowBytes(): number {
    return Math.min(windowMaxBytes, Math.max(this.#windowMinBytes, this.#estimatedWindowBytes));
  }

  /**
   * True if more bytes of large payloads may be written now. If not, an echoed probe will allow it. Bytes after the
   * last probe do not count: they could fill a window that has shrunk, and no echo would ever release them.
   */
  get isOpen(): boolean {
    return !this.isOn || this.#probedBytes - this.#ackedBytes < this.windowBytes;
  }

  get #windowMinBytes(): number {
    return this.#writtenBytes < this.#sharedUntil ? this.#sharedWindowBytes : this.#sharedWindowBytes * unsharedFactor;
  }

  /** Records that a small frame was written. */
  onShortFrame(): void {
    this.#sharedUntil = this.#writtenBytes + sharedBytes;
  }

  /** Records written bytes of large payloads. Returns the number of the probe to send now, or 0 for none. */
  onWritten(now: MonotonicMs, byteCount: number): number {
    if (!this.isOn) return 0;
    this.#writtenBytes += byteCount;
    if (this.#writtenBytes - this.#probedBytes < this.#windowMinBytes / probesPerWindow) return 0;
    this.#probedBytes = this.#writtenBytes;
    this.#lastSentProbe += 1;
    const slot = this.#lastSentProbe % probesMax;
    this.#writtenAtProbe[slot] = this.#writtenBytes;
    this.#sentAt[slot] = now;
    this.#ackedAtProbe[slot] = this.#ackedBytes;
    return this.#lastSentProbe;
  }

  /** Handles the echo of a probe. Unknown and repeated echoes are ignored. */
  onEcho(now: MonotonicMs, probe: number): void {
    // The last condition rejects a probe so old that its slot in the ring was reused.
    if (probe <= this.#lastEchoedProbe || probe > this.#lastSentProbe || probe + probesMax <= this.#lastSentProbe) {
      return;
    }
    const slot = probe % probesMax;
    this.#lastEchoedProbe = probe;
    this.#ackedBytes = this.#writtenAtProbe[slot] ?? 0;
    const tookMs = now - (this.#sentAt[slot] ?? 0);
    if (tookMs <= 0) return;
    this.#roundTripMs = Math.min(this.#roundTripMs, tookMs);
    const bytesPerMs = (this.#ackedBytes - (this.#ackedAtProbe[slot] ?? 0)) / tookMs;
    this.#estimatedWindowBytes = 2 * bytesPerMs * this.#roundTripMs;
  }
}

/** Factor by which the minimum window grows while no small frames share the connection. */
const unsharedFactor = 16;
/** Bytes of large payloads after the last small frame until the connection no longer counts as shared. */
const sharedBytes = 4_194_304;
const windowMaxBytes = 16_777_216;
/** Probes per minimum window, so that an echo arrives before the window is full. */
const probesPerWindow = 4;
/** Maximum outstanding probes: twice as many as the largest window needs. */
const probesMax = 512;
