import { ClusterError } from './errors.ts';
import { topicAlternativesMax, topicDoubleStarsMax, topicLengthMax, topicSegmentsMax } from './limits.ts';
import { describeGiven } from './option-checks.ts';

/**
 * Topic syntax. A topic is a path, such as `/device/boiler/7/temperature`. In a pattern a whole segment may also be `*`
 * (any one segment), `**` (any number of segments, also none), `{name}` (any one segment, which the subscriber gets by
 * this name) or `a,b` (one of these). MQTT's `+` and a final `#` mean `*` and `**`. A missing slash at the start is
 * added, one at the end is removed, and an empty segment is an error.
 */

/** One pattern without alternatives. A pattern with `a,b` expands to two of these. */
export interface TopicPattern {
  /** `*` and `**` are wildcards, all other segments are literal. */
  readonly segments: readonly string[];
  /** The `{name}` segments with their index in `segments`, where they are `*`. */
  readonly captures: readonly TopicCapture[];
  /** The normal form. Patterns that match the same topics have the same `text`, regardless of their capture names. */
  readonly text: string;
  /** True when no segment is a wildcard, so that the pattern is a topic. */
  readonly exact: boolean;
}

/** A `{name}` segment of a pattern. */
export interface TopicCapture {
  readonly name: string;
  readonly index: number;
}

/** Returns the normal form of a topic. Throws `invalid-topic` for a wildcard or a malformed path. */
export function normalizeTopic(topic: string): string {
  assertString('a topic', topic);
  const error = findTopicError(topic);
  if (error !== undefined) {
    throw new ClusterError('invalid-topic', `topic ${JSON.stringify(topic.slice(0, 120))}: ${error}`);
  }
  return normalizeSlashes(topic);
}

/** Returns the reason why a topic is invalid, or `undefined` if a program may publish on it. */
export function findTopicError(topic: string): string | undefined {
  if (topic.length > topicLengthMax) return `it is longer than ${topicLengthMax} characters`;
  let segments = 1;
  let segmentStart = topic.charCodeAt(0) === slash ? 1 : 0;
  const end = topic.length > 1 && topic.charCodeAt(topic.length - 1) === slash ? topic.length - 1 : topic.length;
  for (let index = segmentStart; index < end; index += 1) {
    const code = topic.charCodeAt(index);
    if (code === slash) {
      if (index === segmentStart) return 'it has an empty segment';
      segments += 1;
      segmentStart = index + 1;
    } else if (isWildcardCode(code)) {
      return `it has the wildcard ${String.fromCharCode(code)}, which only patterns may have`;
    } else if (code < 0x20 || code === 0x7f) {
      return 'it has a control character';
    }
  }
  if (segmentStart >= end) return 'it has an empty segment';
  return segments > topicSegmentsMax ? `it has more than ${topicSegmentsMax} segments` : undefined;
}

/** Parses a pattern and expands its alternatives. Throws `invalid-topic`, with the invalid segment and the reason. */
export function parsePattern(text: string): readonly TopicPattern[] {
  assertString('a pattern', text);
  if (findTopicError(text) === undefined) return [new PlainPattern(normalizeSlashes(text))];
  const { choices, captures } = readChoices(text);
  return expand(choices).map((expandedText, combinationIndex): TopicPattern =>
    // A capture is a wildcard, so a pattern with captures is never exact.
    captures.length === 0
      ? new PlainPattern(expandedText)
      : { segments: pickSegments(choices, combinationIndex), captures, text: expandedText, exact: false },
  );
}

/** The size of the result that `parsePattern` would return. */
export interface PatternSize {
  /** Number of expanded patterns. */
  readonly count: number;
  /** Length of the longest expanded pattern, in characters. */
  readonly length: number;
  readonly segments: number;
  /** True if no segment is a wildcard. */
  readonly exact: boolean;
}

/** Validates a pattern like `parsePattern`, and returns its size without expanding it. */
export function measurePattern(text: string): PatternSize {
  assertString('a pattern', text);
  if (findTopicError(text) === undefined) {
    const topic = normalizeSlashes(text);
    return { count: 1, length: topic.length, segments: topicToSegments(topic).length, exact: true };
  }
  const { choices, count } = readChoices(text);
  const length = choices.reduce((sum, choice) => sum + 1 + Math.max(...choice.map((one) => one.length)), 0);
  return { count, length, segments: choices.length, exact: !/[*+#{]/.test(text) };
}

/** Counts the segments of all patterns that a pattern expands to, without expanding it. Throws like `parsePattern`. */
export function countPatternSegments(text: string): number {
  const { count, segments } = measurePattern(text);
  return count * segments;
}

/** A parsed pattern before expansion: the alternatives of each segment, and the number of their combinations. */
interface Choices {
  readonly choices: readonly (readonly string[])[];
  readonly captures: readonly TopicCapture[];
  readonly count: number;
}

function readChoices(text: string): Choices {
  const fail = (why: string): never => {
    throw new ClusterError('invalid-topic', `pattern ${JSON.stringify(text.slice(0, 120))}: ${why}`);
  };
  if (text.length > topicLengthMax) fail(`it is longer than ${topicLengthMax} characters`);
  // Collapse consecutive ** into one. A final # counts as **.
  const rawSegments = trimSlashes(text)
    .split('/')
    .filter((segment, index, all) => !(isDoubleStar(segment, index, all) && all[index - 1] === '**'));
  if (rawSegments.length > topicSegmentsMax) fail(`it has more than ${topicSegmentsMax} segments`);
  const captures: TopicCapture[] = [];
  const choices = rawSegments.map((segment, index) =>
    parseSegment(segment, { index, last: rawSegments.length - 1, captures, fail }),
  );
  if (new Set(captures.map((capture) => capture.name)).size !== captures.length) fail('two captures share one name');
  const doubleStarCount = choices.filter((choice) => choice[0] === '**').length;
  if (doubleStarCount > topicDoubleStarsMax) fail(`it has more than ${topicDoubleStarsMax} times **`);
  const count = choices.reduce((product, choice) => product * choice.length, 1);
  if (count > topicAlternativesMax) fail(`its alternatives make more than ${topicAlternativesMax} patterns`);
  return { choices, captures, count };
}

/** A pattern without captures. A node may have a million of them, so each stores only its text. */
export class PlainPattern implements TopicPattern {
  readonly text: string;

  /** `text` is a pattern in its normal form. */
  constructor(text: string) {
    this.text = text;
  }

  get segments(): readonly string[] {
    return topicToSegments(this.text);
  }

  get captures(): readonly TopicCapture[] {
    return noCaptures;
  }

  get exact(): boolean {
    // No literal segment may have a `*` in it.
    return !this.text.includes('*');
  }
}

const noCaptures: readonly TopicCapture[] = [];

/**
 * Whether a topic matches a pattern. This is the reference implementation: every faster matcher must give the same
 * result.
 */
export function matchesSegments(
  pattern: readonly string[],
  topic: readonly string[],
  patternAt = 0,
  topicAt = 0,
): boolean {
  const segment = pattern[patternAt];
  if (segment === undefined) return topicAt === topic.length;
  if (segment === '**') {
    for (let skip = topicAt; skip <= topic.length; skip += 1) {
      if (matchesSegments(pattern, topic, patternAt + 1, skip)) return true;
    }
    return false;
  }
  if (topicAt >= topic.length) return false;
  return (segment === '*' || segment === topic[topicAt]) && matchesSegments(pattern, topic, patternAt + 1, topicAt + 1);
}

/**
 * Whether a topic matches any alternative of an unparsed pattern, which MUST be valid. It neither expands the pattern
 * nor allocates, and reads the pattern at most once for each segment of the topic.
 */
export function matchesPattern(pattern: string, topic: readonly string[]): boolean {
  const end = findPatternEnd(pattern);
  let at = pattern.charCodeAt(0) === slash ? 1 : 0;
  let index = 0;
  // Backtracking point: after a mismatch, the most recent `**` consumes one more segment.
  let retryAt = -1;
  let retryIndex = 0;
  for (;;) {
    if (at < end && isDoubleStarAt(pattern, at)) {
      retryAt = findNextSegment(pattern, at);
      if (retryAt >= end) return true;
      at = retryAt;
      retryIndex = index;
    } else if (at < end && index < topic.length && matchesSegmentAt(pattern, at, topic[index] ?? '')) {
      at = findNextSegment(pattern, at);
      index += 1;
    } else {
      if (at >= end && index === topic.length) return true;
      if (retryAt < 0 || retryIndex === topic.length) return false;
      at = retryAt;
      retryIndex += 1;
      index = retryIndex;
    }
  }
}

/** Returns the offset just past the last segment of an unparsed pattern. */
export function findPatternEnd(pattern: string): number {
  return pattern.charCodeAt(pattern.length - 1) === slash ? pattern.length - 1 : pattern.length;
}

/**
 * Returns the offset of the segment after the one at `at` in an unparsed pattern, or the pattern's length if there is
 * none.
 */
export function findNextSegment(pattern: string, at: number): number {
  const slashAt = pattern.indexOf('/', at);
  return slashAt < 0 ? pattern.length : slashAt + 1;
}

/** Whether the segment at offset `at` of an unparsed pattern is `**` or `#`. */
export function isDoubleStarAt(pattern: string, at: number): boolean {
  return pattern.charCodeAt(at) === 0x23 || pattern.startsWith('**', at);
}

/** Whether the segment at offset `at` of an unparsed pattern is a wildcard, or has `segment` among its alternatives. */
export function matchesSegmentAt(pattern: string, at: number, segment: string): boolean {
  if (isWildcardCode(pattern.charCodeAt(at))) return true;
  let start = at;
  for (let index = at; ; index += 1) {
    const code = index < pattern.length ? pattern.charCodeAt(index) : slash;
    if (code !== slash && code !== comma) continue;
    if (index - start === segment.length && pattern.startsWith(segment, start)) return true;
    if (code === slash) return false;
    start = index + 1;
  }
}

/** Splits a normal-form topic or pattern into its segments. */
export function topicToSegments(topic: string): string[] {
  return topic.slice(1).split('/');
}

/** Returns the segments of a topic that match `{name}` in a pattern, by name. Empty when the topic does not match. */
export function readCaptures(pattern: TopicPattern, topic: string): Readonly<Record<string, string>> {
  if (pattern.captures.length === 0) return {};
  return scanCaptures(pattern, topic) ?? searchCaptures(pattern, topic);
}

/**
 * Fast path of `readCaptures`, which does not split the topic. Returns `undefined` if the pattern needs
 * `searchCaptures`.
 */
function scanCaptures({ segments, captures }: TopicPattern, topic: string): Record<string, string> | undefined {
  const valuesByName: Record<string, string> = {};
  let start = 1;
  let captureIndex = 0;
  for (let index = 0; index < segments.length; index += 1) {
    const segment = segments[index] ?? '';
    if (segment === '**') return index === segments.length - 1 ? valuesByName : undefined;
    const end = findSegmentEnd(topic, start, segment);
    if (end < 0) return {};
    const capture = captureIndex < captures.length ? captures[captureIndex] : undefined;
    if (capture?.index === index) {
      // An assignment to `__proto__` would set the prototype. The slow path creates an own field.
      if (capture.name === '__proto__') return undefined;
      valuesByName[capture.name] = topic.slice(start, end);
      captureIndex += 1;
    }
    start = end + 1;
  }
  return start > topic.length ? valuesByName : {};
}

/** Returns the end offset of the topic segment at `start`, or -1 if there is none or it does not match `segment`. */
function findSegmentEnd(topic: string, start: number, segment: string): number {
  if (start > topic.length) return -1;
  const isAny = segment === '*';
  let end = start;
  // Segments are short, so this loop is faster than `indexOf` and `slice`.
  for (; end < topic.length; end += 1) {
    const code = topic.charCodeAt(end);
    if (code === slash) break;
    if (!isAny && code !== segment.charCodeAt(end - start)) return -1;
  }
  return isAny || end - start === segment.length ? end : -1;
}

/** General path of `readCaptures`, for patterns with `**` before their last segment. */
function searchCaptures(pattern: TopicPattern, topic: string): Readonly<Record<string, string>> {
  const segments = topicToSegments(topic);
  // The backtracking search is slowest when it fails, so check for a match first.
  const positions = matchesPattern(pattern.text, segments)
    ? alignSegments(pattern.segments, segments, 0, 0)
    : undefined;
  if (positions === undefined) return {};
  return Object.fromEntries(
    pattern.captures.map((capture) => [capture.name, segments[positions[capture.index] ?? -1] ?? '']),
  );
}

/**
 * Escapes an untrusted name, such as a device id or a user's input, for use as a topic segment. Characters that have a
 * meaning in topics become `%XX`, so different names always give different segments.
 */
export function topicSegment(name: string): string {
  assertString('a name for a segment', name);
  if (name === '') return '%';
  if (/^[\w.:-]+$/.test(name)) return name;
  return name.replaceAll(
    /[/*{},+#%\u0000-\u001f\u007f]/g,
    (char) => `%${char.charCodeAt(0).toString(16).toUpperCase().padStart(2, '0')}`,
  );
}

/** Returns the name from which `topicSegment` made a segment. */
export function segmentToText(segment: string): string {
  assertString('a segment', segment);
  if (segment === '%') return '';
  return segment.replaceAll(/%([0-9A-F]{2})/g, (_, hex: string) => String.fromCharCode(Number.parseInt(hex, 16)));
}

/** Checks the type at run time, because a JavaScript caller can pass anything. */
function assertString(what: string, given: unknown): void {
  if (typeof given !== 'string') {
    throw new ClusterError('invalid-topic', `${what} must be a string, not ${describeGiven(given)}`);
  }
}

const slash = 0x2f;
const comma = 0x2c;

function isWildcardCode(code: number): boolean {
  // * + # { } ,
  return code === 0x2a || code === 0x2b || code === 0x23 || code === 0x7b || code === 0x7d || code === 0x2c;
}

export function normalizeSlashes(topic: string): string {
  const isNormal = topic.charCodeAt(0) === slash && topic.charCodeAt(topic.length - 1) !== slash;
  return isNormal ? topic : `/${trimSlashes(topic)}`;
}

function trimSlashes(text: string): string {
  const start = text.startsWith('/') ? 1 : 0;
  const end = text.length > 1 && text.endsWith('/') ? text.length - 1 : text.length;
  return text.slice(start, Math.max(start, end));
}

interface SegmentContext {
  readonly index: number;
  readonly last: number;
  readonly captures: TopicCapture[];
  readonly fail: (why: string) => never;
}

/** Whether a segment is `**`, or a final `#`, which means the same. */
function isDoubleStar(segment: string, index: number, all: readonly string[]): boolean {
  return segment === '**' || (segment === '#' && index === all.length - 1);
}

const plainSegment = /^[\w.:$%-]+$/;

/**
 * Returns the alternatives of one segment, with wildcards in normal form. A `{name}` is added to `context.captures`.
 */
function parseSegment(segment: string, context: SegmentContext): readonly string[] {
  const { index, last, captures, fail } = context;
  if (plainSegment.test(segment)) return [segment];
  const label = `segment ${index + 1}`;
  if (segment === '') return fail(`${label} is empty`);
  if (segment === '*' || segment === '+') return ['*'];
  if (segment === '**') return ['**'];
  if (segment === '#') return index === last ? ['**'] : fail(`${label}: # is allowed at the end only; use **`);
  const capture = /^\{([A-Za-z_][A-Za-z0-9_]*)\}$/.exec(segment);
  if (capture !== null) {
    captures.push({ name: capture[1] ?? '', index });
    return ['*'];
  }
  const choices = segment.split(',');
  for (const choice of choices) {
    if (choice === '') fail(`${label} has an empty alternative`);
    if (/[*+#{}]/.test(choice)) fail(`${label} (${choice}) mixes a wildcard with text; a wildcard is a whole segment`);
    if (/[\u0000-\u001f\u007f]/.test(choice)) fail(`${label} has a control character`);
  }
  return [...new Set(choices)];
}

/**
 * Returns the text of every combination of alternatives. A run of segments without alternatives is joined once for all
 * combinations.
 */
function expand(choices: readonly (readonly string[])[]): string[] {
  let patterns = [''];
  let fixed = '';
  for (const choice of choices) {
    if (choice.length === 1) {
      fixed += `/${choice[0]}`;
      continue;
    }
    const parts = choice.map((segment) => `${fixed}/${segment}`);
    patterns = patterns.flatMap((text) => parts.map((part) => text + part));
    fixed = '';
  }
  // `join` creates a flat string, which uses less heap than the rope that concatenation creates.
  return patterns.map((text) => [text, fixed].join(''));
}

/**
 * Returns the segments of the combination at index `number` in the result of `expand`. All patterns share the segment
 * strings.
 */
function pickSegments(choices: readonly (readonly string[])[], number: number): string[] {
  let remainingIndex = number;
  const picked = choices.toReversed().map((choice) => {
    const segment = choice[remainingIndex % choice.length] ?? '';
    remainingIndex = Math.floor(remainingIndex / choice.length);
    return segment;
  });
  return picked.toReversed();
}

/** The index at which each pattern segment matches, or `undefined`. `**` matches as few segments as possible. */
function alignSegments(
  pattern: readonly string[],
  topic: readonly string[],
  patternAt: number,
  topicAt: number,
): number[] | undefined {
  const segment = pattern[patternAt];
  if (segment === undefined) return topicAt === topic.length ? [] : undefined;
  if (segment === '**') {
    for (let skip = topicAt; skip <= topic.length; skip += 1) {
      const laterPositions = alignSegments(pattern, topic, patternAt + 1, skip);
      if (laterPositions !== undefined) return [topicAt, ...laterPositions];
    }
    return undefined;
  }
  if (topicAt >= topic.length || (segment !== '*' && segment !== topic[topicAt])) return undefined;
  const rest = alignSegments(pattern, topic, patternAt + 1, topicAt + 1);
  return rest === undefined ? undefined : [topicAt, ...rest];
}
