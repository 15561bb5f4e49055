import { mixHash } from '../../../base/hash.ts';
import { topicLengthMax, topicSegmentsMax } from '../../../base/limits.ts';

/**
 * Prepares a topic for matching in `TopicTrie`. It validates the topic, finds its segments and hashes it, in one pass
 * and without allocating strings. A topic that is not in the trie's cache therefore costs little more than this pass.
 * One object is reused for all topics.
 */
export class TopicScan {
  /** The topic as the caller wrote it. */
  text = '';
  /** Number of segments. */
  count = 0;
  /** Hash of the topic, equal with and without a leading or trailing slash. */
  hash = 0;
  /** Offset in `text` of the first segment. */
  #start = 0;
  /** End offset of each segment. The next one begins one character later. */
  readonly #ends = new Uint16Array(topicSegmentsMax);

  /** Scans a topic. Returns false if it is invalid, and the other members must then not be used. */
  read(topic: string): boolean {
    // JavaScript callers may pass anything.
    if (typeof topic !== 'string') return false;
    const { length } = topic;
    if (length === 0 || length > topicLengthMax) return false;
    // Ignore one leading and one trailing slash.
    const end = length > 1 && topic.charCodeAt(length - 1) === slash ? length - 1 : length;
    let start = topic.charCodeAt(0) === slash ? 1 : 0;
    this.#start = start;
    let count = 0;
    // The hash is FNV-1a; this is its offset basis, and the multiplier below its prime.
    let hash = 0x811c9dc5;
    for (let index = start; index < end; index += 1) {
      const code = topic.charCodeAt(index);
      hash = Math.imul(hash ^ code, 0x01000193);
      if (code === slash) {
        // Reserve the last entry of `#ends` for the segment after this one.
        if (index === start || count >= topicSegmentsMax - 1) return false;
        this.#ends[count] = index;
        count += 1;
        start = index + 1;
      } else if ((code < 0x2d || code > 0x7a) && isForbidden(code)) return false;
    }
    if (start >= end) return false;
    this.#ends[count] = end;
    this.text = topic;
    this.count = count + 1;
    this.hash = mixHash(hash);
    return true;
  }

  /** The topic in normal form, with a leading slash and no trailing one. */
  get normal(): string {
    const { text } = this;
    const end = this.#ends[this.count - 1] ?? 0;
    if (this.#start === 1 && end === text.length) return text;
    return `/${text.slice(this.#start, end)}`;
  }

  /** A segment as a string. */
  segment(index: number): string {
    return this.text.slice(this.startOf(index), this.#ends[index]);
  }

  /** True if the segment at `index` equals `text`. */
  isSegment(index: number, text: string): boolean {
    const from = this.startOf(index);
    return this.endOf(index) - from === text.length && this.text.startsWith(text, from);
  }

  /** Where a segment begins in `text`. */
  startOf(index: number): number {
    return index === 0 ? this.#start : (this.#ends[index - 1] ?? 0) + 1;
  }

  /** Where a segment ends in `text`. */
  endOf(index: number): number {
    return this.#ends[index] ?? 0;
  }
}

const slash = 0x2f;

/**
 * Checks for wildcards and control characters, as `findTopicError` does. None lies between `-` (0x2d) and `z` (0x7a),
 * so `read` skips this check for that range.
 */
function isForbidden(code: number): boolean {
  // * + # { } ,
  const isWildcard = code === 0x2a || code === 0x2b || code === 0x23 || code === 0x7b || code === 0x7d || code === 0x2c;
  return isWildcard || code < 0x20 || code === 0x7f;
}
