/**
 * Encoded size of each MessagePack number that `SlicedReader` decodes itself, indexed by its first byte (its token). It
 * is 0 for all other values.
 */
const numberBytes = new Uint8Array(256).fill(1, 0, 0x80).fill(1, 0xe0);
numberBytes.set([9, 2, 3, 5, 0, 2, 3, 5], 0xcb);

/**
 * Returns the encoded size of the number that begins with `token`, or 0 for any other value. With `hasRecords`, the
 * tokens from 0x40 to 0x7f refer to msgpackr's numbered key lists and are not numbers.
 */
export function findNumberBytes(token: number, hasRecords: boolean): number {
  return hasRecords && token >= 0x40 && token < 0x80 ? 0 : (numberBytes[token] ?? 0);
}
