const blockBytes = 16_384;
let block = new ArrayBuffer(blockBytes);
let used = 0;

/**
 * Allocates a zeroed, short-lived buffer. Above 64 bytes, allocating a separate array costs more than routing a
 * message, so medium sizes are carved out of a shared block. The whole block stays in memory while any part of it is
 * referenced.
 */
export function shortLivedBytes(length: number): Uint8Array {
  if (length <= 64 || length > blockBytes / 4) return new Uint8Array(length);
  if (used + length > blockBytes) {
    block = new ArrayBuffer(blockBytes);
    used = 0;
  }
  used += length;
  return new Uint8Array(block, used - length, length);
}
