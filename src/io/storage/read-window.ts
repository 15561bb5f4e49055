import type { OpenFile } from './files.js';

/**
 * Reads a part of a file; the result is shorter only where the file ends. Blocks that the disk cannot read any more are zeros: the checksums
 * then find the damage, and what lies around it stays readable.
 */
export async function readWindow(file: OpenFile, at: number, lengthBytes: number): Promise<Uint8Array> {
  const bytes = new Uint8Array(lengthBytes);
  const length = await readInto(file, bytes, at);
  return length === lengthBytes ? bytes : bytes.subarray(0, length);
}

/** After an error, reads the part before a boundary of blocks and the part behind it, until only the broken block is left. */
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

/** A boundary of blocks near the middle; `undefined` inside one block. */
function boundaryIn(start: number, end: number): number | undefined {
  const next = (Math.floor(start / blockBytes) + 1) * blockBytes;
  if (next >= end) return undefined;
  return Math.max(next, Math.floor((start + end) / 2 / blockBytes) * blockBytes);
}

async function zeroBlock(file: OpenFile, into: Uint8Array, at: number, cause: unknown): Promise<number> {
  const left = (await file.size()) - at;
  // Not a block that cannot be read: the file itself cannot.
  if (left <= 0) throw cause;
  into.fill(0);
  return Math.min(into.length, left);
}

const blockBytes = 4096;
