/** The bytes of the numbers that `SlicedReader` reads itself, by their first byte; 0 for all other values. */
const numberBytes = new Uint8Array(256).fill(1, 0, 0x80).fill(1, 0xe0);
numberBytes.set([9, 2, 3, 5, 0, 2, 3, 5], 0xcb);

/** Like `numberBytes`. Where records are allowed, the bytes from 0x40 on name them. */
export function findNumberBytes(token: number, hasRecords: boolean): number {
  return hasRecords && token >= 0x40 && token < 0x80 ? 0 : (numberBytes[token] ?? 0);
}
