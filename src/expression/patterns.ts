/**
 * Compiles the regular expressions of the CEL method `matches()`. They run in RE2 wherever possible, because
 * backtracking in JavaScript's engine can block the node.
 */
import { RE2JS } from 're2js';
import { BoundedMap } from '../base/collections/bounded-map.ts';
import { errorText } from '../base/errors.ts';

/** A compiled regular expression of `matches()`. */
export interface Pattern {
  test(text: string): boolean;
  /**
   * The reason why the pattern runs in JavaScript's engine, whose running time is unbounded. Undefined if it runs in
   * RE2, in linear time.
   */
  readonly whySlow?: string;
}

/** Cache of compiled patterns. It is bounded, because patterns may come from messages. */
const patterns = new BoundedMap<string, Pattern>(256);

/**
 * Compiles a pattern with RE2, as CEL specifies. A pattern that is valid in JavaScript keeps its JavaScript meaning, on
 * which stored rules rely. Throws if neither engine accepts the pattern.
 */
export function toPattern(source: string): Pattern {
  const pattern = patterns.get(source) ?? compile(source);
  patterns.set(source, pattern);
  return pattern;
}

function compile(source: string): Pattern {
  const native = attempt(() => new RegExp(source));
  const translated = native instanceof RegExp ? translate(source) : { source };
  const linear = 'source' in translated ? attempt(() => RE2JS.compile(translated.source)) : translated;
  if (linear instanceof RE2JS) return { test: (text) => linear.test(text) };
  if (native instanceof RegExp) return { test: (text) => native.test(text), whySlow: linear.why };
  throw new Error(`Invalid regular expression: ${source}`);
}

/** An RE2 pattern that also exposes the groups of its matches. */
export type LinearPattern = Pick<RE2JS, 'matcher' | 'programSize'>;

/** Compiles an untrusted pattern, which must never run in JavaScript's engine. Returns the reason if RE2 rejects it. */
export function toLinearPattern(source: string): LinearPattern | string {
  const linear = attempt(() => RE2JS.compile(source));
  return linear instanceof RE2JS ? linear : linear.why;
}

interface Refusal {
  readonly why: string;
}

function attempt<Engine>(create: () => Engine): Engine | Refusal {
  try {
    return create();
  } catch (error) {
    return { why: `RE2 rejects it (${errorText(error).replace('error parsing regexp: ', '').slice(0, 100)})` };
  }
}

/** The characters that `\s` matches in JavaScript. In RE2 it matches only five. */
const spaces = String.raw`\t-\r \xa0\x{1680}\x{2000}-\x{200a}\x{2028}\x{2029}\x{202f}\x{205f}\x{3000}\x{feff}`;
/** The complement of `spaces`, for `\S`. */
const nonSpaces = String.raw`\x00-\x08\x0e-\x1f\x21-\x9f\xa1-\x{167f}\x{1681}-\x{1fff}\x{200b}-\x{2027}\x{202a}-\x{202e}\x{2030}-\x{205e}\x{2060}-\x{2fff}\x{3001}-\x{fefe}\x{ff00}-\x{10ffff}`;
const anyInLine = String.raw`[^\n\r\x{2028}\x{2029}]`;

/**
 * Matches one token of a pattern: an escape, the start of a class, a repetition count with a leading zero, or one
 * character.
 */
const tokens = /\\(?:u[\da-fA-F]{4}|x[\da-fA-F]{2}|[^])|\[\^?\]|\[:|\{(?:\d+,)?0\d|[^]/g;
/** Matches tokens that both engines accept, but with different meanings. */
const ambiguousToken = /^(?:\\[pPAzQECax\d]|\[\^?\]|\{.+|\\u[dD][89a-fA-F]..)$/;

/** Translates a JavaScript pattern to RE2 syntax. */
function translate(source: string): { readonly source: string } | Refusal {
  let result = '';
  let isInClass = false;
  for (const { 0: token, index } of source.matchAll(tokens)) {
    // Inside a class, RE2 reads `[:` as the start of a POSIX class such as `[:alpha:]`, and JavaScript does not.
    const isNamedClass = isInClass && token === '[:';
    // A class such as \s cannot end a range, so JavaScript takes the dash as a character.
    const isClassNextToDash =
      isInClass && /^\\[sS]$/.test(token) && /^-\\.[^]|^[^]\\.-[^\]]/.test(source.slice(index - 1));
    if (isNamedClass || isClassNextToDash || ambiguousToken.test(token)) {
      return { why: `RE2 reads ${token} in another way` };
    }
    result += translateToken(token, isInClass);
    if (token === ']') isInClass = false;
    else if (token.startsWith('[')) isInClass = true;
  }
  return { source: result };
}

function translateToken(token: string, isInClass: boolean): string {
  if (token === '.' && !isInClass) return anyInLine;
  if (/^\\u./.test(token)) return String.raw`\x{${token.slice(2)}}`;
  if (!/^\\[sS]$/.test(token)) return token;
  const ranges = token.endsWith('s') ? spaces : nonSpaces;
  return isInClass ? ranges : `[${ranges}]`;
}
