const blockBytes = 16_384;
let block = new ArrayBuffer(blockBytes);
let used = 0;

/**
 * New bytes for something that is soon forgotten. Above 64 bytes an array of its own costs more than routing a message, so these bytes are part of a
 * block. The whole block stays in memory as long as any part is kept.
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
