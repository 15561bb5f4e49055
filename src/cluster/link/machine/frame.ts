/**
 * RSocket 1.0 frames: their constants and header encoding.
 *
 *     0                   1                   2                   3
 *     0 1 2 3 4 5 6 7 8 9 0 1 2 3 4 5 6 7 8 9 0 1 2 3 4 5 6 7 8 9 0 1
 *    +-----------------------------------------------+
 *    |                 Frame Length                  |            (Framing Format; byte streams only)
 *    +-+---------------------------------------------+---------------+
 *    |0|                         Stream ID                           |
 *    +-----------+-+-+---------------+-------------------------------+
 *    |Frame Type |I|M|     Flags     |  depends on the type          (Frame Header Format)
 *    +-----------+-+-+---------------+-------------------------------+
 *
 * Bytes are stored one by one, which takes a tenth of the time of `writeUIntBE`. Titles in parentheses, here and in the
 * rest of the engine, are sections of the RSocket specification.
 */

// Frame Types
/** SETUP opens a connection. */
export const typeSetup = 0x01;
/** LEASE allows requests; not supported. */
export const typeLease = 0x02;
/** KEEPALIVE shows that the sender is alive. */
export const typeKeepAlive = 0x03;
/** REQUEST_RESPONSE requests one item. */
export const typeRequestResponse = 0x04;
/** REQUEST_FNF (fire-and-forget) expects no response. */
export const typeRequestFnf = 0x05;
/** REQUEST_STREAM requests a stream of items. */
export const typeRequestStream = 0x06;
/** REQUEST_CHANNEL opens a stream of items in both directions. */
export const typeRequestChannel = 0x07;
/** REQUEST_N grants credit for more items. */
export const typeRequestN = 0x08;
/** CANCEL stops the other side's items. */
export const typeCancel = 0x09;
/** PAYLOAD carries an item, the end of a direction, or a fragment. */
export const typePayload = 0x0a;
/** ERROR ends a stream, or the connection on stream 0. */
export const typeError = 0x0b;
/** METADATA_PUSH carries metadata about the whole connection. */
export const typeMetadataPush = 0x0c;
/** RESUME continues an earlier connection; not supported. */
export const typeResume = 0x0d;
/** RESUME_OK is the response to RESUME; never expected. */
export const typeResumeOk = 0x0e;
/** EXT, frames of extensions. */
export const typeExt = 0x3f;

/**
 * Extended type of the frame that announces the length of a payload in fragments. Only sent to scalebus peers that
 * support it.
 */
export const extendedTypeLength = 0x53_42_4c_01;

// Flags; some bits mean something else in SETUP and KEEPALIVE.
/** I: ignore the frame if it is not understood. */
export const flagIgnore = 0x200;
/** M: metadata is present. */
export const flagMetadata = 0x100;
/** F: more fragments follow. */
export const flagFollows = 0x80;
/** R of SETUP: the client requests resumption. */
export const flagResume = 0x80;
/** R of KEEPALIVE: the receiver must respond. */
export const flagRespond = 0x80;
/** C: the direction ends with this frame. */
export const flagComplete = 0x40;
/** L of SETUP: the client requests leases. */
export const flagLease = 0x40;
/** N: the frame carries an item. */
export const flagNext = 0x20;

/** Size of the length field plus the frame header. */
export const prefixBytes = 9;
/** Size of the frame header, without the length field. */
export const headerBytes = 6;
/** Size of the metadata length field. */
export const metadataLengthBytes = 3;

/** Largest stream id and largest request-n: both are positive signed 32-bit numbers. */
export const int31Max = 0x7fff_ffff;

/** Connection error codes of ERROR on stream 0 (Error Codes). */
export const connectionErrorCodes = {
  invalidSetup: 0x001,
  unsupportedSetup: 0x002,
  rejectedSetup: 0x003,
  rejectedResume: 0x004,
  connectionError: 0x101,
  connectionClose: 0x102,
} as const;

/** Writes length and header at `at` and returns the offset after them. `frameBytes` excludes the length field. */
// oxlint-disable-next-line max-params -- an options object for each frame would take four times the time of the header
export function writePrefix(
  bytes: Uint8Array,
  at: number,
  frameBytes: number,
  streamId: number,
  typeAndFlags: number,
): number {
  bytes[at] = frameBytes >>> 16;
  bytes[at + 1] = frameBytes >>> 8;
  bytes[at + 2] = frameBytes;
  bytes[at + 3] = streamId >>> 24;
  bytes[at + 4] = streamId >>> 16;
  bytes[at + 5] = streamId >>> 8;
  bytes[at + 6] = streamId;
  bytes[at + 7] = typeAndFlags >>> 8;
  bytes[at + 8] = typeAndFlags;
  return at + prefixBytes;
}

/** Writes 24 bits. */
export function writeU24(bytes: Uint8Array, at: number, value: number): number {
  bytes[at] = value >>> 16;
  bytes[at + 1] = value >>> 8;
  bytes[at + 2] = value;
  return at + 3;
}

/** Writes 32 bits. */
export function writeU32(bytes: Uint8Array, at: number, value: number): number {
  bytes[at] = value >>> 24;
  bytes[at + 1] = value >>> 16;
  bytes[at + 2] = value >>> 8;
  bytes[at + 3] = value;
  return at + 4;
}

/** Copies `source`. `set` takes 30 ns for any length up to 200 bytes, a loop 3 ns a byte. Metadata is usually empty. */
export function writeBytes(bytes: Uint8Array, at: number, source: Uint8Array): number {
  const length = source.length;
  if (length > 8) bytes.set(source, at);
  else for (let index = 0; index < length; index += 1) bytes[at + index] = source[index] ?? 0;
  return at + length;
}

/** Reads 24 bits. The caller has checked that the array has them. */
export function readU24(bytes: Uint8Array, at: number): number {
  return ((bytes[at] ?? 0) << 16) | ((bytes[at + 1] ?? 0) << 8) | (bytes[at + 2] ?? 0);
}

/** Reads 32 bits as a signed number: a value above `int31Max` becomes negative. */
export function readI32(bytes: Uint8Array, at: number): number {
  return ((bytes[at] ?? 0) << 24) | ((bytes[at + 1] ?? 0) << 16) | ((bytes[at + 2] ?? 0) << 8) | (bytes[at + 3] ?? 0);
}
