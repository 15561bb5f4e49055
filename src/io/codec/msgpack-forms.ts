import { type Packr, RESERVE_START_SPACE, RESET_BUFFER_MODE, REUSE_BUFFER_MODE } from 'msgpackr';
import { type ByteWriter, keptBytesMax } from '../../base/bytes.js';
import { ClusterError } from '../../base/errors.js';
import type { Codec } from './api.js';
import { malformed } from './data-codec.js';
import type { OnUnknownClass } from './class-envelope.js';

/** The self-contained forms. Lanes use them for values that fit no definition. */
export interface MsgpackForms extends Codec {
  readonly onUnknownClass: OnUnknownClass | undefined;
  /** `encode` for a value that was checked to be data. */
  pack(value: unknown): Uint8Array;
  /** Like `pack`, but the result is valid only until the next call of this codec. */
  packBriefly(value: unknown): Uint8Array;
  /** Decodes a self-contained value that lies inside other bytes. */
  decodeRange(bytes: Uint8Array, start: number, end: number): unknown;
}

/** A part of received bytes. */
export interface ByteRange {
  readonly bytes: Uint8Array;
  readonly start: number;
  readonly end: number;
}

/** The first byte of a value: objects as maps. */
export const plainByte = 0;
/** Objects as records that are defined in place. */
export const inlineByte = 1;
/** Objects as records that the lane has defined. */
export const sharedByte = 2;
/** A value of a shape that the lane has defined; see `shape-encoder.ts`. */
export const compiledByte = 3;

/** Options of msgpackr for all forms: types are kept, received bytes are copied, classes have no say. */
export const common = {
  moreTypes: true,
  copyBuffers: true,
  useBigIntExtension: true,
  structuredClone: false,
  useToJSON: false,
} as const;

/** Encodes a value behind its form byte. Throws `invalid-value`. */
export function pack(packr: Packr, value: unknown, form: number): Uint8Array {
  try {
    const bytes: Uint8Array = packr.pack(value, RESERVE_START_SPACE + 1);
    bytes[0] = form;
    return leaveLong(packr, bytes);
  } catch (error) {
    throw ClusterError.from(error, 'invalid-value');
  }
}

/** Like `pack`, but the next value overwrites the result, so it needs no new memory. */
export function packBriefly(packr: Packr, value: unknown, form: number): Uint8Array {
  const packed = packLent(packr, value, RESERVE_START_SPACE + 1);
  const bytes = packed.subarray(packed.start, packed.end);
  bytes[0] = form;
  return bytes;
}

/** msgpackr keeps the memory of its longest result for all later ones, unless it gets other memory. Returns the result. */
export function leaveLong<Bytes extends Uint8Array>(packr: Packr, packed: Bytes): Bytes {
  if (packed.length > keptBytesMax) packr.useBuffer(Buffer.allocUnsafeSlow(8192));
  return packed;
}

/** `pack` at the end of a writer. The value is copied from msgpackr's own buffer, which is used again. */
export function packInto(packr: Packr, value: unknown, form: number, writer: ByteWriter): void {
  const packed = packLent(packr, value);
  writer.u8(form);
  writeLent(packed, writer);
}

/** The same without a form byte, for a part of a value. */
export function packBare(packr: Packr, value: unknown, writer: ByteWriter): void {
  writeLent(packLent(packr, value), writer);
}

/** Writes a long value that is encoded already. The end of its block needs some more bytes; without space for them, the writer would grow and copy it again. */
export function writePacked(packed: Uint8Array, writer: ByteWriter): void {
  writer.open(packed.length + 16);
  writer.bytes(packed);
}

/** Says whether a value can be read without the definitions of a lane. */
export function isSelfContained(bytes: Uint8Array): boolean {
  return bytes[0] === plainByte || bytes[0] === inlineByte;
}

function writeLent(packed: Lent, writer: ByteWriter): void {
  // For a value with a new record msgpackr returns exactly its bytes, without `start` and `end`.
  writer.range(packed, packed.start ?? 0, packed.end ?? packed.length);
}

function packLent(packr: Packr, value: unknown, mode = 0): Lent {
  try {
    return leaveLong(packr, packr.pack(value, REUSE_BUFFER_MODE | RESET_BUFFER_MODE | mode));
  } catch (error) {
    throw ClusterError.from(error, 'invalid-value');
  }
}

/** Bytes that stay valid until the next value is packed. `start` and `end` are set when only a part of them is the value. */
type Lent = Uint8Array & { readonly start?: number; readonly end?: number };

/** msgpackr writes a Buffer as `bin` and a plain `Uint8Array` as an extension, but it reads a `bin` as the class of its input. */
export function toBufferRange({ bytes, start, end }: ByteRange): ByteRange {
  return { bytes: Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length), start, end };
}

/** Decodes bytes that the scanner accepted. Throws `invalid-value`. */
export function unpack(packr: Packr, range: ByteRange): unknown {
  try {
    return packr.unpack(range.bytes, range);
  } catch (error) {
    throw malformed('application/msgpack', 'it cannot be read', error);
  } finally {
    // msgpackr keeps a view of the last bytes that it has read.
    if (range.bytes.length > keptBytesMax) packr.unpack(nilBytes);
  }
}

const nilBytes = Uint8Array.of(0xc0);
