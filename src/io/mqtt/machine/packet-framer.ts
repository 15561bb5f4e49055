import { emptyBytes } from '../../../base/bytes.js';
import { LargePacket } from './large-packet.js';

/** Returned by the packet callback: deliver `more` packets, `wait` until `proceed` is called, or `stop` permanently. */
export type FrameAnswer = 'more' | 'wait' | 'stop';

/**
 * State of the framer after it has consumed input. After `malformed` or `too-large` the framer must not be used again.
 */
export type FrameOutcome = 'more' | 'waiting' | 'stopped' | 'malformed' | 'too-large';

/**
 * Splits a byte stream into MQTT packets (MQTT 3.1.1 and 5, section 2.1: one byte of type and flags, a length of one to
 * four bytes, then the body).
 *
 * The length is checked as soon as the header is complete, before the body is buffered. The buffer grows only with the
 * bytes received, so announcing a large length allocates nothing. In the `waiting` state all input is buffered; the
 * caller bounds it by pausing the connection.
 */
export class PacketFramer {
  /** Largest accepted length of a packet, without its header. */
  bytesMax: number;
  /**
   * Called with the first bytes of each packet above `bytesMax`, once the rest has been read and discarded. If
   * undefined, such a packet is a `too-large` error.
   */
  onLarge: ((start: Uint8Array) => FrameAnswer) | undefined;
  /** The oversized packet that is being skipped, if any. */
  #large: LargePacket | undefined;
  /** Input buffer. The bytes from `#start` to `#end` have not been delivered yet. */
  #held: Uint8Array = emptyBytes;
  #start = 0;
  #end = 0;
  #waits = false;

  constructor(bytesMax: number) {
    this.bytesMax = bytesMax;
  }

  /** Number of buffered bytes that have not been delivered yet. */
  get bufferedBytes(): number {
    return this.#end - this.#start;
  }

  /**
   * Consumes input and calls `take` for each complete packet. The input and the packets are valid only during the call.
   */
  push(bytes: Uint8Array, take: (packet: Uint8Array) => FrameAnswer): FrameOutcome {
    if (this.#large !== undefined) {
      const used = this.#large.push(bytes);
      if (!this.#large.isComplete) return 'more';
      if (this.#endLarge() === 'stop') return 'stopped';
      return used < bytes.length ? this.push(bytes.subarray(used), take) : this.#state();
    }
    if (this.#waits) {
      this.#hold(bytes, 0);
      return 'waiting';
    }
    if (this.#start < this.#end) {
      this.#hold(bytes, 0);
      return this.#cutHeld(take);
    }
    const at = this.#cut(bytes, 0, bytes.length, take);
    if (typeof at === 'string') return at;
    if (at < bytes.length) this.#hold(bytes, at);
    return this.#state();
  }

  /** Continues after `take` returned `wait`. */
  proceed(take: (packet: Uint8Array) => FrameAnswer): FrameOutcome {
    this.#waits = false;
    return this.#cutHeld(take);
  }

  /** Discards the buffered bytes. */
  clear(): void {
    this.#held = emptyBytes;
    this.#start = 0;
    this.#end = 0;
  }

  #cutHeld(take: (packet: Uint8Array) => FrameAnswer): FrameOutcome {
    const at = this.#cut(this.#held, this.#start, this.#end, take);
    if (typeof at === 'string') return at;
    this.#start = at;
    if (this.#start === this.#end) this.clear();
    return this.#state();
  }

  #state(): FrameOutcome {
    return this.#waits ? 'waiting' : 'more';
  }

  /**
   * Delivers the complete packets in a range. Returns the offset of the first unconsumed byte, or the reason why
   * framing has ended.
   */
  #cut(
    bytes: Uint8Array,
    start: number,
    end: number,
    take: (packet: Uint8Array) => FrameAnswer,
  ): number | 'stopped' | 'malformed' | 'too-large' {
    let at = start;
    while (at < end) {
      const size = packetSize(bytes, at, end);
      if (size === 'malformed') return size;
      if (size === 0) return at;
      if (size - headerSize(bytes, at) > this.bytesMax) {
        if (this.onLarge === undefined) return 'too-large';
        this.#large = new LargePacket(size);
        at += this.#large.push(bytes.subarray(at, end));
        if (!this.#large.isComplete) return at;
        if (this.#endLarge() === 'stop') return 'stopped';
        continue;
      }
      if (size > end - at) return at;
      // Avoid allocating a view if the input is exactly one packet.
      const answer = take(size === bytes.length ? bytes : bytes.subarray(at, at + size));
      at += size;
      if (answer === 'stop') return 'stopped';
      if (answer === 'wait') {
        this.#waits = true;
        return at;
      }
    }
    return at;
  }

  #endLarge(): FrameAnswer {
    const large = this.#large;
    this.#large = undefined;
    return large === undefined ? 'more' : (this.onLarge?.(large.start) ?? 'stop');
  }

  #hold(bytes: Uint8Array, from: number): void {
    const more = bytes.length - from;
    const size = this.#end - this.#start;
    if (this.#end + more > this.#held.length) {
      const grown = new Uint8Array(Math.max(size + more, Math.min(size * 2, this.bytesMax + headerBytesMax)));
      grown.set(this.#held.subarray(this.#start, this.#end));
      this.#held = grown;
      this.#start = 0;
      this.#end = size;
    }
    this.#held.set(from === 0 ? bytes : bytes.subarray(from), this.#end);
    this.#end += more;
  }
}

const headerBytesMax = 5;

/** The size of the packet that begins at `at`, with its header; 0 if the header is incomplete. */
function packetSize(bytes: Uint8Array, at: number, end: number): number | 'malformed' {
  let length = 0;
  let scale = 1;
  for (let index = 1; index < headerBytesMax; index += 1) {
    if (at + index >= end) return 0;
    const byte = bytes[at + index] ?? 0;
    length += (byte & 0x7f) * scale;
    if (byte < 0x80) return 1 + index + length;
    scale *= 0x80;
  }
  return 'malformed';
}

/** The size of the fixed header at `at`, which must be complete. */
function headerSize(bytes: Uint8Array, at: number): number {
  let size = 2;
  while ((bytes[at + size - 1] ?? 0) >= 0x80) size += 1;
  return size;
}
