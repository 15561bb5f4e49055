/**
 * The forms of the built-in MessagePack encoding, and thin wrappers around msgpackr. The first byte of each value names
 * its form. A *record* is a numbered list of keys, so that an object is sent as that number and its values. A *lane* is
 * the stream of events from one node to another, on which definitions are sent once and then referred to. The plain and
 * inline forms need no such definitions, and are called *self-contained*.
 */
import { type Packr, RESERVE_START_SPACE, RESET_BUFFER_MODE, REUSE_BUFFER_MODE, addExtension } from 'msgpackr';
import { type ByteWriter, retainedBytesMax } from '../../base/bytes.ts';
import { ClusterError } from '../../base/errors.ts';
import type { Codec } from './api.ts';
import { malformed } from './data-codec.ts';
import type { OnUnknownClass } from './class-envelope.ts';
import { NegativeZero } from './packable.ts';

/** A codec for the self-contained forms of MessagePack. Lanes use them for values that match no definition. */
export interface MsgpackForms extends Codec {
  readonly onUnknownClass: OnUnknownClass | undefined;
  /** `encode` for a value that was checked to be data. */
  pack(value: unknown): Uint8Array;
  /** Like `pack`, but the result is valid only until the next call of this codec. */
  packTransient(value: unknown): Uint8Array;
  /** Decodes a self-contained value that lies inside other bytes. */
  decodeRange(bytes: Uint8Array, start: number, end: number): unknown;
}

/** A range of received bytes. */
export interface ByteRange {
  readonly bytes: Uint8Array;
  readonly start: number;
  readonly end: number;
}

/** Form byte (the first byte of a value) for objects written as maps. */
export const plainByte = 0;
/** Form byte for objects written as records that are defined inline. */
export const inlineByte = 1;
/** Form byte for objects written as records that the lane has defined. */
export const sharedByte = 2;
/**
 * Form byte for a value of a shape that the lane has defined. A shape fixes the keys and the types of a whole value, so
 * only its leaves are sent.
 */
export const compiledByte = 3;

/** The msgpackr options of all forms: preserve types, copy received bytes, and ignore `toJSON`. */
export const commonOptions = {
  moreTypes: true,
  copyBuffers: true,
  useBigIntExtension: true,
  structuredClone: false,
  useToJSON: false,
} as const;

/** Returns room in the output. The type declarations of msgpackr lack this parameter of `pack`. */
type Allocate = (size: number) => { readonly target: Uint8Array; readonly position: number };

const negativeZeroBytes = Uint8Array.of(0xcb, 0x80, 0, 0, 0, 0, 0, 0, 0);

/** Writes -0 as an ordinary float, which every release reads. It returns nothing, so msgpackr adds no header. */
function packNegativeZero(_value: unknown, allocate: Allocate): void {
  const { target, position } = allocate(negativeZeroBytes.length);
  target.set(negativeZeroBytes, position);
}

// Extensions are global to msgpackr, so this one has a type that no encoded byte can name.
Reflect.apply(addExtension, undefined, [{ Class: NegativeZero, type: 256, pack: packNegativeZero }]);

/** Encodes a value, preceded by its form byte. Throws `invalid-value`. */
export function pack(packr: Packr, value: unknown, form: number): Uint8Array {
  try {
    const bytes: Uint8Array = packr.pack(value, RESERVE_START_SPACE + 1);
    bytes[0] = form;
    return releaseLongBuffer(packr, bytes);
  } catch (error) {
    throw ClusterError.from(error, 'invalid-value');
  }
}

/** Like `pack`, but reuses the buffer, so the next value overwrites the result. */
export function packToReusedBuffer(packr: Packr, value: unknown, form: number): Uint8Array {
  const packed = packBorrowed(packr, value, RESERVE_START_SPACE + 1);
  const bytes = packed.subarray(packed.start, packed.end);
  bytes[0] = form;
  return bytes;
}

/**
 * Gives msgpackr a new small buffer after a long result, because it would otherwise retain the large one. Returns
 * `packed`.
 */
export function releaseLongBuffer<Bytes extends Uint8Array>(packr: Packr, packed: Bytes): Bytes {
  if (packed.length > retainedBytesMax) packr.useBuffer(Buffer.allocUnsafeSlow(8192));
  return packed;
}

/** Like `pack`, but appends to a writer. The value is copied from msgpackr's reusable buffer. */
export function packInto(packr: Packr, value: unknown, form: number, writer: ByteWriter): void {
  const packed = packBorrowed(packr, value);
  writer.u8(form);
  writeBorrowed(packed, writer);
}

/** Whether a value can be read without the definitions of a lane. */
export function isSelfContained(bytes: Uint8Array): boolean {
  return bytes[0] === plainByte || bytes[0] === inlineByte;
}

function writeBorrowed(packed: BorrowedBytes, writer: ByteWriter): void {
  // For a value with a new record msgpackr returns exactly its bytes, without `start` and `end`.
  writer.range(packed, packed.start ?? 0, packed.end ?? packed.length);
}

function packBorrowed(packr: Packr, value: unknown, mode = 0): BorrowedBytes {
  try {
    return releaseLongBuffer(packr, packr.pack(value, REUSE_BUFFER_MODE | RESET_BUFFER_MODE | mode));
  } catch (error) {
    throw ClusterError.from(error, 'invalid-value');
  }
}

/**
 * Bytes that stay valid until the next value is packed. `start` and `end` are set when only a part of them is the
 * value.
 */
type BorrowedBytes = Uint8Array & { readonly start?: number; readonly end?: number };

/**
 * Views a range as a Buffer, so that the Buffers in a value are decoded as Buffers. msgpackr writes a Buffer as the
 * MessagePack type `bin`, but decodes a `bin` to the class of its input, which may be a plain `Uint8Array`.
 */
export function toBufferRange({ bytes, start, end }: ByteRange): ByteRange {
  return { bytes: Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length), start, end };
}

/** Decodes bytes that `MsgpackScanner` has validated. Throws `invalid-value`. */
export function unpack(packr: Packr, range: ByteRange): unknown {
  try {
    return packr.unpack(range.bytes, range);
  } catch (error) {
    throw malformed('application/msgpack', 'it cannot be read', error);
  } finally {
    // msgpackr retains a view of the last input, so replace a large one.
    if (range.bytes.length > retainedBytesMax) packr.unpack(nilBytes);
  }
}

const nilBytes = Uint8Array.of(0xc0);
