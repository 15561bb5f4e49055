import { bytesToText } from '../../base/text.ts';
import { malformed } from './data-codec.ts';
import { type TokenLayout, tokenToLayout } from './msgpack-scan.ts';

/**
 * For each *token*, the type byte that begins a MessagePack value, what follows it. `valuesPerUnit` is 1 for an array,
 * 2 for a map, and 0 if the length counts bytes.
 */
const layouts = Array.from({ length: 256 }, (_, token): TokenLayout => {
  // One literal gives all layouts the same shape, so V8 reads them faster.
  const { lengthBytes, length, fixedBytes, valuesPerUnit } = tokenToLayout(token);
  return { lengthBytes, length, fixedBytes, valuesPerUnit };
});
/** The extension for a `Set`, whose items follow as a list. */
const setType = 0x73;

/**
 * Navigates plain MessagePack without decoding it. To save time, it leaves the checks of `MsgpackScanner` to whoever
 * decodes a part. Each method throws `invalid-value` if the bytes are truncated.
 */
export class MsgpackCursor {
  readonly #bytes: Uint8Array;
  #offset: number;

  constructor(bytes: Uint8Array, offset: number) {
    this.#bytes = bytes;
    this.#offset = offset;
  }

  /** Offset of the next value. */
  get offset(): number {
    return this.#offset;
  }

  /** Skips `count` whole values. */
  skip(count = 1): void {
    this.#advance(count, true);
  }

  /** Moves to the first item of an array, and returns the number of items. Any other value is skipped, and gives 0. */
  enterList(): number {
    return this.#enter(1);
  }

  /**
   * Iterates over an object, and yields each of the given field names with the cursor at its value. The caller MUST
   * consume that value. Anything other than an object is skipped.
   */
  *findFields(names: readonly string[]): Generator<string, void> {
    for (let left = this.#enter(2); left > 0; left -= 2) {
      const start = this.#offset + 1 + this.#layout().lengthBytes;
      this.skip();
      const name = bytesToText(this.#bytes.subarray(start, this.#offset));
      if (names.includes(name)) yield name;
      else this.skip();
    }
  }

  #enter(valuesPerUnit: number): number {
    if (this.#layout().valuesPerUnit === valuesPerUnit) return this.#advance(1, false);
    this.skip();
    return 0;
  }

  #layout(): TokenLayout {
    return layouts[this.#bytes[this.#offset] ?? layouts.length] ?? throwTruncated();
  }

  /**
   * Advances over whole values, or over a single token if `isWhole` is false. Returns the number of keys and values
   * that remain to be read.
   */
  #advance(count: number, isWhole: boolean): number {
    const bytes = this.#bytes;
    let at = this.#offset;
    let pendingValues = count;
    while (pendingValues > 0) {
      const token = bytes[at++] ?? throwTruncated();
      const layout = layouts[token] ?? throwTruncated();
      let { length } = layout;
      for (let index = layout.lengthBytes; index > 0; index -= 1) length = length * 256 + (bytes[at++] ?? 0);
      // A token completes one value and adds its children. The header of a `Set` completes nothing, because its list
      // follows.
      if (token !== 0xd4 || bytes[at] !== setType) pendingValues += length * layout.valuesPerUnit - 1;
      if (layout.valuesPerUnit === 0) at += layout.fixedBytes + length;
      if (!isWhole) break;
    }
    if (at > bytes.length) throwTruncated();
    this.#offset = at;
    return pendingValues;
  }
}

function throwTruncated(): never {
  throw malformed('application/msgpack', 'it ends too early');
}
