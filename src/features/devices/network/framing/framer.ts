import { emptyBytes, sameBytes } from '../../../../base/bytes.ts';
import { errorText } from '../../../../base/errors.ts';
import { textToBytes } from '../../../../base/text.ts';
import type { Framing, LengthField } from '../../api/device.ts';
import { ByteWindow, joinBytes } from './byte-window.ts';

/**
 * Splits the TCP byte stream of one device into frames, each of which is one message for its protocol. The end of a
 * frame is given by a fixed size, a delimiter, a length field or a user's function. Between calls it buffers less than
 * one frame.
 */
export class Framer {
  /** The number of bytes that were skipped before the `start` marker of a frame. */
  skippedBytes = 0;
  readonly #framing: Framing;
  readonly #frameBytesMax: number;
  readonly #delimiter: Uint8Array;
  readonly #startMarker: Uint8Array;
  readonly #buffered = new ByteWindow();
  /** How many buffered bytes were already searched for the delimiter. */
  #searched = 0;

  /** `framing` must have been validated by `framingField`. */
  constructor(framing: Framing, max = 65_536) {
    const { delimiter = emptyBytes, start = emptyBytes } = framing;
    this.#framing = framing;
    this.#frameBytesMax = framing.max ?? framing.size ?? max;
    this.#delimiter = typeof delimiter === 'string' ? textToBytes(delimiter) : Uint8Array.from(delimiter);
    this.#startMarker = typeof start === 'string' ? textToBytes(start) : Uint8Array.from(start);
  }

  /** The number of buffered bytes of an incomplete frame. */
  get waitingBytes(): number {
    return this.#buffered.length;
  }

  /**
   * Calls `onFrame` with each complete frame, which is valid during the call. Returns a reason if the connection must
   * end.
   */
  push(chunk: Uint8Array, onFrame: (frame: Uint8Array) => void): string | undefined {
    const hasBuffered = this.#buffered.length > 0;
    if (hasBuffered) this.#buffered.add(chunk);
    const bytes = hasBuffered ? this.#buffered.view() : chunk;
    const delimiterBytes = this.#delimiter.length;
    let start = 0;
    while (start < bytes.length) {
      if (this.#startMarker.length > 0) start = this.#skipToStartMarker(bytes, start);
      if (bytes.length - start < this.#startMarker.length) break;
      const size = this.#measure(bytes, start);
      if (typeof size === 'string') return size;
      // If the size is still unknown, the frame is at least one byte longer than what has arrived.
      if ((size ?? bytes.length - start + 1) - delimiterBytes > this.#frameBytesMax) {
        return `a frame has more than ${this.#frameBytesMax} bytes`;
      }
      if (size === undefined || start + size > bytes.length) break;
      if (size > delimiterBytes) onFrame(bytes.subarray(start, start + size - delimiterBytes));
      start += size;
    }
    if (hasBuffered) this.#buffered.drop(start);
    else if (start < bytes.length) this.#buffered.add(bytes.subarray(start));
    return undefined;
  }

  /**
   * Returns the bytes to send for a frame, or `undefined` if it contains the delimiter and would be read as several
   * frames.
   */
  wrap(frame: Uint8Array): Uint8Array | undefined {
    const bytes = joinBytes(frame, this.#delimiter);
    return this.#delimiter.length === 0 || findEnd(bytes, this.#delimiter, 0) === bytes.length ? bytes : undefined;
  }

  /** Returns the offset of the next start marker. A partial marker at the end of the bytes counts too. */
  #skipToStartMarker(bytes: Uint8Array, from: number): number {
    const markerEnd = findEnd(bytes, this.#startMarker, from);
    let at =
      markerEnd === undefined
        ? Math.max(from, bytes.length - this.#startMarker.length + 1)
        : markerEnd - this.#startMarker.length;
    if (markerEnd === undefined) {
      while (!sameBytes(bytes.subarray(at), this.#startMarker.subarray(0, bytes.length - at))) at += 1;
    }
    this.skippedBytes += at - from;
    return at;
  }

  /**
   * Returns the size of the frame at `start`, including its delimiter. Returns `undefined` if more bytes are needed to
   * know it, and a string for an error.
   */
  #measure(bytes: Uint8Array, start: number): number | string | undefined {
    const { size, length, measure } = this.#framing;
    if (size !== undefined) return size;
    if (length !== undefined) return readLength(length, bytes, start);
    if (measure !== undefined) return measureWithCallback(measure, bytes.subarray(start));
    const end = findEnd(bytes, this.#delimiter, start + this.#searched);
    this.#searched = end === undefined ? Math.max(0, bytes.length - start - this.#delimiter.length + 1) : 0;
    return end === undefined ? undefined : end - start;
  }
}

/** Returns the offset just after the first occurrence of `delimiter` at or after `from`. */
function findEnd(bytes: Uint8Array, delimiter: Uint8Array, from: number): number | undefined {
  const first = delimiter[0] ?? 0;
  for (let at = bytes.indexOf(first, from); at >= 0; at = bytes.indexOf(first, at + 1)) {
    let matched = 1;
    while (matched < delimiter.length && bytes[at + matched] === delimiter[matched]) matched += 1;
    if (matched === delimiter.length) return at + matched;
  }
  return undefined;
}

/**
 * Returns the frame size according to its length field. `at` is the offset of that field, and `adds` corrects its
 * value. The result has the same meaning as that of `#measure`.
 */
function readLength(field: LengthField, bytes: Uint8Array, start: number): number | string | undefined {
  const { at = 0, digits, adds = 0 } = field;
  const header = at + (digits ?? field.bytes ?? 0);
  if (bytes.length - start < header) return undefined;
  const value =
    digits === undefined
      ? readBinary(bytes, start + at, start + header, field.littleEndian === true)
      : readDigits(bytes, start + at, start + header);
  if (value === undefined) return 'the length field has other characters than digits';
  return value + adds < 0 ? `the length field says ${value}, which is less than the header` : header + value + adds;
}

function readBinary(bytes: Uint8Array, start: number, end: number, isLittleEndian: boolean): number {
  let value = 0;
  for (let at = start; at < end; at += 1) {
    value = value * 256 + (bytes[isLittleEndian ? end - 1 - at + start : at] ?? 0);
  }
  return value;
}

function readDigits(bytes: Uint8Array, start: number, end: number): number | undefined {
  let value = 0;
  for (let at = start; at < end; at += 1) {
    const digit = (bytes[at] ?? 0) - 0x30;
    if (digit < 0 || digit > 9) return undefined;
    value = value * 10 + digit;
  }
  return value;
}

function measureWithCallback(measure: NonNullable<Framing['measure']>, bytes: Uint8Array): number | string | undefined {
  try {
    const size = measure(bytes);
    if (size === undefined || (Number.isInteger(size) && size > 0)) return size;
    return 'frame.measure must return a positive integer, or undefined while it needs more bytes';
  } catch (error) {
    return `frame.measure failed: ${errorText(error)}`;
  }
}
