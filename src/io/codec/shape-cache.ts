import type { ByteWriter } from '../../base/bytes.ts';
import {
  describeShape,
  isPlainObject,
  joinShapes,
  type ObjectShape,
  shapesMax,
  shapeToBytes,
  signatureOf,
} from './shape.ts';
import { generateWriter, encodedBytesMax, type ShapeWriter, TailWriter } from './shape-encoder.ts';
import { FastPathGate } from './fast-path-gate.ts';

/** The encoder that owns a `ShapeCache`. */
export interface ShapeCacheHost {
  /**
   * Adds a definition, which is sent to each peer before any value that needs it. Returns the number of definitions.
   */
  define(bytes: Uint8Array): number;
  /** False for a value that must be converted or rejected, which no shape can write. */
  isData(value: unknown): boolean;
  /** Encodes a value that was checked to be data, in a form that needs no definitions. */
  pack(value: unknown): Uint8Array;
}

/**
 * Speeds up the encoding of events by compiling a writer for each frequent *shape*: the keys of an object with the
 * types of their values, such as `{ id: text, power: float }`. A shape is sent to peers once under a number, and later
 * values carry only that number and their leaves. The *signature* of a shape is its keys without the types. The *tail*
 * is the end of an encoded value, which holds long strings and untyped leaves.
 *
 * A value is first tried with the writer of the previous value, and then with the writers that have the same first key.
 * If none accepts it, its shape is computed. A shape that repeats gets a number and a writer. A known shape whose
 * fields turn out to have other types gets a wider writer under a new number. Once all numbers are used, other values
 * are encoded without shapes.
 */
export class ShapeCache {
  readonly #host: ShapeCacheHost;
  readonly #tail: TailWriter;
  /** Shapes that have no number yet, by signature. */
  readonly #candidates = new Map<string, CandidateShape>();
  /** The widest numbered shape of each signature. */
  readonly #shapes = new Map<string, KnownShape>();
  /** The numbered shapes for each first key, with recently used ones first. */
  readonly #byFirstKey = new Map<string, KnownShape[]>();
  /** The shape of the last value that was written. */
  #last: KnownShape | undefined;
  #shapeCount = 0;
  /** Turns the computation of shapes mostly off while it keeps failing. */
  readonly #gate = new FastPathGate(failuresMax);
  #canGenerateCode = true;

  constructor(host: ShapeCacheHost) {
    this.#host = host;
    this.#tail = new TailWriter((value) => host.pack(value));
  }

  /** Number of definitions that a receiver of the last written value needs. */
  get needed(): number {
    return this.#last?.definitionsNeeded ?? 0;
  }

  /**
   * Writes a value at the end of `writer`. Returns false, with nothing written, when no shape fits. MUST NOT be called
   * from a getter of a value that is being written.
   */
  write(value: unknown, writer: ByteWriter): boolean {
    const last = this.#last;
    if (last !== undefined && this.#writeAs(last, value, writer)) return true;
    // Only plain objects have shapes. A loop over the keys of a typed array would visit each byte.
    return isPlainObject(value) && this.#search(value, writer);
  }

  #search(value: object, writer: ByteWriter): boolean {
    const shapesWithKey = this.#byFirstKey.get(firstKeyOf(value)) ?? noShapes;
    for (let index = 0; index < shapesWithKey.length && index < triesMax; index += 1) {
      const shape = shapesWithKey[index];
      if (shape === undefined || shape === this.#last || !this.#writeAs(shape, value, writer)) continue;
      shapesWithKey.splice(index, 1);
      shapesWithKey.unshift(shape);
      this.#last = shape;
      return true;
    }
    // Computing a shape is expensive, and never succeeds for objects that are used as maps, whose keys keep changing.
    // After many failures in a row, the gate therefore allows it only occasionally.
    const found = this.#canGenerateCode && this.#gate.isWorthTrying() ? this.#learn(value) : undefined;
    if (found === undefined || !this.#writeAs(found, value, writer)) return false;
    this.#last = found;
    this.#gate.succeed();
    return true;
  }

  /** Tries to write a value with one shape. Its writer returns the end offset, or -1 if the value does not fit. */
  #writeAs(shape: KnownShape, value: unknown, writer: ByteWriter): boolean {
    const tail = this.#tail;
    const at = writer.open(shape.bytesMax);
    const { buffer } = writer;
    tail.begin(buffer);
    const end = shape.write(value, buffer, at, tail);
    if (end >= 0) writer.close(end);
    if (tail.length > 0) {
      if (end >= 0) writer.bytes(tail.written());
      tail.end();
    }
    return end >= 0;
  }

  #learn(value: object): KnownShape | undefined {
    if (!this.#host.isData(value)) return undefined;
    const valueShape = describeShape(value);
    if (valueShape === undefined) return undefined;
    const signature = signatureOf(valueShape);
    const known = this.#shapes.get(signature);
    if (known !== undefined) return this.#widen(known, valueShape, signature);
    const candidate = this.#candidates.get(signature) ?? { shape: valueShape, count: 0 };
    candidate.count += 1;
    candidate.shape = joinShapes(candidate.shape, valueShape);
    if (candidate.count >= compileThreshold) {
      this.#candidates.delete(signature);
      return this.#define(candidate.shape, signature);
    }
    if (this.#candidates.size >= candidatesMax) this.#candidates.clear();
    this.#candidates.set(signature, candidate);
    return undefined;
  }

  #widen(known: KnownShape, valueShape: ObjectShape, signature: string): KnownShape | undefined {
    const shape = joinShapes(known.shape, valueShape);
    // If the shape is unchanged, its writer fits and was just not among those tried.
    return shape === known.shape ? known : this.#define(shape, signature);
  }

  #define(shape: ObjectShape, signature: string): KnownShape | undefined {
    if (this.#shapeCount >= shapesMax) return undefined;
    const write = this.#generate(shape, this.#shapeCount);
    if (write === undefined) return undefined;
    const bytesMax = encodedBytesMax(shape);
    const known = { shape, write, bytesMax, definitionsNeeded: this.#host.define(shapeToBytes(shape)) };
    this.#shapeCount += 1;
    const firstKey = shape.keys[0] ?? '';
    const narrower = this.#shapes.get(signature);
    const shapesWithKey = (this.#byFirstKey.get(firstKey) ?? []).filter((other) => other !== narrower);
    this.#byFirstKey.set(firstKey, [known, ...shapesWithKey]);
    this.#shapes.set(signature, known);
    return known;
  }

  #generate(shape: ObjectShape, shapeNumber: number): ShapeWriter | undefined {
    try {
      return generateWriter(shape, shapeNumber);
    } catch {
      // Code generation has been forbidden since the codec was created, so stop learning shapes.
      this.#canGenerateCode = false;
      return undefined;
    }
  }
}

interface KnownShape {
  readonly shape: ObjectShape;
  readonly write: ShapeWriter;
  /** Maximum number of bytes that the writer stores directly, without the tail. */
  readonly bytesMax: number;
  /** Number of definitions up to and including that of this shape. */
  readonly definitionsNeeded: number;
}

interface CandidateShape {
  shape: ObjectShape;
  count: number;
}

/** How often a shape must be seen before it gets a number. By then most of its fields have shown their types. */
const compileThreshold = 4;
/** Maximum number of unnumbered shapes whose occurrences are counted. */
const candidatesMax = 256;
/** Maximum number of writers that are tried before the shape of a value is computed. */
const triesMax = 8;
/** Number of consecutive values without a shape after which shapes are only computed occasionally. */
const failuresMax = 1024;

const noShapes: KnownShape[] = [];

function firstKeyOf(value: object): string {
  for (const key in value) return key;
  return '';
}
