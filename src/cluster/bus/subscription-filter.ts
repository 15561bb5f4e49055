import { ClusterError } from '../../base/errors.ts';
import {
  matchesPattern,
  matchesSegments,
  parsePattern,
  PlainPattern,
  topicToSegments,
  type TopicPattern,
} from '../../base/topic.ts';
import { fields, having, text as string, withMethods } from '../../config/kinds.ts';
import { readArgument } from '../../config/method-options.ts';
import type { OnlyValues } from './api.ts';

/**
 * Which topics a subscription gets: its patterns, and the set in `only`. A pattern can *capture* a segment by name, as
 * `/device/{id}/report` does, and `only` restricts that segment to a set of values. Immutable; an update creates a new
 * one.
 */
export interface SubscriptionFilter {
  readonly patterns: readonly TopicPattern[];
  readonly only: OnlyValues | undefined;
  readonly hasCaptures: boolean;
  /** The patterns that match a topic. */
  matching(topic: string): readonly string[];
  /**
   * Checks whether the subscription gets a topic. Routing calls this when `only` is set, and the subscription calls it
   * for queued events after its patterns were updated.
   */
  accepts(topic: string): boolean;
}

/** Parses and validates the patterns that a caller passes. Throws `invalid-topic`. */
export function createSubscriptionFilter(patterns: string | readonly string[], only?: OnlyValues): SubscriptionFilter {
  const strings = typeof patterns === 'string' ? [patterns] : patterns;
  // JavaScript callers may pass anything. A mistake must fail here, not later in every publish.
  if (!Array.isArray(strings) || strings.length === 0 || strings.some((text) => typeof text !== 'string')) {
    throw new ClusterError('invalid-topic', 'give a pattern or a list of patterns');
  }
  if (only !== undefined) readArgument('only', onlyField, only);
  const parsed = uniquePatterns(strings.flatMap((text) => parsePattern(text)));
  const [first] = parsed;
  return parsed.length === 1 && first instanceof PlainPattern && only === undefined
    ? new SinglePatternFilter(first.text)
    : new MultiPatternFilter(parsed, only);
}

const onlyField = fields({
  capture: string({ required: true, expected: 'the name of a captured segment' }),
  values: having(withMethods('a Set of strings', ['has', 'values']), { required: true }),
});

/**
 * The common case of one pattern without captures. Only its string is stored, because a node may have a million of
 * them.
 */
class SinglePatternFilter implements SubscriptionFilter {
  readonly #text: string;

  constructor(text: string) {
    this.#text = text;
  }

  get patterns(): readonly TopicPattern[] {
    return [new PlainPattern(this.#text)];
  }

  get only(): undefined {
    return undefined;
  }

  get hasCaptures(): boolean {
    return false;
  }

  matching(topic: string): readonly string[] {
    return this.accepts(topic) ? [this.#text] : [];
  }

  accepts(topic: string): boolean {
    return topic === this.#text || matchesPattern(this.#text, topicToSegments(topic));
  }
}

/** Several patterns, or patterns with captures or `only`. */
class MultiPatternFilter implements SubscriptionFilter {
  readonly patterns: readonly TopicPattern[];
  readonly only: OnlyValues | undefined;
  readonly hasCaptures: boolean;

  constructor(patterns: readonly TopicPattern[], only: OnlyValues | undefined) {
    this.patterns = patterns;
    this.only = only;
    this.hasCaptures = this.patterns.some((pattern) => pattern.captures.length > 0);
    // `captureIndexOf` throws unless the pattern captures the segment that `only` names.
    if (only !== undefined) for (const pattern of this.patterns) captureIndexOf(pattern, only.capture);
  }

  matching(topic: string): readonly string[] {
    const segments = topicToSegments(topic);
    return this.patterns.filter((pattern) => matchesPattern(pattern.text, segments)).map(({ text }) => text);
  }

  accepts(topic: string): boolean {
    const segments = topicToSegments(topic);
    const only = this.only;
    for (const pattern of this.patterns) {
      if (!matches(pattern, segments)) continue;
      if (only === undefined) return true;
      if (only.values.has(segments[captureIndexOf(pattern, only.capture)] ?? '')) return true;
    }
    return false;
  }
}

/**
 * Matches a pattern against the segments of a topic. A pattern with captures is already split into segments, so those
 * are compared directly instead of parsing its string for each event. Patterns with `**` always use the string matcher,
 * because `matchesSegments` is slow for them.
 */
function matches(pattern: TopicPattern, topic: readonly string[]): boolean {
  const isSplit = pattern.captures.length > 0 && !pattern.segments.includes('**');
  return isSplit ? matchesSegments(pattern.segments, topic) : matchesPattern(pattern.text, topic);
}

/**
 * The index of the segment that a pattern captures as `name`. Throws `invalid-topic` if there is none, or if `**` comes
 * before it.
 */
export function captureIndexOf(pattern: TopicPattern, name: string): number {
  const capture = pattern.captures.find((other) => other.name === name);
  if (capture === undefined) {
    throw new ClusterError('invalid-topic', `pattern ${pattern.text} does not capture {${name}}, which \`only\` names`);
  }
  if (pattern.segments.indexOf('**') !== -1 && pattern.segments.indexOf('**') < capture.index) {
    throw new ClusterError('invalid-topic', `pattern ${pattern.text} has ** before {${name}}, which \`only\` names`);
  }
  return capture.index;
}

/** Removes duplicates; the first pattern wins, with its captures. */
function uniquePatterns(patterns: readonly TopicPattern[]): readonly TopicPattern[] {
  if (patterns.length === 1) return patterns;
  const byText = new Map<string, TopicPattern>();
  for (const pattern of patterns) if (!byText.has(pattern.text)) byText.set(pattern.text, pattern);
  return [...byText.values()];
}
