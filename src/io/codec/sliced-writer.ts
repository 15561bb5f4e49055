/**
 * Encodes long values as MessagePack without blocking the event loop. The work is a generator that yields after every
 * few milliseconds (a slice).
 *
 * A value for another node begins with a *form byte*, which says how its objects are written: as maps (`plainByte`), or
 * as *records* (`inlineByte`). A record is msgpackr's numbered list of keys, which the value defines at its first use.
 * Both forms are *self-contained*: they need nothing that was sent earlier.
 */
import { Packr } from 'msgpackr';
import { ByteWriter } from '../../base/bytes.ts';
import { isData, isPlainObject } from '../../base/data.ts';
import { textInto } from '../../base/text.ts';
import { countSteps, type Sliced } from '../../base/time/slices.ts';
import { wrapInstance } from './class-envelope.ts';
import { fieldsMax, isNameTooLong, toEncodable } from './data-codec.ts';
import { commonOptions, inlineByte, packWithoutFormByte, plainByte } from './msgpack-forms.ts';
import { isWideCount, markWide } from './wide-objects.ts';

/** A value that was encoded ahead of sending. */
export interface PackedValue {
  /** The value in a self-contained form, which every release reads. */
  readonly bytes: Uint8Array;
  /** Its approximate size as MessagePack without records. */
  readonly plainBytes: number;
}

/** An already encoded part of a value, with its bytes in a self-contained form. */
export interface PackedPart {
  readonly value: unknown;
  readonly bytes: Uint8Array;
}

/** Steps per slice, where one step is about the time to write one number. A slice takes two to five milliseconds. */
const stepsPerSlice = 16_384;
/** The cost in steps of a container and of a field, and the characters per step. */
const [nestedSteps, fieldSteps, charactersPerStep] = [2, 2, 16];
const stringChunkLength = stepsPerSlice * charactersPerStep;
/** The range of inline record ids. Half of the 64 ids are enough, because an id can be redefined. */
const [firstRecordId, recordsMax] = [0x60, 32];
const fractionView = new DataView(new ArrayBuffer(8));

/**
 * Encodes a value in slices, which msgpackr cannot do. The value is not validated, so it MUST be known to be encodable,
 * for example because it came from a decoder. It MUST NOT change meanwhile.
 *
 * `part` is something inside the value that is already encoded. Its bytes are copied, so the result has the same form
 * as they have. Without a `part`, the result uses inline records. Returns `undefined` if the value does not fit that
 * form, or if the size of a collection has changed.
 */
export function packInSlices(value: unknown, part?: PackedPart): Sliced<PackedValue | undefined> {
  return new SlicedWriter({ form: part?.bytes[0] ?? inlineByte, part }).pack(value);
}

/**
 * Like `packInSlices`, but without records unless the value contains a `Map`. Decoding records generates code, which a
 * node may forbid.
 */
export function* packPlainInSlices(value: unknown): Sliced<PackedValue | undefined> {
  return (yield* new SlicedWriter({ form: plainByte }).pack(value)) ?? (yield* packInSlices(value));
}

/**
 * Like `packInSlices`, but writes standard MessagePack for other programs: no form byte, and maps for both objects and
 * `Map`s. `packLeaf` encodes the leaf values.
 */
export function* packForeignInSlices(value: unknown, packLeaf: PackLeaf): Sliced<Uint8Array | undefined> {
  return (yield* new SlicedWriter({ form: undefined, packLeaf }).pack(value))?.bytes;
}

type PackLeaf = (value: unknown, writer: ByteWriter) => void;

interface SlicedWriterOptions {
  readonly form: number | undefined;
  readonly part?: PackedPart | undefined;
  readonly packLeaf?: PackLeaf;
}

interface Definition {
  readonly id: number;
  readonly keys: readonly string[];
  readonly keyBytes: number;
}

/**
 * Encodes one value as MessagePack in slices. It writes containers and long strings itself, delegates other leaves to
 * `packLeaf`, and copies the bytes of an already encoded `part`.
 *
 * The form decides how objects are written: as inline records (`inlineByte`), as maps (`plainByte`), or as maps without
 * a form byte (`undefined`). If the value cannot be written in that form, or a collection changes its size between
 * slices, the writer clears `#isEncodable`, stops, and returns no result.
 */
class SlicedWriter {
  readonly #writer = new ByteWriter(65_536);
  readonly #packLeaf: PackLeaf;
  readonly #form: number | undefined;
  readonly #isSliceFull = countSteps(stepsPerSlice);
  readonly #definitions: Definition[] = [];
  /** Number of inline records defined so far. Their ids are reused round-robin. */
  #definedCount = 0;
  /** Bytes that records have saved, compared with writing the keys of each object. */
  #savedBytes = 0;
  #isEncodable = true;
  /**
   * True if the value contains an object with thousands of fields. It is then marked, so that later code can avoid
   * listing its keys.
   */
  #hasWide = false;
  readonly #part: PackedPart | undefined;

  constructor({ form, part, packLeaf }: SlicedWriterOptions) {
    const leafPackr = new Packr({ ...commonOptions, useRecords: true, mapsAsObjects: false });
    this.#packLeaf = packLeaf ?? ((value, writer) => packWithoutFormByte(leafPackr, value, writer));
    this.#form = form;
    this.#part = part;
  }

  *pack(value: unknown): Sliced<PackedValue | undefined> {
    if (this.#form !== undefined) this.#writer.u8(this.#form);
    yield* this.#items([value], 1);
    if (this.#hasWide) markWide(value);
    const bytes = this.#writer.view();
    return this.#isEncodable ? { bytes, plainBytes: bytes.length + this.#savedBytes } : undefined;
  }

  /** Writes a leaf value synchronously. For a container or a long string, returns the task that writes it. */
  #writeOrDefer(value: unknown): Sliced<void> | undefined {
    if (this.#part !== undefined && value === this.#part.value) {
      // Reserve space for the rest of the message, so that the writer does not have to grow and copy the part again.
      this.#writer.open(this.#part.bytes.length + 65_536);
      this.#writer.bytes(this.#part.bytes.subarray(1));
      // The part has reused the record ids for its own records, so the earlier definitions are no longer valid.
      this.#definitions.length = 0;
      this.#definedCount = 0;
      return undefined;
    }
    if (typeof value === 'string' && value.length > stringChunkLength) return this.#longString(value);
    if (typeof value === 'number' && this.#form !== undefined && !Number.isInteger(value)) {
      this.#writeFloat(value);
      return undefined;
    }
    if (typeof value === 'object' && value !== null) return this.#writeOrDeferObject(value);
    this.#packLeaf(value, this.#writer);
    return undefined;
  }

  #writeOrDeferObject(value: object): Sliced<void> | undefined {
    if (Array.isArray(value)) return this.#list(value, value.length);
    if (value instanceof Map) return this.#map(value);
    if (value instanceof Set) return this.#set(value);
    if (isPlainObject(value)) return this.#form === inlineByte ? this.#record(value) : this.#object(value);
    if (!isData(value, 0)) return this.#writeOrDeferInstance(value);
    this.#packLeaf(value, this.#writer);
    return undefined;
  }

  /** Writes an instance of a registered class, which a decoder can also return. */
  #writeOrDeferInstance(value: object): Sliced<void> | undefined {
    try {
      return this.#writeOrDefer(toEncodable(value, wrapInstance));
    } catch {
      // The caller falls back to the regular encoder, which reports the error to the sender.
      this.#isEncodable = false;
      return undefined;
    }
  }

  /** Writes a float64 as msgpackr does, but without the two objects that msgpackr would allocate. */
  #writeFloat(value: number): void {
    fractionView.setFloat64(0, value);
    this.#writer.u8(0xcb);
    this.#writer.u32(fractionView.getUint32(0));
    this.#writer.u32(fractionView.getUint32(4));
  }

  /**
   * Writes the items of a container whose header already has `count`. Clears `#isEncodable` if a program has added or
   * removed items since, because the bytes would be malformed.
   */
  *#items(items: Iterable<unknown>, count: number): Sliced<void> {
    let left = count;
    for (const item of items) {
      left -= 1;
      if (!this.#isEncodable || left < 0) break;
      const start = this.#writer.length;
      const work = this.#writeOrDefer(item);
      if (work !== undefined) yield* work;
      const steps = work === undefined ? 1 + (this.#writer.length - start) / charactersPerStep : nestedSteps;
      if (this.#isSliceFull(steps)) yield;
    }
    if (left !== 0) this.#isEncodable = false;
  }

  #list(items: Iterable<unknown>, count: number): Sliced<void> {
    this.#writeHeader(0x90, 0xdc, count);
    return this.#items(items, count);
  }

  #set(set: ReadonlySet<unknown>): Sliced<void> {
    // msgpackr's extension for a `Set` (0x73), which is followed by the list of its items.
    this.#writer.u24(0xd4_73_00);
    return this.#list(set, set.size);
  }

  *#map(map: ReadonlyMap<unknown, unknown>): Sliced<void> {
    // In the plain form, a decoder would turn the `Map` into an object.
    if (this.#form === plainByte) {
      this.#isEncodable = false;
      return;
    }
    this.#writeHeader(0x80, 0xde, map.size);
    yield* this.#items(readEntries(map), 2 * map.size);
  }

  *#object(object: object): Sliced<void> {
    const keys = this.#listNames(object);
    if (this.#form === plainByte && !areWithinDecoderLimits(keys)) this.#isEncodable = false;
    if (this.#isSliceFull(keys.length * fieldSteps)) yield;
    this.#writeHeader(0x80, 0xde, keys.length);
    yield* this.#items(readFields(object, keys, true), 2 * keys.length);
  }

  *#record(object: object): Sliced<void> {
    const keys = this.#listNames(object);
    if (this.#isSliceFull(keys.length * fieldSteps)) yield;
    if (!areWithinDecoderLimits(keys)) {
      this.#isEncodable = false;
      return;
    }
    const definition = this.#definitions.find((candidate) => isSameList(candidate.keys, keys));
    if (definition === undefined) yield* this.#define(keys);
    else {
      this.#writer.u8(definition.id);
      this.#savedBytes += 2 + definition.keyBytes;
    }
    yield* this.#items(readFields(object, keys, false), keys.length);
  }

  #listNames(object: object): readonly string[] {
    const keys = Object.keys(object);
    if (isWideCount(keys.length)) {
      markWide(object);
      this.#hasWide = true;
    }
    return keys;
  }

  *#define(keys: readonly string[]): Sliced<void> {
    const index = this.#definedCount % recordsMax;
    const id = firstRecordId + index;
    this.#definedCount += 1;
    // msgpackr's extension for a record definition (0x72), which is followed by the list of its keys.
    this.#writer.u24(0xd4_72_00 + id);
    this.#writeHeader(0x90, 0xdc, keys.length);
    const start = this.#writer.length;
    yield* this.#items(keys, keys.length);
    this.#definitions[index] = { id, keys, keyBytes: this.#writer.length - start };
  }

  *#longString(text: string): Sliced<void> {
    const writer = this.#writer;
    // A str32 header, whose length is filled in at the end.
    writer.u8(0xdb);
    writer.u32(0);
    const start = writer.length;
    for (let from = 0, to = 0; from < text.length; from = to) {
      to = from + stringChunkLength;
      // Do not split a surrogate pair.
      if ((text.charCodeAt(to - 1) & 0xfc00) === 0xd800) to += 1;
      const at = writer.open((to - from) * 3);
      writer.close(at + textInto(text.slice(from, to), writer.buffer.subarray(at)));
      yield;
    }
    const length = writer.length - start;
    writer.patchU16(start - 4, length >>> 16);
    writer.patchU16(start - 2, length);
  }

  /** Writes the header of an array or map: the short form, or the token for a 16-bit or 32-bit count. */
  #writeHeader(shortToken: number, longToken: number, count: number): void {
    if (count < 16) this.#writer.u8(shortToken + count);
    else if (count < 0x1_0000) this.#writer.u24(longToken * 0x1_0000 + count);
    else {
      this.#writer.u8(longToken + 1);
      this.#writer.u32(count);
    }
  }
}

function areWithinDecoderLimits(keys: readonly string[]): boolean {
  return keys.length <= fieldsMax && !keys.some(isNameTooLong);
}

function isSameList(one: readonly string[], other: readonly string[]): boolean {
  return one.length === other.length && one.every((key, index) => key === other[index]);
}

function* readEntries(map: ReadonlyMap<unknown, unknown>): Iterable<unknown> {
  for (const entry of map) yield* entry;
}

function* readFields(object: object, keys: readonly string[], withKeys: boolean): Iterable<unknown> {
  for (const key of keys) {
    if (withKeys) yield key;
    yield Reflect.get(object, key);
  }
}
