import { createHash } from 'node:crypto';

/** Length of a SHA-512 digest in hex. Only shorter strings are left unhashed, so they cannot collide with a digest. */
const digestLength = 128;

/** Returns an in-memory key of at most 128 characters for a topic, id or key. Long strings are hashed. */
export function shortenKey(key: string): string {
  return key.length < digestLength ? key : createHash('sha512').update(key).digest('hex');
}
