/**
 * Path compression for `TopicTrie`, the index that finds the subscriptions of a topic. The segments of a pattern after
 * its last branch, its *tail*, get no trie nodes and are compared directly. For example, in many patterns of the form
 * `/device/ID/report/**`, the tail after each id is `report/**`.
 */
import type { TopicScan } from './topic-scan.ts';

/** The suffix of a pattern after its last branch in the trie. Patterns with equal suffixes share one object. */
export interface PatternTail {
  readonly text: string;
  readonly segments: readonly string[];
  uses: number;
}

/**
 * Interns the tails of a trie's patterns, with reference counts. A hundred thousand patterns of one form share a single
 * tail, which stays in the CPU cache.
 */
export class PatternTails {
  readonly #tails = new Map<string, PatternTail>();

  /** The tail of a pattern after `depth` segments; `undefined` at its end. Call `release` for each `acquire`. */
  acquire(segments: readonly string[], depth: number): PatternTail | undefined {
    if (depth >= segments.length) return undefined;
    const tailSegments = segments.slice(depth);
    const text = tailSegments.join('/');
    const existing = this.#tails.get(text);
    if (existing !== undefined) {
      existing.uses += 1;
      return existing;
    }
    const tail = { text, segments: tailSegments, uses: 1 };
    this.#tails.set(text, tail);
    return tail;
  }

  /** Releases what `acquire` returned. */
  release(tail: PatternTail | undefined): void {
    if (tail === undefined) return;
    tail.uses -= 1;
    if (tail.uses === 0) this.#tails.delete(tail.text);
  }
}

/** True when `tail` equals the segments of a pattern after `depth`. */
export function isTail(tail: PatternTail | undefined, segments: readonly string[], depth: number): boolean {
  if (tail === undefined) return depth === segments.length;
  if (tail.segments.length !== segments.length - depth) return false;
  for (let index = 0; index < tail.segments.length; index += 1) {
    if (tail.segments[index] !== segments[depth + index]) return false;
  }
  return true;
}

/** True when the pattern's segments from `patternAt` match all of the topic from `topicAt`. */
export function matchesTail(pattern: readonly string[], patternAt: number, topic: TopicScan, topicAt: number): boolean {
  let at = topicAt;
  for (let index = patternAt; index < pattern.length; index += 1) {
    const segment = pattern[index];
    if (segment === undefined) return false;
    if (segment === '**') return matchesAfterDoubleStar(pattern, index + 1, topic, at);
    if (at >= topic.count || (segment !== '*' && !topic.isSegment(at, segment))) return false;
    at += 1;
  }
  return at === topic.count;
}

/** Like `matchesTail`, but for the segments after a `**`, which first matches any number of topic segments. */
function matchesAfterDoubleStar(
  pattern: readonly string[],
  patternAt: number,
  topic: TopicScan,
  topicAt: number,
): boolean {
  if (patternAt === pattern.length) return true;
  for (let skip = topicAt; skip <= topic.count; skip += 1) {
    if (matchesTail(pattern, patternAt, topic, skip)) return true;
  }
  return false;
}
