import { encode, type Token, Tokenizer, Type } from 'cborg';
import { bytesToBase64 } from '../../../base/base64.ts';
import { isBytes } from '../../../base/data.ts';
import { errorText } from '../../../base/errors.ts';

/** Maximum nesting depth, the same as for JSON. */
const depthMax = 32;
/** Maximum number of items. One byte of CBOR can encode an object, which costs about 64 bytes of memory. */
const itemsMax = 65_536;

/**
 * Decodes CBOR (RFC 8949) to the equivalent JSON value, or returns an error message. Byte strings become base64,
 * numeric keys and integers above 2^53 become strings, and NaN becomes `null`. Tags are ignored, except for bignums and
 * decimal fractions.
 */
export function readCbor(bytes: Uint8Array): { readonly value: unknown } | string {
  try {
    const reader = new CborReader(bytes);
    const value = reader.read(reader.next(), 0);
    return reader.isDone ? { value } : 'not CBOR: bytes follow its end';
  } catch (error) {
    return `not CBOR: ${errorText(error).replace('CBOR decode error: ', '')}`;
  }
}

/** Encodes a JSON value as CBOR. */
export function valueToCbor(value: unknown): Uint8Array {
  return encode(value);
}

/** Decoder with limits on depth and size. The library has no such limits, so it is used only as a tokenizer. */
class CborReader {
  readonly #tokens: Tokenizer;
  #itemsLeft = itemsMax;

  constructor(bytes: Uint8Array) {
    this.#tokens = new Tokenizer(bytes, { allowBigInt: true, allowIndefinite: true, allowUndefined: true });
  }

  get isDone(): boolean {
    return this.#tokens.done();
  }

  next(): Token {
    this.#itemsLeft -= 1;
    if (this.#itemsLeft < 0) throw new RangeError(`it has more than ${itemsMax} items`);
    if (this.isDone) throw new RangeError('it ends too early');
    return this.#tokens.next();
  }

  read(token: Token, depth: number): unknown {
    const value: unknown = token.value;
    const { type } = token;
    if (type === Type.break) throw new RangeError('an end mark is out of place');
    // A terminal token is a whole value, such as a number or a string.
    if (type.terminal) return toPlain(value);
    if (depth >= depthMax) throw new RangeError(`it is nested deeper than ${depthMax}`);
    if (type === Type.tag) return this.#readTagged(Number(value), depth + 1);
    if (type === Type.array) return this.#readItems(Number(value), (item) => this.read(item, depth + 1));
    return Object.fromEntries(this.#readItems(Number(value), (key) => this.#readEntry(key, depth + 1)));
  }

  #readItems<Item>(count: number, read: (first: Token) => Item): Item[] {
    const items: Item[] = [];
    while (items.length < count) {
      const token = this.next();
      // A list of indefinite length has the count `Infinity`, and ends with a break token.
      if (token.type === Type.break && count === Infinity) break;
      items.push(read(token));
    }
    return items;
  }

  #readEntry(token: Token, depth: number): readonly [string, unknown] {
    const key = this.read(token, depth);
    if (typeof key !== 'string' && typeof key !== 'number') throw new RangeError('a key is not a string or number');
    return [String(key), this.read(this.next(), depth)];
  }

  #readTagged(tag: number, depth: number): unknown {
    const token = this.next();
    const bytes: unknown = token.value;
    // Tags 2 and 3 are positive and negative bignums, and tag 4 is a decimal fraction, `[exponent, mantissa]`.
    if ((tag === 2 || tag === 3) && isBytes(bytes)) {
      if (bytes.length > 32) throw new RangeError('an integer has more than 32 bytes');
      const whole = bytes.reduce((sum, byte) => sum * 256n + BigInt(byte), 0n);
      return toPlain(tag === 2 ? whole : -1n - whole);
    }
    const value = this.read(token, depth);
    if (tag !== 4 || !Array.isArray(value)) return value;
    return toPlain(Number(`${String(value[1])}e${String(value[0])}`));
  }
}

function toPlain(value: unknown): unknown {
  if (typeof value === 'bigint') return Number.isSafeInteger(Number(value)) ? Number(value) : String(value);
  if (typeof value === 'number') return Number.isFinite(value) ? value : null;
  return isBytes(value) ? bytesToBase64(value) : (value ?? null);
}
