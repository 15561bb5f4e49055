/**
 * Limits and cost estimates for patterns from outside the cluster, measured after their alternatives are expanded, as a
 * bus subscription requires.
 */
import { ClusterError } from '../../base/errors.js';
import { measurePattern } from '../../base/topic.js';

/**
 * Maximum number of expanded patterns for one request, one browser, or one document of a tenant. A node subscribes to
 * all of them in one event loop turn.
 */
export const patternsMax = 1000;

/** Describes the limit in error messages. */
export const patternsAdvice = `at most ${patternsMax} patterns, where a,b/c,d counts as 4; use wildcards`;

/**
 * Estimated heap bytes. Each segment of a wildcard pattern can be a tree node in both the index of the bus and the
 * index of the sinks.
 */
const costs = { pattern: 500, character: 4, wideSegment: 150 };

/** The number of patterns after their expansion. Throws `invalid-topic`. */
export function countPatterns(patterns: readonly string[]): number {
  return patterns.reduce((sum, pattern) => sum + measurePattern(pattern).count, 0);
}

/**
 * Throws `too-large` for more than `patternsMax` expanded patterns, and `invalid-topic`. Stops reading at the limit.
 */
export function limitPatterns(patterns: readonly string[]): void {
  let count = 0;
  for (const pattern of patterns) {
    count += measurePattern(pattern).count;
    if (count <= patternsMax) continue;
    throw new ClusterError('too-large', `give ${patternsAdvice}; these are ${count} or more`, { ran: false });
  }
}

/** Estimates the heap bytes that a subscription needs for these patterns. Throws `invalid-topic`. */
export function weighPatterns(patterns: readonly string[]): number {
  let bytes = 0;
  for (const pattern of patterns) {
    const { count, length, segments, exact } = measurePattern(pattern);
    bytes += count * (costs.pattern + length * costs.character + (exact ? 0 : segments * costs.wideSegment));
  }
  return bytes;
}
