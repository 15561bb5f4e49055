import { emptyBytes } from '../../../base/bytes.ts';
import { LargePacket } from './large-packet.ts';

/** Returned by the packet callback: deliver `more` packets, `wait` until `resume` is called, or `stop` permanently. */
export type FrameAction = 'more' | 'wait' | 'stop';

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
  onLarge: ((start: Uint8Array) => FrameAction) | undefined;
  /** The oversized packet that is being skipped, if any. */
  #large: LargePacket | undefined;
  /** Input buffer. The bytes from `#start` to `#end` have not been delivered yet. */
  #buffer: Uint8Array = emptyBytes;
  #start = 0;
  #end = 0;
  #isWaiting = false;

  constructor(bytesMax: number) {
    this.bytesMax = bytesMax;
  }

  /** Number of buffered bytes that have not been delivered yet. */
  get bufferedBytes(): number {
    return this.#end - this.#start;
  }

  /**
   * Consumes input and calls `onPacket` for each complete packet. The input and the packets are valid only during the
   * call.
   */
  push(bytes: Uint8Array, onPacket: (packet: Uint8Array) => FrameAction): FrameOutcome {
    if (this.#large !== undefined) {
      const used = this.#large.push(bytes);
      if (!this.#large.isComplete) return 'more';
      if (this.#endLarge() === 'stop') return 'stopped';
      return used < bytes.length ? this.push(bytes.subarray(used), onPacket) : this.#outcome();
    }
    if (this.#isWaiting) {
      this.#append(bytes, 0);
      return 'waiting';
    }
    if (this.#start < this.#end) {
      this.#append(bytes, 0);
      return this.#splitBuffered(onPacket);
    }
    const at = this.#split(bytes, 0, bytes.length, onPacket);
    if (typeof at === 'string') return at;
    if (at < bytes.length) this.#append(bytes, at);
    return this.#outcome();
  }

  /** Continues after `onPacket` returned `wait`. */
  resume(onPacket: (packet: Uint8Array) => FrameAction): FrameOutcome {
    this.#isWaiting = false;
    return this.#splitBuffered(onPacket);
  }

  /** Discards the buffered bytes. */
  clear(): void {
    this.#buffer = emptyBytes;
    this.#start = 0;
    this.#end = 0;
  }

  #splitBuffered(onPacket: (packet: Uint8Array) => FrameAction): FrameOutcome {
    const at = this.#split(this.#buffer, this.#start, this.#end, onPacket);
    if (typeof at === 'string') return at;
    this.#start = at;
    if (this.#start === this.#end) this.clear();
    return this.#outcome();
  }

  #outcome(): FrameOutcome {
    return this.#isWaiting ? 'waiting' : 'more';
  }

  /**
   * Delivers the complete packets in a range. Returns the offset of the first unconsumed byte, or the reason why
   * framing has ended.
   */
  #split(
    bytes: Uint8Array,
    start: number,
    end: number,
    onPacket: (packet: Uint8Array) => FrameAction,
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
      const action = onPacket(size === bytes.length ? bytes : bytes.subarray(at, at + size));
      at += size;
      if (action === 'stop') return 'stopped';
      if (action === 'wait') {
        this.#isWaiting = true;
        return at;
      }
    }
    return at;
  }

  #endLarge(): FrameAction {
    const large = this.#large;
    this.#large = undefined;
    return large === undefined ? 'more' : (this.onLarge?.(large.start) ?? 'stop');
  }

  #append(bytes: Uint8Array, from: number): void {
    const addedBytes = bytes.length - from;
    const size = this.#end - this.#start;
    if (this.#end + addedBytes > this.#buffer.length) {
      const grown = new Uint8Array(Math.max(size + addedBytes, Math.min(size * 2, this.bytesMax + headerBytesMax)));
      grown.set(this.#buffer.subarray(this.#start, this.#end));
      this.#buffer = grown;
      this.#start = 0;
      this.#end = size;
    }
    this.#buffer.set(from === 0 ? bytes : bytes.subarray(from), this.#end);
    this.#end += addedBytes;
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
