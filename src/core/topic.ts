import { ClusterError } from './errors.js';
import { topicAlternativesMax, topicDoubleStarsMax, topicLengthMax, topicSegmentsMax } from './limits.js';
import { describeGiven } from './option-checks.js';

/**
 * Topic syntax. A topic is a path, such as `/device/boiler/7/temperature`. In a pattern a whole segment may also be `*` (any one segment),
 * `**` (any number of segments, also none), `{name}` (any one segment, which the subscriber gets by this name) or `a,b` (one of these).
 * MQTT's `+` and a final `#` mean `*` and `**`. A missing slash at the start is added, one at the end is removed, and an empty
 * segment is an error.
 */

/** One pattern without alternatives: `a,b` gives two of them. */
export interface TopicPattern {
  /** `*` and `**` are wildcards, all other segments are literal. */
  readonly segments: readonly string[];
  /** The `{name}` segments with their index in `segments`, where they are `*`. */
  readonly captures: readonly TopicCapture[];
  /** The normal form. Patterns that match the same topics have the same text, whatever the names in braces are. */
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
  assertText('a topic', topic);
  const wrong = findTopicFault(topic);
  if (wrong !== undefined) {
    throw new ClusterError('invalid-topic', `topic ${JSON.stringify(topic.slice(0, 120))}: ${wrong}`);
  }
  return addSlash(topic);
}

/** Returns what is wrong with a topic, or `undefined` when a program may publish on it. */
export function findTopicFault(topic: string): string | undefined {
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

/** Reads a pattern and expands its alternatives. Throws `invalid-topic`, which says what segment is wrong and why. */
export function parsePattern(text: string): readonly TopicPattern[] {
  assertText('a pattern', text);
  if (findTopicFault(text) === undefined) return [new PlainPattern(addSlash(text))];
  const { choices, captures } = readChoices(text);
  return expand(choices).map((segments) => {
    const whole = `/${segments.join('/')}`;
    // A capture is a wildcard.
    return captures.length === 0 ? new PlainPattern(whole) : { segments, captures, text: whole, exact: false };
  });
}

/** The alternatives of each segment of a pattern. A wildcard is the only one of its segment. */
export type PatternChoices = readonly (readonly string[])[];

/** Like `parsePattern`, but it does not expand, so the result is about as small as the text. */
export function parseChoices(text: string): PatternChoices {
  assertText('a pattern', text);
  if (findTopicFault(text) !== undefined) return readChoices(text).choices;
  return topicToSegments(addSlash(text)).map((segment) => [segment]);
}

/** The segments of all patterns that a pattern expands to. It throws like `parsePattern`, but expands nothing. */
export function countPatternSegments(text: string): number {
  const choices = parseChoices(text);
  return countPatterns(choices) * choices.length;
}

/** Says whether `matchesSegments` holds for one of the patterns that the choices expand to. */
export function matchesChoices(choices: PatternChoices, topic: readonly string[], choiceAt = 0, topicAt = 0): boolean {
  const choice = choices[choiceAt];
  if (choice === undefined) return topicAt === topic.length;
  if (choice[0] === '**') {
    for (let skip = topicAt; skip <= topic.length; skip += 1) {
      if (matchesChoices(choices, topic, choiceAt + 1, skip)) return true;
    }
    return false;
  }
  const segment = topic[topicAt];
  if (segment === undefined || (choice[0] !== '*' && !choice.includes(segment))) return false;
  return matchesChoices(choices, topic, choiceAt + 1, topicAt + 1);
}

function readChoices(text: string): { readonly choices: PatternChoices; readonly captures: readonly TopicCapture[] } {
  const fail = (why: string): never => {
    throw new ClusterError('invalid-topic', `pattern ${JSON.stringify(text.slice(0, 120))}: ${why}`);
  };
  if (text.length > topicLengthMax) fail(`it is longer than ${topicLengthMax} characters`);
  // Several ** in a row mean the same as one, and a final # is one of them.
  const raw = trimSlashes(text)
    .split('/')
    .filter((segment, index, all) => !(isDouble(segment, index, all) && all[index - 1] === '**'));
  if (raw.length > topicSegmentsMax) fail(`it has more than ${topicSegmentsMax} segments`);
  const captures: TopicCapture[] = [];
  const choices = raw.map((segment, index) => parseSegment(segment, { index, last: raw.length - 1, captures, fail }));
  if (new Set(captures.map((capture) => capture.name)).size !== captures.length) fail('two captures share one name');
  const doubles = choices.filter((choice) => choice[0] === '**').length;
  if (doubles > topicDoubleStarsMax) fail(`it has more than ${topicDoubleStarsMax} times **`);
  const count = countPatterns(choices);
  if (count > topicAlternativesMax) fail(`its alternatives make more than ${topicAlternativesMax} patterns`);
  return { choices, captures };
}

/** A pattern without `{name}`. A node may have a million of them, so each keeps only its text. */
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

/** Says whether a topic matches a pattern, by the definition. Every faster way to match must give the same result. */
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

/** Splits a normal-form topic or pattern into its segments. */
export function topicToSegments(topic: string): string[] {
  return topic.slice(1).split('/');
}

/** Returns the segments of a topic that match `{name}` in a pattern, by name. Empty when the topic does not match. */
export function readCaptures(pattern: TopicPattern, topic: string): Readonly<Record<string, string>> {
  if (pattern.captures.length === 0) return {};
  return scanCaptures(pattern, topic) ?? searchCaptures(pattern, topic);
}

/** Reads the captures without splitting the topic. `undefined` for a pattern that needs a search. */
function scanCaptures({ segments, captures }: TopicPattern, topic: string): Record<string, string> | undefined {
  const found: Record<string, string> = {};
  let start = 1;
  let next = 0;
  for (let index = 0; index < segments.length; index += 1) {
    const segment = segments[index] ?? '';
    if (segment === '**') return index === segments.length - 1 ? found : undefined;
    const end = findSegmentEnd(topic, start, segment);
    if (end < 0) return {};
    const capture = next < captures.length ? captures[next] : undefined;
    if (capture?.index === index) {
      if (capture.name === '__proto__') return undefined;
      found[capture.name] = topic.slice(start, end);
      next += 1;
    }
    start = end + 1;
  }
  return start > topic.length ? found : {};
}

/** -1 if the topic has another segment there, or none. */
function findSegmentEnd(topic: string, start: number, segment: string): number {
  if (start > topic.length) return -1;
  const slashAt = topic.indexOf('/', start);
  const end = slashAt < 0 ? topic.length : slashAt;
  return segment === '*' || topic.slice(start, end) === segment ? end : -1;
}

function searchCaptures(pattern: TopicPattern, topic: string): Readonly<Record<string, string>> {
  const segments = topicToSegments(topic);
  const places = placeSegments(pattern.segments, segments, 0, 0);
  if (places === undefined) return {};
  return Object.fromEntries(
    pattern.captures.map((capture) => [capture.name, segments[places[capture.index] ?? -1] ?? '']),
  );
}

/**
 * Makes a safe segment of a name from outside, such as a device id or a user's input. Characters that have a meaning in topics become `%XX`,
 * so different names always give different segments. `segmentToText` is the inverse.
 */
export function topicSegment(name: string): string {
  assertText('a name for a segment', name);
  if (name === '') return '%';
  if (/^[\w.:-]+$/.test(name)) return name;
  return name.replaceAll(
    /[/*{},+#%\u0000-\u001f\u007f]/g,
    (char) => `%${char.charCodeAt(0).toString(16).toUpperCase().padStart(2, '0')}`,
  );
}

/** Returns the name from which `topicSegment` made a segment. */
export function segmentToText(segment: string): string {
  assertText('a segment', segment);
  if (segment === '%') return '';
  return segment.replaceAll(/%([0-9A-F]{2})/g, (_, hex: string) => String.fromCharCode(Number.parseInt(hex, 16)));
}

/** A program in JavaScript may give anything. */
function assertText(what: string, given: unknown): void {
  if (typeof given !== 'string') {
    throw new ClusterError('invalid-topic', `${what} must be a text, not ${describeGiven(given)}`);
  }
}

const slash = 0x2f;

function isWildcardCode(code: number): boolean {
  // * + # { } ,
  return code === 0x2a || code === 0x2b || code === 0x23 || code === 0x7b || code === 0x7d || code === 0x2c;
}

function addSlash(topic: string): string {
  const isNormal = topic.charCodeAt(0) === slash && topic.charCodeAt(topic.length - 1) !== slash;
  return isNormal ? topic : `/${trimSlashes(topic)}`;
}

function trimSlashes(text: string): string {
  const start = text.startsWith('/') ? 1 : 0;
  const end = text.length > 1 && text.endsWith('/') ? text.length - 1 : text.length;
  return text.slice(start, Math.max(start, end));
}

/** What `parseSegment` needs beside the segment. */
interface SegmentContext {
  readonly index: number;
  readonly last: number;
  readonly captures: TopicCapture[];
  readonly fail: (why: string) => never;
}

/** Says whether a segment is `**`, or the `#` at the end that means the same. */
function isDouble(segment: string, index: number, all: readonly string[]): boolean {
  return segment === '**' || (segment === '#' && index === all.length - 1);
}

function parseSegment(segment: string, context: SegmentContext): readonly string[] {
  const { index, last, captures, fail } = context;
  const at = `segment ${index + 1}`;
  if (segment === '') return fail(`${at} is empty`);
  if (segment === '*' || segment === '+') return ['*'];
  if (segment === '**') return ['**'];
  if (segment === '#') return index === last ? ['**'] : fail(`${at}: # is allowed at the end only; use **`);
  const capture = /^\{([A-Za-z_][A-Za-z0-9_]*)\}$/.exec(segment);
  if (capture !== null) {
    captures.push({ name: capture[1] ?? '', index });
    return ['*'];
  }
  const choices = segment.split(',');
  for (const choice of choices) {
    if (choice === '') fail(`${at} has an empty alternative`);
    if (/[*+#{}]/.test(choice)) fail(`${at} (${choice}) mixes a wildcard with text; a wildcard is a whole segment`);
    if (/[\u0000-\u001f\u007f]/.test(choice)) fail(`${at} has a control character`);
  }
  return [...new Set(choices)];
}

function countPatterns(choices: PatternChoices): number {
  return choices.reduce((product, choice) => product * choice.length, 1);
}

/** The alternatives of the last segment change fastest. */
function expand(choices: PatternChoices): string[][] {
  const count = countPatterns(choices);
  return Array.from({ length: count }, (_, index) => {
    let run = count;
    return choices.map((choice) => {
      run /= choice.length;
      return choice[Math.floor(index / run) % choice.length] ?? '';
    });
  });
}

/** The index at which each pattern segment matches, or `undefined`. `**` matches as few segments as possible. */
function placeSegments(
  pattern: readonly string[],
  topic: readonly string[],
  patternAt: number,
  topicAt: number,
): number[] | undefined {
  const segment = pattern[patternAt];
  if (segment === undefined) return topicAt === topic.length ? [] : undefined;
  if (segment === '**') {
    for (let skip = topicAt; skip <= topic.length; skip += 1) {
      const rest = placeSegments(pattern, topic, patternAt + 1, skip);
      if (rest !== undefined) return [topicAt, ...rest];
    }
    return undefined;
  }
  if (topicAt >= topic.length || (segment !== '*' && segment !== topic[topicAt])) return undefined;
  const rest = placeSegments(pattern, topic, patternAt + 1, topicAt + 1);
  return rest === undefined ? undefined : [topicAt, ...rest];
}
