import { hashBytes, hashText } from '../../../base/hash.js';

/** The hash of one row. The hash of a part combines its rows by exclusive or, so it can be updated row by row. */
export function rowHash(key: string, value: Uint8Array): number {
  return hashBytes(value, hashText(key));
}
