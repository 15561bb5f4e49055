import { emptyBytes, retainedBytesMax } from '../../base/bytes.ts';
import type { Codec } from './api.ts';
import { generate } from './generate.ts';
import { LeafReader } from './leaf-reader.ts';
import { plainByte } from './msgpack-forms.ts';
import { looksLikeBuffer, RawReader } from './raw-values.ts';

/** Returns the value if the bytes match one specific layout, and otherwise `undefined`. */
type LayoutReader = (reader: LeafReader) => unknown;

type StoredCodec = Pick<Codec, 'decode'>;

const layoutsMax = 16;
/**
 * Number of values that match no layout before the first one is compiled. The threshold doubles each time, so irregular
 * values cost little.
 */
const initialMissThreshold = 64;
const missThresholdMax = 0x1_0000;
/** Larger or more deeply nested values get no compiled reader. */
const valueBytesMax = 2048;
const depthMax = 8;

/**
 * Speeds up the decoding of the events stored in streams. These are plain MessagePack with all their keys, because each
 * must be readable on its own. Most have the same *layout*: they differ only in their leaves, such as numbers and
 * strings. So a reader is compiled for each frequent layout, which compares the bytes of the keys and decodes only the
 * leaves. A value that is just a Buffer is copied by `RawReader`. All other values go to the codec.
 */
export class LayoutDecoder {
  readonly #codec: StoredCodec;
  readonly #reader = new LeafReader();
  readonly #bufferReader = new RawReader();
  /** The compiled readers, newest first. */
  #layouts: readonly LayoutReader[] = [];
  #misses = 0;
  /**
   * Number of unmatched values at which the next layout is compiled. It is infinite if code generation is not allowed
   * (`canGenerateCode` is false).
   */
  #missThreshold: number;

  constructor(codec: StoredCodec, canGenerateCode: boolean) {
    this.#codec = codec;
    this.#missThreshold = canGenerateCode ? initialMissThreshold : Number.POSITIVE_INFINITY;
  }

  /** Like `Codec.decode`, for the bytes from `start` to `end`. */
  decode(bytes: Uint8Array, start: number, end: number): unknown {
    // The first byte names the encoding, and `plainByte` is plain MessagePack.
    //
    // Both readers keep a reference to their last input, which must not keep a large buffer alive. A buffer above
    // `retainedBytesMax` is therefore not given to `RawReader`, and `LeafReader` is reset after reading it.
    const isRaw = bytes[start] === plainByte && looksLikeBuffer(bytes, start, end) && bytes.length <= retainedBytesMax;
    const raw = isRaw ? this.#bufferReader.read(bytes, start, end) : undefined;
    if (raw !== undefined) return raw;
    const reader = this.#reader;
    for (const layout of this.#layouts) {
      reader.open(bytes, start, end);
      const value = layout(reader);
      if (bytes.length > retainedBytesMax) reader.open(emptyBytes, 0, 0);
      if (value !== undefined) return value;
    }
    const valueBytes = bytes.subarray(start, end);
    const value = this.#codec.decode(valueBytes);
    this.#misses += 1;
    if (this.#misses >= this.#missThreshold) this.#compileLayout(valueBytes);
    return value;
  }

  #compileLayout(bytes: Uint8Array): void {
    this.#misses = 0;
    this.#missThreshold = Math.min(missThresholdMax, this.#missThreshold * 2);
    if (bytes[0] !== plainByte || bytes.length > valueBytesMax) return;
    const layout = new LayoutCompiler(bytes).compile();
    if (layout !== undefined) this.#layouts = [layout, ...this.#layouts].slice(0, layoutsMax);
  }
}

/**
 * Generates the source of a `LayoutReader` from one sample value that the codec has accepted. For each leaf, the
 * generated code first compares the fixed bytes before it (container headers and keys) with those of the sample, and
 * then reads the leaf. It returns `undefined` at the first difference.
 */
class LayoutCompiler {
  readonly #reader = new LeafReader();
  readonly #lines: string[] = [];
  /** Offset of the first byte that no generated line covers yet. */
  #uncoveredAt = 0;

  constructor(bytes: Uint8Array) {
    this.#reader.open(bytes, 1, bytes.length);
  }

  compile(): LayoutReader | undefined {
    const value = this.#compileValue(0);
    if (value === undefined) return undefined;
    const trailingBytes = this.#emitComparison(this.#reader.at);
    return generate<LayoutReader>(
      `return (reader) => { const { view, end } = reader; let at; ${this.#lines.join('\n')} if (at + ${trailingBytes} === end) return ${value}; };`,
    );
  }

  /** Returns the source expression for the next value, or `undefined` if no reader can be compiled for it. */
  #compileValue(depth: number): string | undefined {
    const reader = this.#reader;
    const { at, view } = reader;
    const kind = view.getUint8(at);
    // MessagePack types: 0x80 to 0x8f are short maps, 0x90 to 0x9f short arrays, 0xdc is array16 and 0xde is map16.
    const has16BitCount = kind === 0xdc || kind === 0xde;
    if (has16BitCount || (kind >= 0x80 && kind < 0xa0)) {
      reader.at = at + (has16BitCount ? 3 : 1);
      const count = has16BitCount ? view.getUint16(at + 1) : kind & 0x0f;
      return depth < depthMax ? this.#compileItems(count, kind === 0xde || kind < 0x90, depth + 1) : undefined;
    }
    if (reader.readLeaf(at) === undefined) return undefined;
    const offset = this.#emitComparison(at);
    this.#lines.push(`const value${at} = reader.readLeaf(at + ${offset}); if (value${at} === undefined) return;`);
    this.#uncoveredAt = reader.at;
    return `value${at}`;
  }

  #compileItems(count: number, isObject: boolean, depth: number): string | undefined {
    const items: string[] = [];
    for (let index = 0; index < count; index += 1) {
      const key = isObject ? this.#reader.readLeaf(this.#reader.at) : '';
      if (typeof key !== 'string' || key === '__proto__') return undefined;
      const value = this.#compileValue(depth);
      if (value === undefined) return undefined;
      items.push(isObject ? `${JSON.stringify(key)}: ${value}` : value);
    }
    return isObject ? `{ ${items.join(', ')} }` : `[${items.join(', ')}]`;
  }

  /**
   * Generates a line that compares the fixed bytes between the last leaf and `end` with those of the sample. It
   * compares four at a time, so the last comparison may overlap the previous one. Returns the number of those bytes.
   */
  #emitComparison(end: number): number {
    const { view } = this.#reader;
    const length = end - this.#uncoveredAt;
    const [method, step] = length < 4 ? (['getUint8', 1] as const) : (['getInt32', 4] as const);
    const tests = [`at + ${length} > end`];
    for (let done = 0; done < length; done += step) {
      const offset = Math.min(done, length - step);
      tests.push(`view.${method}(at + ${offset}) !== ${view[method](this.#uncoveredAt + offset)}`);
    }
    this.#lines.push(`at = reader.at; if (${tests.join(' || ')}) return;`);
    return length;
  }
}
