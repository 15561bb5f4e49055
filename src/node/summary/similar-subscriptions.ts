import type { SimilarSubscription, SubscriptionSummary } from './api.ts';

/**
 * Returns a function that finds near misses for a topic. It returns the subscription with its `difference` if one small
 * change would make it match, and otherwise an empty list.
 */
export function compareWith(topic: string): (subscription: SubscriptionSummary) => readonly SimilarSubscription[] {
  const segments = topic.split('/').slice(1);
  const stems = segments.map(toStem);
  return (subscription) => {
    for (const pattern of subscription.patterns) {
      // A cheap filter: skip patterns that share no word with the topic.
      if (!stems.some((stem) => pattern.toLowerCase().includes(stem))) continue;
      const difference = findDifference(pattern.split('/').filter(Boolean), segments);
      if (difference !== undefined) return [{ ...subscription, patterns: [pattern], difference }];
    }
    return [];
  };
}

/**
 * Describes the single difference between a pattern and a topic. Returns `undefined` if there are several, or if the
 * two have no segment in common.
 */
function findDifference(patternSegments: readonly string[], topic: readonly string[]): string | undefined {
  // Expand `**` into as many `*` as give the pattern the topic's length, so that both can be compared by segment.
  const globstarIndex = patternSegments.indexOf('**');
  const filled = Array.from({ length: globstarIndex < 0 ? 0 : topic.length - patternSegments.length + 1 }, () => '*');
  const pattern = globstarIndex < 0 ? patternSegments : patternSegments.toSpliced(globstarIndex, 1, ...filled);
  const mismatchIndexes = topic.flatMap((segment, at) => (matches(pattern[at] ?? '*', segment) ? [] : [at]));
  if (mismatchIndexes.length > 1 || !topic.some((segment, at) => toStem(pattern[at] ?? '') === toStem(segment))) {
    return undefined;
  }
  const [at] = mismatchIndexes;
  if (at !== undefined) {
    return pattern.length === topic.length
      ? `Segment ${at + 1} of the topic is "${topic[at]}", but the pattern wants "${pattern[at]}".`
      : undefined;
  }
  if (pattern.length > topic.length) {
    return `The topic ends where the pattern wants "${pattern.slice(topic.length).join('/')}".`;
  }
  return pattern.length < topic.length
    ? `The pattern ends before "${topic.slice(pattern.length).join('/')}". Only ** matches several segments.`
    : undefined;
}

function matches(expected: string, segment: string): boolean {
  return expected === '*' || expected === '**' || expected.startsWith('{') || expected === segment;
}

/** Lowercases a segment and strips a plural `s`. */
function toStem(segment: string): string {
  return segment.toLowerCase().replace(/s$/, '');
}
