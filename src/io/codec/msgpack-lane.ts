/**
 * Encodes and decodes events for *lanes*, the long-lived streams of events from one node to another. Most events repeat
 * the same keys, so a lane sends the keys once as a *definition*, and later values refer to them by number. A
 * definition is either a *record*, which is the key list of one object, or a *shape*, which has the keys and types of a
 * whole value. A *self-contained* value needs no definition. The first byte of each value (its form byte) says which
 * encoding it uses.
 */
import { Packr } from 'msgpackr';
import { ByteReader, ByteWriter, retainedBytesMax } from '../../base/bytes.ts';
import { ClusterError } from '../../base/errors.ts';
import { isWellFormed } from '../../base/text.ts';
import { type LaneDecoder, type LaneEncoder, lentBytesMax } from './api.ts';
import { unwrapInstances } from './class-envelope.ts';
import { checkFieldLimits, malformed, toPackable } from './data-codec.ts';
import { gcTrigger } from './gc-trigger.ts';
import {
  type ByteRange,
  commonOptions,
  compiledByte,
  type MsgpackForms,
  pack,
  packInto,
  plainByte,
  sharedByte,
  toBufferRange,
  unpack,
} from './msgpack-forms.ts';
import {
  heapPerByteMax,
  inlineMode,
  MsgpackScanner,
  plainMode,
  type ScanMode,
  sharedRecordsMax,
} from './msgpack-scan.ts';
import { notRead, RecordReader } from './record-reader.ts';
import { RecordWriter } from './record-writer.ts';
import { isByteArray, looksLikeByteArray, RawReader, writeByteArray } from './raw-values.ts';
import { readShape, shapeMark, shapesMax } from './shape.ts';
import { ShapeCache } from './shape-cache.ts';
import { ShapeDecoder, TailReader } from './shape-decoder.ts';
import { type CheckFieldLimits, isPackable } from './packable.ts';

/**
 * The `LaneEncoder` of the built-in MessagePack codec. One instance serves all lanes to peers with the same
 * capabilities, so each value is encoded only once.
 *
 * It uses the first of these encodings that fits:
 * - a compiled shape, if the receivers can read shapes;
 * - records that are already defined, written by `RecordWriter`;
 * - msgpackr itself, which also defines new records.
 *
 * A *wide* object, which has more than a thousand fields, is written in a self-contained form instead.
 *
 * The definitions of shapes and records form one append-only sequence for all lanes. After each value,
 * `definitionsNeeded` is the number of definitions that a lane must have sent before it.
 *
 * A getter of the value may call this encoder again. A reusable buffer is therefore removed from its field while it is
 * in use, so that the nested call allocates its own.
 */
export class SharedEncoder implements LaneEncoder {
  readonly #definitions: Uint8Array[] = [];
  /** How often each key list has been seen, which decides when it becomes a numbered record. */
  readonly #keyListCounts = new Map<string, number>();
  readonly #codec: MsgpackForms;
  readonly #packr: Packr;
  readonly #shapes: ShapeCache | undefined;
  readonly #records = new RecordWriter();
  /** The buffer that short results of `encode` share. Bytes already written to it never change. */
  #block: ByteWriter | undefined;
  /** The reusable buffer of `encodeLent`. */
  #reusableBuffer: ByteWriter | undefined;
  /** True while a shape or record is being written. A getter of the value may reenter this encoder. */
  #isWriting = false;
  /** True if the most recently checked value contains an object with very many fields. */
  #isWide = false;
  /** Number of msgpackr's shared records that have been added to `#definitions`. */
  #definedRecordCount = 0;
  needed = 0;

  constructor(codec: MsgpackForms, hasShapes: boolean) {
    this.#codec = codec;
    this.#shapes = hasShapes
      ? new ShapeCache({
          define: (bytes) => this.#definitions.push(bytes),
          isData: (value) => isPackable(value, 0, checkFieldLimits),
          pack: (value) => codec.packTransient(value),
        })
      : undefined;
    const structures: string[][] = [];
    this.#packr = new Packr({
      ...commonOptions,
      structures,
      maxSharedStructures: sharedRecordsMax,
      maxOwnStructures: sharedRecordsMax,
      mapsAsObjects: false,
      // msgpackr numbers records only when this function exists.
      saveStructures: (saved) => this.#defineNewRecords(saved),
      // Only key lists that repeat get a number. Otherwise objects that are used as maps would use up all numbers.
      shouldShareStructure: (keys) => this.#isRepeated(keys),
    });
  }

  get definitionCount(): number {
    return this.#definitions.length;
  }

  definition(index: number): Uint8Array {
    const bytes = this.#definitions[index];
    if (bytes === undefined) throw new RangeError(`no definition ${index}`);
    return bytes;
  }

  encode(value: unknown): Uint8Array {
    // Short values share a block, because allocating an array for each takes ten times as long.
    const block = this.#block ?? new ByteWriter(blockBytes);
    // A getter of the value may call this encoder again; it must not write to the same block.
    this.#block = undefined;
    const start = block.length;
    const bytes = this.#tryFastPaths(value, block) ? block.buffer.subarray(start, block.length) : this.#pack(value);
    // Reuse the block only while half of it is free, and it has not grown large.
    if (block.length <= blockBytes / 2 && block.buffer.length <= retainedBytesMax) this.#block = block;
    return bytes;
  }

  encodeInto(value: unknown, writer: ByteWriter): void {
    if (this.#tryFastPaths(value, writer)) return;
    if (!isByteArray(value)) {
      this.#packInto(value, writer);
      return;
    }
    writeByteArray(value, writer);
    this.needed = 0;
  }

  encodeLent(value: unknown): Uint8Array {
    const writer = this.#reusableBuffer ?? new ByteWriter(blockBytes);
    this.#reusableBuffer = undefined;
    writer.reset();
    // Unlike `encodeInto`, do not use `writeByteArray`. This method encodes the values of calls, whose byte arrays must
    // each have their own memory, but the receiver places the arrays from `writeByteArray` in shared blocks.
    if (!this.#tryFastPaths(value, writer)) this.#packInto(value, writer);
    if (writer.length <= lentBytesMax && writer.buffer.length <= retainedBytesMax) this.#reusableBuffer = writer;
    return writer.view();
  }

  /** Writes a value that fits no shape and no known records. */
  #packInto(value: unknown, writer: ByteWriter): void {
    const data = this.#toCheckedData(value);
    if (this.#isWide) {
      writer.bytes(this.#packSelfContained(data));
      return;
    }
    packInto(this.#packr, data, sharedByte, writer);
    this.needed = this.#definitions.length;
  }

  /**
   * Writes a value as a shape or as known records. Returns false, with nothing written, if neither fits. It also does
   * so when a getter reenters it, because those writers handle only one value at a time.
   */
  #tryFastPaths(value: unknown, writer: ByteWriter): boolean {
    if (this.#isWriting) return false;
    this.#isWriting = true;
    try {
      if (this.#shapes?.write(value, writer) === true) {
        this.needed = this.#shapes.needed;
        return true;
      }
      if (!this.#records.write(value, writer)) return false;
      this.needed = this.#definitions.length;
      return true;
    } catch (error) {
      // A getter of the value threw.
      throw ClusterError.from(error, 'invalid-value');
    } finally {
      this.#isWriting = false;
    }
  }

  #pack(value: unknown): Uint8Array {
    const data = this.#toCheckedData(value);
    if (this.#isWide) return this.#packSelfContained(data);
    const bytes = pack(this.#packr, data, sharedByte);
    this.needed = this.#definitions.length;
    return bytes;
  }

  /** Validates a value and converts its class instances. Sets `#isWide` if it has an object with very many fields. */
  #toCheckedData(value: unknown): unknown {
    this.#isWide = false;
    return toPackable(value, this.#checkWide);
  }

  /** `toPackable` calls this only for an object with very many fields, or a very long field name. */
  readonly #checkWide: CheckFieldLimits = (name, count) => {
    checkFieldLimits(name, count);
    this.#isWide = true;
  };

  /**
   * Encodes a wide object as a map. For a new record, msgpackr allocates an object per field, which takes far longer.
   */
  #packSelfContained(value: unknown): Uint8Array {
    const bytes = this.#codec.pack(value);
    this.needed = 0;
    return bytes;
  }

  #defineNewRecords(structures: readonly unknown[]): boolean {
    for (; this.#definedRecordCount < structures.length; this.#definedRecordCount += 1) {
      const structure = structures[this.#definedRecordCount];
      const keys = Array.isArray(structure) ? structure.map(String) : [];
      this.#definitions.push(writeKeys(keys));
      this.#records.define(keys);
    }
    return true;
  }

  #isRepeated(keys: readonly string[]): boolean {
    if (keys.length > recordKeysMax) return false;
    const joinedKeys = keys.join('\u0000');
    if (joinedKeys.length > recordKeysLengthMax || !isWellFormed(joinedKeys)) return false;
    const count = (this.#keyListCounts.get(joinedKeys) ?? 0) + 1;
    if (this.#keyListCounts.size >= countedKeyListsMax) this.#keyListCounts.clear();
    this.#keyListCounts.set(joinedKeys, count);
    return count >= recordThreshold;
  }
}

/** The encoder for processes that may not generate code. Each value is self-contained. */
export class SelfContainedEncoder implements LaneEncoder {
  readonly definitionCount = 0;
  readonly needed = 0;
  readonly #codec: MsgpackForms;

  constructor(codec: MsgpackForms) {
    this.#codec = codec;
  }

  definition(index: number): Uint8Array {
    throw new RangeError(`no definition ${index}`);
  }

  encode(value: unknown): Uint8Array {
    return this.#codec.encode(value);
  }
}

/**
 * The `LaneDecoder` of the built-in MessagePack codec. It holds the definitions of one sender for that sender's
 * lifetime.
 */
export class SharedDecoder implements LaneDecoder {
  readonly #codec: MsgpackForms;
  readonly #canGenerateCode: boolean;
  readonly #scanner = new MsgpackScanner();
  readonly #structures: SharedStructures = [];
  /** Number of fields of each defined record. */
  readonly #recordSizes: number[] = [];
  readonly #shapes: ShapeDecoder[] = [];
  readonly #mode: ScanMode = { records: true, shared: this.#recordSizes };
  /** Reads the *tail* of a shape value: its long strings and untyped leaves, which follow the fixed-size part. */
  readonly #tail: TailReader;
  readonly #byteArrayReader = new RawReader();
  readonly #records: RecordReader;
  readonly #heapBytesMax: number;
  /** Remaining heap budget of the current value. Undefined if the value is too short to exceed the limit. */
  #heapBytesLeft: number | undefined;
  readonly #packr = new Packr({
    ...commonOptions,
    structures: this.#structures,
    maxSharedStructures: sharedRecordsMax,
    maxOwnStructures: sharedRecordsMax,
    mapsAsObjects: false,
  });

  constructor(codec: MsgpackForms, canGenerateCode: boolean, heapBytesMax = Infinity) {
    this.#heapBytesMax = heapBytesMax;
    this.#codec = codec;
    this.#canGenerateCode = canGenerateCode;
    this.#records = new RecordReader(canGenerateCode);
    this.#tail = new TailReader((bytes, start, end) => {
      this.#chargeHeap(bytes, start, end);
      return codec.decodeRange(bytes, start, end);
    });
  }

  get definitionCount(): number {
    return this.#recordSizes.length + this.#shapes.length;
  }

  define(bytes: Uint8Array): boolean {
    const reader = new ByteReader(bytes);
    const keyCountOrShapeMark = reader.varint();
    return keyCountOrShapeMark === shapeMark
      ? this.#defineShape(reader)
      : this.#defineRecord(keyCountOrShapeMark, reader);
  }

  /** Decodes one value. The readers keep a reference to their input, which is released if it is a large buffer. */
  decode(bytes: Uint8Array, start: number, end: number): unknown {
    if (bytes.length <= retainedBytesMax) return this.#decode(bytes, start, end);
    try {
      return this.#decode(bytes, start, end);
    } finally {
      this.#records.release();
      this.#tail.release();
    }
  }

  #decode(bytes: Uint8Array, start: number, end: number): unknown {
    const form = start < end ? bytes[start] : undefined;
    this.#heapBytesLeft = (end - start) * heapPerByteMax > this.#heapBytesMax ? this.#heapBytesMax : undefined;
    if (form === compiledByte) return this.#decodeShape(bytes, start, end);
    this.#chargeHeap(bytes, start, end);
    if (form !== sharedByte) return this.#decodeSelfContained(bytes, start, end, form);
    const value = this.#records.read(bytes, start + 1, end);
    if (value !== notRead) return value;
    return this.#unpack({ bytes, start: start + 1, end });
  }

  #unpack(range: ByteRange): unknown {
    const error = this.#scanner.scan(range.bytes, range.start, range.end, this.#mode);
    if (error !== undefined) throw malformed(this.#codec.name, error);
    gcTrigger.count(this.#scanner.arrayBytes);
    const value = unpack(this.#packr, this.#scanner.hasBuffer ? toBufferRange(range) : range);
    return this.#scanner.hasEnvelope ? unwrapInstances(value, this.#codec.onUnknownClass) : value;
  }

  /** Subtracts the estimated heap size of a value from `#heapBytesLeft`, and throws if that is exceeded. */
  #chargeHeap(bytes: Uint8Array, start: number, end: number): void {
    if (this.#heapBytesLeft === undefined) return;
    const form = bytes[start];
    const mode = form === sharedByte ? this.#mode : form === plainByte ? plainMode : inlineMode;
    const heapBytesOrError = this.#scanner.estimateHeap({ bytes, start: start + 1, end }, mode, this.#heapBytesLeft);
    // A string is the error message for malformed bytes.
    if (typeof heapBytesOrError === 'string') throw malformed(this.#codec.name, heapBytesOrError);
    this.#heapBytesLeft -= heapBytesOrError;
    if (this.#heapBytesLeft >= 0) return;
    const text = `the parts of a value would take more than ${this.#heapBytesMax} bytes of memory; send it in parts`;
    throw new ClusterError('invalid-value', text);
  }

  #decodeSelfContained(bytes: Uint8Array, start: number, end: number, form: number | undefined): unknown {
    const raw =
      form === plainByte && looksLikeByteArray(bytes, start, end)
        ? this.#byteArrayReader.read(bytes, start, end)
        : undefined;
    return raw ?? this.#codec.decodeRange(bytes, start, end);
  }

  #decodeShape(bytes: Uint8Array, start: number, end: number): unknown {
    const shape = end - start < 2 ? undefined : this.#shapes[bytes[start + 1] ?? 0];
    if (shape === undefined) throw malformed(this.#codec.name, 'no such shape was defined');
    const value = shape.read(bytes, start, end, this.#tail);
    if (value === undefined) throw malformed(this.#codec.name, 'the value does not fit its shape');
    return value;
  }

  #defineShape(reader: ByteReader): boolean {
    const shape = this.#shapes.length < shapesMax ? readShape(reader) : undefined;
    if (shape === undefined) return false;
    this.#shapes.push(new ShapeDecoder(shape, this.#canGenerateCode));
    return true;
  }

  #defineRecord(count: number, reader: ByteReader): boolean {
    const keys = this.#recordSizes.length < sharedRecordsMax ? readKeys(count, reader) : undefined;
    if (keys === undefined) return false;
    const structure: SharedStructure = keys;
    structure.isShared = true;
    this.#structures[this.#recordSizes.length] = structure;
    this.#recordSizes.push(keys.length);
    this.#structures.sharedLength = this.#recordSizes.length;
    this.#records.define(keys);
    return true;
  }
}

/** A list of keys in msgpackr's internal form. */
type SharedStructure = string[] & { isShared?: boolean };

type SharedStructures = SharedStructure[] & { sharedLength?: number };

/** Size of the block that short values share. A block stays in memory as long as any of its values does. */
const blockBytes = 8192;

/** How often a key list must be seen before it becomes a numbered record. */
const recordThreshold = 2;
/** Maximum number of key lists whose occurrences are counted. */
const countedKeyListsMax = 1024;
/**
 * Maximum number of keys of a numbered record. `recordKeysLengthMax` limits their total length. Larger objects carry
 * their keys each time.
 */
const recordKeysMax = 128;
const recordKeysLengthMax = 4096;

function writeKeys(keys: readonly string[]): Uint8Array {
  const writer = new ByteWriter(64);
  writer.varint(keys.length);
  for (const key of keys) writer.text(key);
  return writer.take();
}

function readKeys(count: number, reader: ByteReader): string[] | undefined {
  if (count > recordKeysMax) return undefined;
  const keys: string[] = [];
  for (let index = 0; index < count && reader.ok; index += 1) keys.push(reader.text(recordKeysLengthMax * 3));
  const valid = reader.ok && reader.remaining === 0 && !keys.includes('__proto__');
  return valid && new Set(keys).size === keys.length ? keys : undefined;
}
