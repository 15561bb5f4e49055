/**
 * The frame around every block of the embedded history. A block is the encoded form of some raw readings, hourly
 * summaries or timeline entries. The frame is a version byte, a kind byte, the content, and a 32-bit checksum of all of
 * these.
 */
import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { ClusterError } from '../../../base/errors.ts';
import { hashBytes } from '../../../base/hash.ts';

/** The kinds of blocks, with the code that is stored in a block's second byte. */
export const blockKinds = { readings: 1, hours: 2, entries: 3 } as const;

type BlockKind = keyof typeof blockKinds;

const versionMax: Readonly<Record<BlockKind, number>> = { readings: 2, hours: 3, entries: 1 };
const checksumBytes = 4;

/** Begins a block. `endBlock` completes it. */
export function beginBlock(kind: BlockKind, version = 1): ByteWriter {
  const writer = new ByteWriter(1024);
  writer.u8(version);
  writer.u8(blockKinds[kind]);
  return writer;
}

/** Adds the checksum, and returns the bytes. */
export function endBlock(writer: ByteWriter): Uint8Array {
  writer.u32(hashBytes(writer.view()));
  return writer.take();
}

/**
 * Validates the frame, and returns a reader of the content. Throws `damaged`, or `incompatible` for a block from a
 * later release.
 */
export function openBlock(block: Uint8Array, kind: BlockKind): ByteReader {
  const end = block.length - checksumBytes;
  if (end < 2 || new ByteReader(block, end).u32() !== hashBytes(block.subarray(0, end))) {
    throwCorruptBlock('its checksum is wrong');
  }
  const [version = 0] = block;
  if (version < 1 || version > versionMax[kind]) {
    throw new ClusterError(
      'incompatible',
      `a block of the history has version ${version}, and this release reads up to version ${versionMax[kind]}. Upgrade this node`,
    );
  }
  if (block[1] !== blockKinds[kind]) throwCorruptBlock(`it does not hold ${kind}`);
  return new ByteReader(block, 2, end);
}

/** Advances `reader` past a length-prefixed part of `block`, and returns a separate reader of that part. */
export function takePart(reader: ByteReader, block: Uint8Array): ByteReader {
  const length = reader.varint();
  const start = reader.offset;
  reader.skip(length);
  if (!reader.ok) throwCorruptBlock('a part is cut off');
  return new ByteReader(block, start, reader.offset);
}

/** Throws `damaged` unless all bytes were read and were well-formed. */
export function checkEnd(reader: ByteReader): void {
  if (!reader.ok || reader.remaining > 0) throwCorruptBlock('a list is malformed');
}

/** Throws `damaged` unless each time is finite and later than the one before. */
export function checkRising(timesMs: readonly number[]): void {
  let beforeMs = -Infinity;
  for (let at = 0; at < timesMs.length; at += 1) {
    const timeMs = timesMs[at] ?? Number.NaN;
    if (!(timeMs > beforeMs && timeMs < Infinity)) throwCorruptBlock('its times do not rise');
    beforeMs = timeMs;
  }
}

/** Throws the error for a corrupt block (code `damaged`). */
export function throwCorruptBlock(reason: string): never {
  throw new ClusterError('damaged', `a block of the history is damaged: ${reason}`);
}
