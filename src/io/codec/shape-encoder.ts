/**
 * Generates a specialized JavaScript encoder for each frequent *shape* of event. A shape is the keys of an object with
 * the types of its leaves, such as `{ id: text, power: float }`. Peers receive it once under a number, so that each
 * value needs only that number and its leaves.
 */
import { ByteWriter, emptyBytes, retainedBytesMax } from '../../base/bytes.ts';
import { checkFieldLimits } from './data-codec.ts';
import { generate } from './generate.ts';
import { layoutOf, type LeafKind, type ObjectShape, runStringMax, inTailMark } from './shape.ts';
import { isPackable } from './packable.ts';

/**
 * Writes a value of one shape at `at`. Returns the end offset, or -1 if the value does not fit the shape.
 *
 * The encoding is `form u8 = 3, shape u8, columns, run, tail`:
 * - The columns have a fixed-size part for each leaf, in order. `int` takes 4 bytes and `float` 8, both big-endian.
 *   `flag` takes one byte, 0 or 1. `text` takes one byte: its length in the run, or 255 if the string is in the tail.
 *   `any` takes none.
 * - The run holds the short Latin-1 strings, at one byte per character. A reader decodes it in one call and slices it.
 * - The tail holds the other strings (varint length, UTF-8) and the `any` leaves (see `anyTag`), in order.
 *
 * The generated code checks the keys, their order and number, and the type of every leaf. Keys appear in the code only
 * as JSON strings, and come only from this node's own values.
 */
export type ShapeWriter = (value: unknown, bytes: Uint8Array, at: number, tail: TailWriter) => number;

/**
 * Generates the writer of a shape. Throws where code cannot be generated.
 *
 * In the generated code, `v` is the value, `b` the output bytes and `d` their view. `p` is the end of the run so far.
 * For a string, `n` is its length and `or` the bitwise OR of its characters, which is below 256 for Latin-1.
 */
export function generateWriter(shape: ObjectShape, shapeNumber: number): ShapeWriter {
  const { leaves, fixedBytes } = layoutOf(shape);
  const source = new WriterSource(leaves.map(({ offset }) => offset));
  source.add(`let p = at + ${fixedBytes}, i = 0, n = 0, c = 0, or = 0;`);
  source.add(`b[at] = 3; b[at + 1] = ${shapeNumber};`);
  source.object('v', shape, 1);
  const keys = source.keyLists.map((_, index) => `const K${index} = keys[${index}];`).join('\n');
  const text = `${keys}\nreturn function write(v, b, at, tail) {\nconst d = tail.view;\n${source.text}\nreturn p;\n};`;
  return generate<ShapeWriter>(text, {
    keys: source.keyLists,
    prototypeOf: Object.getPrototypeOf,
    plain: Object.prototype,
  });
}

/** Maximum number of bytes that the writer of a shape stores directly, without the tail. */
export function encodedBytesMax(shape: ObjectShape): number {
  const { leaves, fixedBytes } = layoutOf(shape);
  return fixedBytes + leaves.filter(({ kind }) => kind === 'text').length * runStringMax;
}

/** The type tags that precede an `any` leaf. */
export const anyTag = {
  null: 0,
  undefined: 1,
  false: 2,
  true: 3,
  /** Eight bytes, big-endian. */
  float: 4,
  /** Varint length, UTF-8. */
  text: 5,
  /** Varint length, then a MessagePack value that needs no definitions. */
  value: 6,
} as const;

const tailBytes = 256;

/**
 * Writes the tail of a shape value: the strings and values of any length that do not fit into the columns and the run.
 */
export class TailWriter {
  #bytes = new ByteWriter(tailBytes);
  readonly #floatView = new DataView(new ArrayBuffer(8));
  readonly #floatBytes = new Uint8Array(this.#floatView.buffer);
  readonly #pack: (value: unknown) => Uint8Array;
  #viewedBytes: Uint8Array | undefined;
  #view: DataView = this.#floatView;

  /** `pack` encodes a valid value as MessagePack that needs no definitions. Its result is copied immediately. */
  constructor(pack: (value: unknown) => Uint8Array) {
    this.#pack = pack;
  }

  get length(): number {
    return this.#bytes.length;
  }

  /** A view of the output bytes, for writing numbers into the columns. */
  get view(): DataView {
    return this.#view;
  }

  /** Begins the tail of a value whose columns are in `bytes`. */
  begin(bytes: Uint8Array): void {
    this.#bytes.reset();
    if (bytes === this.#viewedBytes) return;
    this.#viewedBytes = bytes;
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  }

  /** Releases the buffers of a long value. */
  end(): void {
    if (this.#bytes.buffer.length > retainedBytesMax) this.#bytes = new ByteWriter(tailBytes);
    if ((this.#viewedBytes?.length ?? 0) > retainedBytesMax) this.begin(emptyBytes);
  }

  /** The tail so far; valid until the next write. */
  written(): Uint8Array {
    return this.#bytes.view();
  }

  /** Returns false for a string with a lone surrogate, which UTF-8 cannot hold. */
  text(value: string): boolean {
    const start = this.#bytes.length;
    this.#bytes.text(value);
    // The length takes at least one byte, and a lone surrogate two more than other characters. So ASCII skips the check.
    return this.#bytes.length - start < value.length + 3 || value.isWellFormed();
  }

  /** Writes an `any` leaf at nesting level `depth`. Returns false if it needs the general path. */
  any(value: unknown, depth: number): boolean {
    if (value === null || value === undefined) this.#bytes.u8(value === null ? anyTag.null : anyTag.undefined);
    else if (typeof value === 'boolean') this.#bytes.u8(value ? anyTag.true : anyTag.false);
    else if (typeof value === 'number') this.#float(value);
    else return typeof value === 'string' ? this.#text(value) : this.#value(value, depth);
    return true;
  }

  #float(value: number): void {
    this.#bytes.u8(anyTag.float);
    this.#floatView.setFloat64(0, value);
    this.#bytes.bytes(this.#floatBytes);
  }

  #text(value: string): boolean {
    this.#bytes.u8(anyTag.text);
    return this.text(value);
  }

  #value(value: unknown, depth: number): boolean {
    if (!isPackable(value, depth, checkFieldLimits)) return false;
    this.#bytes.u8(anyTag.value);
    this.#bytes.block(this.#pack(value));
    return true;
  }
}

/** Collects the source text of one writer. */
class WriterSource {
  readonly keyLists: (readonly string[])[] = [];
  readonly #offsets: readonly number[];
  readonly #prototypeOf = hasProtoProperty() ? protoProperty : prototypeCall;
  readonly #lines: string[] = [];
  #leafCount = 0;
  #variableCount = 0;

  constructor(offsets: readonly number[]) {
    this.#offsets = offsets;
  }

  get text(): string {
    return this.#lines.join('\n');
  }

  add(line: string): void {
    this.#lines.push(line);
  }

  object(name: string, shape: ObjectShape, depth: number): void {
    const keys = `K${this.keyLists.push(shape.keys) - 1}`;
    this.add(`if (typeof ${name} !== 'object' || ${name} === null || ${this.#prototypeOf(name)} !== plain) return -1;`);
    this.add(`i = 0; for (const k in ${name}) { if (k !== ${keys}[i]) return -1; i++; }`);
    this.add(`if (i !== ${shape.keys.length}) return -1;`);
    for (const [index, key] of shape.keys.entries()) {
      const node = shape.nodes[index] ?? 'any';
      this.#variableCount += 1;
      const item = `v${this.#variableCount}`;
      // Each field is read once, because a getter may return something else the next time.
      this.add(`const ${item} = ${name}[${JSON.stringify(key)}];`);
      if (typeof node === 'object') this.object(item, node, depth + 1);
      else this.#leaf(item, node, depth);
    }
  }

  #leaf(item: string, kind: LeafKind, depth: number): void {
    const at = `at + ${this.#offsets[this.#leafCount]}`;
    this.#leafCount += 1;
    this.add(leafSource[kind](item, at, depth));
  }
}

/**
 * Reads the prototype through `__proto__`, which V8 compiles to a check of the hidden class. Calling
 * `Object.getPrototypeOf` leaves compiled code, and takes a sixth of the time of a device event.
 */
const protoProperty = (name: string): string => `${name}.__proto__`;
const prototypeCall = (name: string): string => `prototypeOf(${name})`;

/** Whether `__proto__` exists. Node can be started without it (`--disable-proto`), and programs can delete it. */
function hasProtoProperty(): boolean {
  try {
    return generate<boolean>('return ({}).__proto__ === Object.prototype;');
  } catch {
    // Reading it throws, so it is not there.
    return false;
  }
}

type LeafSource = (item: string, at: string, depth: number) => string;

const leafSource: Readonly<Record<LeafKind, LeafSource>> = {
  int: (item, at) =>
    `if (typeof ${item} !== 'number' || (${item} | 0) !== ${item} || (${item} === 0 && 1 / ${item} < 0)) return -1;
d.setInt32(${at}, ${item});`,
  float: (item, at) => `if (typeof ${item} !== 'number') return -1;\nd.setFloat64(${at}, ${item});`,
  flag: (item, at) => `if (typeof ${item} !== 'boolean') return -1;\nb[${at}] = ${item} ? 1 : 0;`,
  // For short texts a loop takes a third of the time of a call to `encodeInto`.
  text: (item, at) => `if (typeof ${item} !== 'string') return -1;
n = ${item}.length; or = 256;
if (n <= ${runStringMax}) { or = 0; for (i = 0; i < n; i++) { c = ${item}.charCodeAt(i); or |= c; b[p + i] = c; } }
if (or < 256) { b[${at}] = n; p += n; } else { b[${at}] = ${inTailMark}; if (!tail.text(${item})) return -1; }`,
  any: (item, _at, depth) => `if (!tail.any(${item}, ${depth})) return -1;`,
};
