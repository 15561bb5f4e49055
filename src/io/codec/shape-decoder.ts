/**
 * Decodes events that were sent by *shape*: the sender has defined their keys and types once, and now sends only the
 * leaves. After a two-byte header, such a value has three sections. The *columns* have a fixed size: numbers, booleans
 * and the lengths of strings. The *run* holds the short Latin-1 strings back to back. The *tail* holds the other
 * strings, whose column is `inTailMark`, and the leaves of type `any`.
 */
import { generate } from './generate.ts';
import { layoutOf, type ObjectShape, type ShapeLayout, type ShapeNode, inTailMark } from './shape.ts';
import { anyTag } from './shape-encoder.ts';

/** Reads one value of a shape from `start` to `end`; `undefined` when the bytes are malformed. */
export type ShapeReader = (bytes: Uint8Array, start: number, end: number, tail: TailReader) => unknown;

/**
 * Decodes values of one shape: with an interpreting loop at first, and with generated code once the shape has been seen
 * often enough. Where code generation is forbidden, the loop decodes all values. Both give the same results.
 */
export class ShapeDecoder {
  readonly #shape: ObjectShape;
  readonly #layout: ShapeLayout;
  #readsUntilCompile: number;
  #compiledReader: ShapeReader | undefined;

  /** `canGenerateCode` allows code generation at run time. */
  constructor(shape: ObjectShape, canGenerateCode: boolean) {
    this.#shape = shape;
    this.#layout = layoutOf(shape);
    this.#readsUntilCompile = canGenerateCode ? compileThreshold : Number.POSITIVE_INFINITY;
  }

  read(bytes: Uint8Array, start: number, end: number, tail: TailReader): unknown {
    tail.setBytes(bytes);
    if (this.#compiledReader !== undefined) return this.#compiledReader(bytes, start, end, tail);
    this.#readsUntilCompile -= 1;
    if (this.#readsUntilCompile <= 0) this.#compiledReader = this.#generate();
    return readByLoop(this.#shape, this.#layout, { bytes, start, end, tail });
  }

  #generate(): ShapeReader | undefined {
    try {
      return generateReader(this.#shape);
    } catch {
      // A policy that was set later forbids generated code. The loop gives the same result, only slower.
      this.#readsUntilCompile = Number.POSITIVE_INFINITY;
      return undefined;
    }
  }
}

type Unpack = (bytes: Uint8Array, start: number, end: number) => unknown;

/**
 * Reads the tail of a value with bounds checks. `isDone` is true if the tail was valid and has been read completely.
 */
export class TailReader {
  readonly #unpack: Unpack;
  #view: DataView = new DataView(new ArrayBuffer(0));
  #bytes: Uint8Array = noBytes;
  #at = 0;
  #end = 0;
  #ok = true;

  /** `unpack` decodes a nested MessagePack value, and throws `invalid-value`. */
  constructor(unpack: Unpack) {
    this.#unpack = unpack;
  }

  /** A view of the current bytes, for reading numbers. */
  get view(): DataView {
    return this.#view;
  }

  /**
   * Sets the buffer that holds the next value. Its view is cached, because many values share a buffer, and creating a
   * view takes longer than reading a value.
   */
  setBytes(bytes: Uint8Array): void {
    if (bytes === this.#bytes) return;
    this.#bytes = bytes;
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  }

  /** Drops the reference to the bytes of the last value. */
  release(): void {
    this.setBytes(noBytes);
    this.begin(0, 0);
  }

  /** Starts to read a tail within the bytes that `setBytes` has set. */
  begin(start: number, end: number): void {
    this.#at = start;
    this.#end = end;
    this.#ok = true;
  }

  get isDone(): boolean {
    return this.#ok && this.#at === this.#end;
  }

  text(): string {
    const start = this.#skipLengthPrefixed();
    return start < 0 ? '' : utf8Slice.call(this.#bytes, start, this.#at);
  }

  any(): unknown {
    if (this.#at >= this.#end) return this.#fail();
    const tag = this.#bytes[this.#at++];
    if (tag === anyTag.null) return null;
    if (tag === anyTag.undefined) return undefined;
    if (tag === anyTag.false || tag === anyTag.true) return tag === anyTag.true;
    if (tag === anyTag.float) return this.#float();
    if (tag === anyTag.text) return this.text();
    return tag === anyTag.value ? this.#value() : this.#fail();
  }

  #float(): unknown {
    if (this.#end - this.#at < 8) return this.#fail();
    this.#at += 8;
    return this.#view.getFloat64(this.#at - 8);
  }

  #value(): unknown {
    const bytes = this.#bytes;
    const start = this.#skipLengthPrefixed();
    const end = this.#at;
    return start < 0 ? undefined : this.#unpack(bytes, start, end);
  }

  /** Reads a varint length and skips that many bytes. Returns their start offset, or -1 on failure. */
  #skipLengthPrefixed(): number {
    let length = 0;
    for (let shift = 0; shift < 28 && this.#at < this.#end; shift += 7) {
      const byte = this.#bytes[this.#at++] ?? 0;
      length |= (byte & 0x7f) << shift;
      if (byte >= 0x80) continue;
      if (length > this.#end - this.#at) break;
      this.#at += length;
      return this.#at - length;
    }
    this.#fail();
    return -1;
  }

  #fail(): undefined {
    this.#ok = false;
    this.#at = this.#end;
    return undefined;
  }
}

/**
 * Generates the reader of a validated shape. Throws where code generation is forbidden.
 *
 * In the generated code, `b` is the bytes, `d` their view, and `s` and `e` the start and end. The first string has the
 * length `n0` (from its column) and ends at offset `q0` of the run, the second has `n1` and `q1`, and so on.
 */
export function generateReader(shape: ObjectShape): ShapeReader {
  const { leaves, fixedBytes } = layoutOf(shape);
  const stringLeaves = leaves.filter(({ kind }) => kind === 'text');
  const lines = [`if (e - s < ${fixedBytes}) return undefined;`];
  stringLeaves.forEach(({ offset }, index) => {
    const before = index === 0 ? '0' : `q${index - 1}`;
    lines.push(
      `const n${index} = b[s + ${offset}], q${index} = n${index} === ${inTailMark} ? ${before} : ${before} + n${index};`,
    );
  });
  const runLength = stringLeaves.length === 0 ? '0' : `q${stringLeaves.length - 1}`;
  lines.push(`const from = s + ${fixedBytes}, to = from + ${runLength};`, 'if (to > e) return undefined;');
  if (stringLeaves.length > 0) lines.push('const run = latin1Slice.call(b, from, to);');
  lines.push('tail.begin(to, e);', `const v = ${literalOf(shape, { offsets: leaves.map(({ offset }) => offset) })};`);
  lines.push('return tail.isDone ? v : undefined;');
  const source = `return function read(b, s, e, tail) {\nconst d = tail.view;\n${lines.join('\n')}\n};`;
  return generate<ShapeReader>(source, { latin1Slice });
}

/**
 * How often a shape must be seen before its reader is generated. Generating it takes as long as reading a hundred
 * values with the loop.
 */
const compileThreshold = 8;

const noBytes = new Uint8Array(0);
const { latin1Slice, utf8Slice } = Buffer.prototype;

/**
 * The progress of `literalOf` through a shape: the indexes of the next leaf and of the next string. Both start at 0.
 */
interface Cursor {
  readonly offsets: readonly number[];
  leafIndex?: number;
  text?: number;
}

/**
 * Generates the expression that reads one node of a shape. An object becomes a literal, whose properties JavaScript
 * evaluates in order, so the tail is read in the order in which it was written. A key `__proto__` would set the
 * prototype, but `readShape` has rejected it.
 */
function literalOf(node: ShapeNode, cursor: Cursor): string {
  if (typeof node === 'object') {
    const parts = node.keys.map(
      (key, index) => `${JSON.stringify(key)}: ${literalOf(node.nodes[index] ?? 'any', cursor)}`,
    );
    return `{${parts.join(', ')}}`;
  }
  const leafIndex = cursor.leafIndex ?? 0;
  const offset = cursor.offsets[leafIndex];
  cursor.leafIndex = leafIndex + 1;
  if (node === 'int') return `d.getInt32(s + ${offset})`;
  if (node === 'float') return `d.getFloat64(s + ${offset})`;
  if (node === 'flag') return `b[s + ${offset}] === 1`;
  if (node === 'any') return 'tail.any()';
  const stringIndex = cursor.text ?? 0;
  cursor.text = stringIndex + 1;
  return `n${stringIndex} === ${inTailMark} ? tail.text() : run.slice(${stringIndex === 0 ? 0 : `q${stringIndex - 1}`}, q${stringIndex})`;
}

interface ReadInput {
  readonly bytes: Uint8Array;
  readonly start: number;
  readonly end: number;
  readonly tail: TailReader;
}

function readByLoop(shape: ObjectShape, layout: ShapeLayout, input: ReadInput): unknown {
  const { bytes, start, end, tail } = input;
  const { view } = tail;
  const { leaves, fixedBytes } = layout;
  if (end - start < fixedBytes) return undefined;
  let at = start + fixedBytes;
  let runEnd = at;
  for (const { kind, offset } of leaves) {
    const length = kind === 'text' ? (bytes[start + offset] ?? 0) : 0;
    if (length !== inTailMark) runEnd += length;
  }
  if (runEnd > end) return undefined;
  tail.begin(runEnd, end);
  let leafIndex = 0;
  const readText = (offset: number): string => {
    const length = bytes[start + offset] ?? 0;
    if (length === inTailMark) return tail.text();
    at += length;
    return latin1Slice.call(bytes, at - length, at);
  };
  const readNode = (node: ShapeNode): unknown => {
    if (typeof node === 'object') {
      const object: Record<string, unknown> = {};
      for (const [index, key] of node.keys.entries()) object[key] = readNode(node.nodes[index] ?? 'any');
      return object;
    }
    const offset = leaves[leafIndex]?.offset ?? 0;
    leafIndex += 1;
    if (node === 'int') return view.getInt32(start + offset);
    if (node === 'float') return view.getFloat64(start + offset);
    if (node === 'flag') return bytes[start + offset] === 1;
    return node === 'text' ? readText(offset) : tail.any();
  };
  const value = readNode(shape);
  return tail.isDone ? value : undefined;
}
