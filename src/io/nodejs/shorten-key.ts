import { createHash } from 'node:crypto';

/** A text that stays is shorter, so it never equals a digest. */
const digestLength = 128;

/** A text of at most 128 characters that stands for a topic, id or key in memory. */
export function shortenKey(text: string): string {
  return text.length < digestLength ? text : createHash('sha512').update(text).digest('hex');
}
