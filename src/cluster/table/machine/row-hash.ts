import { hashBytes, hashText } from '../../../base/hash.ts';

/**
 * The hash of one row of a shared table. Nodes compare the XOR of these hashes over all rows of a writer, to detect a
 * replica that differs. With XOR, that total can be updated row by row.
 */
export function rowHash(key: string, value: Uint8Array): number {
  return hashBytes(value, hashText(key));
}
