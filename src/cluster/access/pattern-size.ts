/** What patterns from outside cost once their alternatives are expanded, as a subscription of the bus needs them. */
import { ClusterError } from '../../base/errors.js';
import { measurePattern } from '../../base/topic.js';

/** The expanded patterns of one request, one browser, or one document of a tenant. A node subscribes to them in one turn. */
export const patternsMax = 1000;

/** What a refusal asks for. */
export const patternsAdvice = `at most ${patternsMax} patterns, where a,b/c,d counts as 4; use wildcards`;

/** Rough bytes of the heap. Each segment of a pattern with wildcards can be a node in the index of the bus and in that of the sinks. */
const costs = { pattern: 500, character: 4, wideSegment: 150 };

/** The number of patterns after their expansion. Throws `invalid-topic`. */
export function countPatterns(patterns: readonly string[]): number {
  return patterns.reduce((sum, pattern) => sum + measurePattern(pattern).count, 0);
}

/** Throws `too-large` for more than `patternsMax`, and `invalid-topic`. It reads no further than that limit. */
export function limitPatterns(patterns: readonly string[]): void {
  let count = 0;
  for (const pattern of patterns) {
    count += measurePattern(pattern).count;
    if (count <= patternsMax) continue;
    throw new ClusterError('too-large', `give ${patternsAdvice}; these are ${count} or more`, { ran: false });
  }
}

/** Rough bytes of the heap that a subscription needs for these patterns. Throws `invalid-topic`. */
export function weighPatterns(patterns: readonly string[]): number {
  let bytes = 0;
  for (const pattern of patterns) {
    const { count, length, segments, exact } = measurePattern(pattern);
    bytes += count * (costs.pattern + length * costs.character + (exact ? 0 : segments * costs.wideSegment));
  }
  return bytes;
}
