/**
 * Encodes and decodes SETUP, the first frame that a client sends on an RSocket connection. "Setup Frame" is its section
 * in the RSocket specification.
 */
import { bytesToText, textToBytes } from '../../../base/text.ts';
import { ByteReader, emptyBytes } from '../../../base/bytes.ts';
import {
  connectionErrorCodes,
  flagLease,
  flagMetadata,
  flagResume,
  headerBytes,
  int31Max,
  typeSetup,
  writeBytes,
  writePrefix,
  writeU24,
  writeU32,
} from './frame.ts';

/** The fields of SETUP (Setup Frame). */
export interface Setup {
  readonly keepAliveMs: number;
  readonly lifetimeMs: number;
  readonly metadataMime: string;
  readonly dataMime: string;

  readonly metadata: Uint8Array;
  readonly data: Uint8Array;
}

/** Code and message of the ERROR that rejects a SETUP. */
export interface SetupRefusal {
  readonly code: number;
  readonly text: string;
}

/** Returns SETUP with its length field. The MIME types are ASCII of at most 255 characters. */
export function encodeSetup(setup: Setup): Uint8Array {
  const metadataMime = textToBytes(setup.metadataMime);
  const dataMime = textToBytes(setup.dataMime);
  const hasMetadata = setup.metadata.length > 0;
  // 12 bytes for the version and the two times, and 2 for the lengths of the MIME types. Lengths of frame and metadata
  // take 3.
  const frameBytes =
    headerBytes + 12 + 2 + metadataMime.length + dataMime.length + (hasMetadata ? 3 + setup.metadata.length : 0);
  const bytes = new Uint8Array(3 + frameBytes + setup.data.length);
  const flags = hasMetadata ? flagMetadata : 0;
  let at = writePrefix(bytes, 0, frameBytes + setup.data.length, 0, (typeSetup << 10) | flags);
  at = writeU32(bytes, at, majorVersion << 16);
  at = writeU32(bytes, at, setup.keepAliveMs);
  at = writeU32(bytes, at, setup.lifetimeMs);
  for (const mime of [metadataMime, dataMime]) {
    bytes[at] = mime.length;
    at = writeBytes(bytes, at + 1, mime);
  }
  if (hasMetadata) at = writeBytes(bytes, writeU24(bytes, at, setup.metadata.length), setup.metadata);
  writeBytes(bytes, at, setup.data);
  return bytes;
}

/** Reads a SETUP frame; metadata and data are copied. */
export function decodeSetup(bytes: Uint8Array): Setup | SetupRefusal {
  const reader = new ByteReader(bytes);
  // Skip the stream id, and below the minor version. The flags are the lower 10 bits after the frame type.
  reader.u32();
  const flags = reader.u16() & 0x3ff;
  const major = reader.u16();
  reader.u16();
  const keepAliveMs = reader.u32();
  const lifetimeMs = reader.u32();
  const { unsupportedSetup, rejectedSetup, invalidSetup } = connectionErrorCodes;
  if (reader.ok && major !== majorVersion) return { code: unsupportedSetup, text: 'only RSocket 1.x is supported' };
  // "A server that does not support resuming operation must reject the SETUP with an ERROR[REJECTED_SETUP]" (Setup
  // Frame, note).
  if (reader.ok && (flags & flagResume) !== 0) return { code: rejectedSetup, text: 'resume is not supported' };
  // A client that requests leases waits for one before its first request, so it would wait forever.
  if (reader.ok && (flags & flagLease) !== 0) return { code: unsupportedSetup, text: 'leases are not supported' };
  const metadataMime = bytesToText(reader.bytes(reader.u8()));
  const dataMime = bytesToText(reader.bytes(reader.u8()));
  const metadata = (flags & flagMetadata) === 0 ? emptyBytes : reader.bytes(reader.u24()).slice();
  const data = reader.rest().slice();
  // Both times MUST be above 0 and are signed (Setup Frame).
  const hasValidTimes = keepAliveMs > 0 && keepAliveMs <= int31Max && lifetimeMs > 0 && lifetimeMs <= int31Max;
  if (!reader.ok || !hasValidTimes) return { code: invalidSetup, text: 'malformed SETUP' };
  return { keepAliveMs, lifetimeMs, metadataMime, dataMime, metadata, data };
}

/** True if `decodeSetup` rejected the frame. */
export function isSetupRefusal(result: Setup | SetupRefusal): result is SetupRefusal {
  return 'code' in result;
}

const majorVersion = 1;
