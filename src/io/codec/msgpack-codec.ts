import { Packr } from 'msgpackr';
import type { Logger } from '../../base/logger.ts';
import type { Codec, LaneCodec, LaneDecoder, LaneEncoder } from './api.ts';
import { createUnknownClassWarning, type OnUnknownClass, unwrapInstances } from './class-envelope.ts';
import { malformed, toPackable } from './data-codec.ts';
import { canGenerate } from './generate.ts';
import { gcTrigger } from './gc-trigger.ts';
import {
  type ByteRange,
  commonOptions,
  inlineByte,
  type MsgpackForms,
  pack,
  packToReusedBuffer,
  plainByte,
  toBufferRange,
  unpack,
} from './msgpack-forms.ts';
import { SelfContainedEncoder, SharedDecoder, SharedEncoder } from './msgpack-lane.ts';
import { inlineMode, MsgpackScanner, plainMode, type ScanMode } from './msgpack-scan.ts';
import { countCheckedMaps, hasMap } from './packable.ts';

export interface MsgpackOptions {
  /**
   * Lets the codec generate code at run time, which makes repeated values smaller and faster. Set it to false where a
   * policy forbids generated code and reports each attempt. Nodes with different settings are compatible.
   * @defaultValue true where Node permits it
   */
  readonly codeGeneration?: boolean;
  /**
   * Compiles an encoder for each frequent object shape. If false, only msgpackr's records are used.
   * @defaultValue true
   */
  readonly compiledShapes?: boolean;
}

/**
 * Creates the codec that nodes use among themselves. `logger` gets a warning for each received class that is not
 * registered.
 */
export function createMsgpackCodec(options: MsgpackOptions = {}, logger?: Logger): LaneCodec {
  const canGenerateCode = options.codeGeneration !== false && canGenerate();
  return new MsgpackCodec(canGenerateCode, options.compiledShapes !== false, true, logger);
}

/** Creates a MessagePack codec whose decoded byte arrays are views of the input, so neither may be modified. */
export function createViewingCodec(): Codec {
  return new MsgpackCodec(false, false, false);
}

/** Capability of peers that can read values of compiled shapes. Reading them does not require code generation. */
export const shapesCapability = 'shapes-1';

/**
 * The built-in codec: MessagePack, implemented with msgpackr. It carries *data*: primitives, plain objects, arrays,
 * dates, maps, sets and byte arrays. Other values are converted or rejected first, and received bytes are validated
 * before they are decoded.
 *
 * The first byte of a value selects the form of the rest:
 * - `plainByte`: objects are MessagePack maps. This is the common case.
 * - `inlineByte`: objects are *records* (msgpackr's numbered lists of keys) that the value itself defines. This is for
 *   a value that contains a `Map`, which could otherwise not be told from an object.
 * - Objects are records that were defined earlier on the *lane*, the stream of events from one node to another.
 * - The value has a *shape* that was defined earlier on the lane, which fixes all its keys and types.
 *
 * This class handles the first two forms itself, and creates the encoders and decoders for lanes.
 */
class MsgpackCodec implements LaneCodec, MsgpackForms {
  readonly name = 'application/msgpack';
  readonly capabilities: readonly string[] = [shapesCapability];
  readonly onUnknownClass: OnUnknownClass | undefined;
  readonly #canGenerateCode: boolean;
  readonly #hasShapes: boolean;
  readonly #copiesBuffers: boolean;
  readonly #plain: Packr;
  readonly #inline = new Packr({ ...commonOptions, useRecords: true, mapsAsObjects: false });
  readonly #scanner = new MsgpackScanner();

  constructor(canGenerateCode: boolean, hasShapes: boolean, copyBuffers = true, logger?: Logger) {
    this.onUnknownClass = logger && createUnknownClassWarning(logger);
    this.#plain = new Packr({ ...commonOptions, useRecords: false, mapsAsObjects: true, copyBuffers });
    this.#canGenerateCode = canGenerateCode;
    this.#hasShapes = hasShapes;
    this.#copiesBuffers = copyBuffers;
  }

  encode(value: unknown): Uint8Array {
    // `toPackable` validates the value and converts its class instances. It also increments a global counter for each
    // `Map` that it meets. If the counter is unchanged, the value has no `Map`, and `this.pack` need not search it for
    // one.
    const mapCountBefore = countCheckedMaps();
    const data = toPackable(value);
    return countCheckedMaps() === mapCountBefore ? pack(this.#plain, data, plainByte) : this.pack(data);
  }

  /** Encodes a value that is already known to be data. */
  pack(value: unknown): Uint8Array {
    return hasMap(value) ? pack(this.#inline, value, inlineByte) : pack(this.#plain, value, plainByte);
  }

  /** Like `pack`, but the result is valid only until the next call. */
  packTransient(value: unknown): Uint8Array {
    return hasMap(value) ? this.pack(value) : packToReusedBuffer(this.#plain, value, plainByte);
  }

  decode(bytes: Uint8Array): unknown {
    return this.decodeRange(bytes, 0, bytes.length);
  }

  decodeRange(bytes: Uint8Array, start: number, end: number): unknown {
    const form = start < end ? bytes[start] : undefined;
    if (form === plainByte) return this.#unpack(this.#plain, plainMode, { bytes, start: start + 1, end });
    if (form === inlineByte) return this.#unpack(this.#inline, inlineMode, { bytes, start: start + 1, end });
    throw malformed(this.name, `it begins with ${String(form)}`);
  }

  createEncoder(capabilities: ReadonlySet<string>): LaneEncoder {
    if (!this.#canGenerateCode) return new SelfContainedEncoder(this);
    return new SharedEncoder(this, this.#hasShapes && capabilities.has(shapesCapability));
  }

  createDecoder(heapBytesMax?: number): LaneDecoder {
    return new SharedDecoder(this, this.#canGenerateCode, heapBytesMax);
  }

  #unpack(packr: Packr, mode: ScanMode, range: ByteRange): unknown {
    const error = this.#scanner.scan(range.bytes, range.start, range.end, mode);
    if (error !== undefined) throw malformed(this.name, error);
    // Report the off-heap bytes that decoding will allocate, so that they are collected early.
    if (this.#copiesBuffers) gcTrigger.count(this.#scanner.arrayBytes);
    const value = unpack(packr, this.#copiesBuffers && this.#scanner.hasBuffer ? toBufferRange(range) : range);
    // Restore the instances of registered classes, which are sent in a wrapper (an envelope).
    return this.#scanner.hasEnvelope ? unwrapInstances(value, this.onUnknownClass) : value;
  }
}
