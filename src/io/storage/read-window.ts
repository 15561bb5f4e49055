import type { OpenFile } from './files.ts';

/**
 * Reads a range of a file. The result is shorter only at the end of the file. Unreadable blocks are returned as zeros,
 * so the checksums detect them as corruption while the data around them stays readable.
 */
export async function readWindow(file: OpenFile, at: number, lengthBytes: number): Promise<Uint8Array> {
  const bytes = new Uint8Array(lengthBytes);
  const length = await readInto(file, bytes, at);
  return length === lengthBytes ? bytes : bytes.subarray(0, length);
}

/** Reads a range. After an error, it bisects the range at block boundaries until the unreadable block is isolated. */
async function readInto(file: OpenFile, into: Uint8Array, at: number): Promise<number> {
  const boundary = boundaryIn(at, at + into.length);
  try {
    return await file.read(into, at);
  } catch (error) {
    if (boundary === undefined) return zeroBlock(file, into, at, error);
  }
  const firstBytes = boundary - at;
  const length = await readInto(file, into.subarray(0, firstBytes), at);
  return length < firstBytes ? length : firstBytes + (await readInto(file, into.subarray(firstBytes), boundary));
}

/** Returns a block boundary near the middle of a range, or `undefined` if the range is inside one block. */
function boundaryIn(start: number, end: number): number | undefined {
  const next = (Math.floor(start / blockBytes) + 1) * blockBytes;
  if (next >= end) return undefined;
  return Math.max(next, Math.floor((start + end) / 2 / blockBytes) * blockBytes);
}

async function zeroBlock(file: OpenFile, into: Uint8Array, at: number, cause: unknown): Promise<number> {
  const remainingBytes = (await file.size()) - at;
  // The read failed beyond the end of the file, so the cause is not a bad block.
  if (remainingBytes <= 0) throw cause;
  into.fill(0);
  return Math.min(into.length, remainingBytes);
}

const blockBytes = 4096;
