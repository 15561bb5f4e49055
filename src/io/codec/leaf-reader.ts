import { emptyBytes } from '../../base/bytes.ts';
import { bytesToText } from '../../base/text.ts';

/** Strings up to this length are built directly, which is cheaper than calling the UTF-8 decoder. */
const shortStringMax = 24;

/** Reads the common scalar values of MessagePack: numbers, strings of up to 255 bytes, booleans and null. */
export class LeafReader {
  bytes: Uint8Array = emptyBytes;
  view: DataView = new DataView(new ArrayBuffer(0));
  at = 0;
  end = 0;

  open(bytes: Uint8Array, start: number, end: number): void {
    if (bytes !== this.bytes) {
      this.bytes = bytes;
      this.view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    }
    this.at = start;
    this.end = end;
  }

  /**
   * Reads the value at `at`, and advances `this.at` past it. Returns `undefined` for any other kind of value, or a
   * truncated one.
   */
  readLeaf(at: number): unknown {
    if (at >= this.end) return undefined;
    const kind = this.view.getUint8(at);
    this.at = at + 1;
    // The type byte itself holds a small positive integer, a small negative one, or the length of a short string.
    if (kind < 0x80) return kind;
    if (kind >= 0xe0) return kind - 0x100;
    if (kind >= 0xa0 && kind < 0xc0) return this.#string(at + 1, kind - 0xa0);
    this.at += payloadBytes[kind] ?? 0;
    return this.at > this.end ? undefined : this.#readFixedSize(kind, at + 1);
  }

  #readFixedSize(kind: number, at: number): unknown {
    const { view } = this;
    switch (kind) {
      case 0xcb:
        return view.getFloat64(at);
      case 0xcc:
        return view.getUint8(at);
      case 0xcd:
        return view.getUint16(at);
      case 0xce:
        return view.getUint32(at);
      case 0xd0:
        return view.getInt8(at);
      case 0xd1:
        return view.getInt16(at);
      case 0xd2:
        return view.getInt32(at);
      case 0xd9:
        return this.#string(at + 1, view.getUint8(at));
      case 0xc0:
        return null;
      case 0xc2:
        return false;
      case 0xc3:
        return true;
      default:
        return undefined;
    }
  }

  #string(start: number, length: number): string | undefined {
    const end = start + length;
    if (end > this.end) return undefined;
    this.at = end;
    const codes = codeLists[length];
    const { bytes } = this;
    if (codes !== undefined) {
      let combinedBits = 0;
      for (let index = 0; index < length; index += 1) {
        const code = bytes[start + index] ?? 0;
        codes[index] = code;
        combinedBits |= code;
      }
      // No byte has its top bit set, so the string is ASCII.
      if (combinedBits < 0x80) return String.fromCharCode.apply(undefined, codes);
    }
    const text = bytesToText(bytes.subarray(start, end));
    // Decoders treat invalid UTF-8 differently, so leave it to the general MessagePack decoder.
    return text.includes('\u{fffd}') ? undefined : text;
  }
}

/** Reusable arrays of character codes, one for each string length. */
const codeLists = Array.from({ length: shortStringMax + 1 }, (_, length) => Array.from({ length }, () => 0));

/**
 * Number of fixed bytes that follow each MessagePack type byte: float64 (0xcb), the integers, and the length of str8
 * (0xd9).
 */
const payloadBytes = new Uint8Array(256);
payloadBytes.set([8, 1, 2, 4, 0, 1, 2, 4], 0xcb);
payloadBytes[0xd9] = 1;
