import { ByteReader, ByteWriter } from '../../../base/bytes.ts';

const magic = 0x04_22_4d_18;
const hasBlockChecksums = 0x10;
const hasContentSize = 0x08;
const hasDictionary = 0x01;
const uncompressedFlag = 0x8000_0000;
const matchBytesMin = 4;

/**
 * Decompresses one LZ4 frame. Throws `RangeError` if it is malformed or expands to more than `bytesMax`. Checksums are
 * not verified.
 */
export function readLz4Frame(bytes: Uint8Array, bytesMax: number): Uint8Array {
  const reader = new ByteReader(bytes);
  const isFrame = reader.u32() === magic;
  const flags = reader.u8();
  if (!isFrame || flags >> 6 !== 1 || (flags & hasDictionary) !== 0) throw new RangeError('this is not an LZ4 frame');
  // Skip the maximum block size, the optional content size, and the header checksum.
  reader.skip((flags & hasContentSize) === 0 ? 2 : 10);
  const output = new ByteWriter(Math.min(bytesMax, 4 * bytes.length));
  // The highest bit of a block's size marks an uncompressed block, and a size of 0 ends the frame.
  for (let size = readSize(reader); size !== 0; size = readSize(reader)) {
    const block = reader.bytes(size % uncompressedFlag);
    if (size >= uncompressedFlag) append(output, block, bytesMax);
    else unpackBlock(new ByteReader(block), output, bytesMax);
    if ((flags & hasBlockChecksums) !== 0) reader.skip(4);
  }
  if (!reader.ok) throw new RangeError('the frame of LZ4 is cut');
  return output.view();
}

function readSize(reader: ByteReader): number {
  return reader.u8() + reader.u8() * 0x100 + reader.u8() * 0x1_0000 + reader.u8() * 0x100_0000;
}

/** Decompresses a block, which alternates literals with matches that copy earlier output, and ends with literals. */
function unpackBlock(block: ByteReader, output: ByteWriter, bytesMax: number): void {
  while (block.ok && block.remaining > 0) {
    const token = block.u8();
    append(output, block.bytes(readLength(block, token >> 4)), bytesMax);
    if (block.remaining === 0) break;
    const distance = block.u8() + block.u8() * 0x100;
    const length = readLength(block, token & 15) + matchBytesMin;
    if (distance === 0 || distance > output.length) throw new RangeError('a block of LZ4 copies from before its start');
    checkCapacity(output, length, bytesMax);
    const start = output.open(length);
    const { buffer } = output;
    // A match may overlap its own output, so each round can copy twice as much as the one before.
    for (let done = 0; done < length;) {
      const count = Math.min(length - done, distance + done);
      buffer.copyWithin(start + done, start - distance, start - distance + count);
      done += count;
    }
    output.close(start + length);
  }
  if (!block.ok) throw new RangeError('a block of LZ4 is cut');
}

/** Reads a length that starts in four bits of the token. 15 means that bytes follow, up to the first one below 255. */
function readLength(block: ByteReader, start: number): number {
  let length = start;
  for (let more = start === 15 ? 255 : 0; more === 255; length += more) more = block.u8();
  return length;
}

function append(output: ByteWriter, bytes: Uint8Array, bytesMax: number): void {
  checkCapacity(output, bytes.length, bytesMax);
  output.bytes(bytes);
}

function checkCapacity(output: ByteWriter, length: number, bytesMax: number): void {
  if (output.length + length > bytesMax) throw new RangeError(`it is larger than ${bytesMax} bytes`);
}
