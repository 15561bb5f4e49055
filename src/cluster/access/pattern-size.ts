/**
 * Limits and heap estimates for the topic patterns that clients and tenants subscribe to. A short pattern can be
 * expensive, because the bus expands its alternatives: `/a,b/c,d` becomes four patterns. Patterns are therefore counted
 * and weighed in their expanded form.
 */
import { ClusterError } from '../../base/errors.ts';
import { measurePattern } from '../../base/topic.ts';

/**
 * Maximum number of expanded patterns for one request, one browser, or one document of a tenant. A node subscribes to
 * all of them in one event loop turn.
 */
export const patternsMax = 1000;

/** Describes the limit in error messages. */
export const patternsAdvice = `at most ${patternsMax} patterns, where a,b/c,d counts as 4; use wildcards`;

/**
 * Estimated heap bytes per expanded pattern, per character, and per segment of a wildcard pattern. Each such segment
 * can be a tree node in two indexes: that of the bus, and that of the streams, rules and bridges that take device
 * reports.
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
