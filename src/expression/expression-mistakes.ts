import type { TypeCheckResult } from '@marcbachmann/cel-js';

/** An error in an expression, described for its author. */
export interface Mistake {
  readonly offset: number;
  readonly expected: string;
  readonly found: string;
}

/**
 * Guesses what the author of an invalid expression meant. Most people know other languages better than CEL, so common
 * habits from those get a message that says what to write instead. Other errors keep the message of cel-js. `names` are
 * the variables in scope.
 */
export function explainMistake(text: string, error: TypeCheckResult['error'], names: readonly string[]): Mistake {
  const [code, summary, offset] = [error?.code, error?.summary ?? 'something else', error?.range?.start ?? 0];
  const attributeMistake = findAttributeMistake(text, offset, summary);
  if (attributeMistake !== undefined) return attributeMistake;
  if (code === 'unknown_variable') return nameMistake(text, offset, summary, names);
  if (code === 'no_such_overload' && /string \+|\+ string/.test(summary)) {
    return { offset, expected: 'string(…) around a number that is added to a string', found: summary };
  }
  if (code === 'no_matching_overload') {
    return { offset, expected: functionHint(summary), found: summary.replace(/^found /, '') };
  }
  return (
    findForeignOperator(text, offset) ??
    findNonAscii(text, offset) ?? { offset, expected: 'an expression', found: summary }
  );
}

/**
 * Replaces non-breaking and wide spaces outside string literals, which come with expressions pasted from web pages.
 * Offsets are preserved.
 */
export function repairSpaces(text: string): string {
  if (!/[\u00a0\u2000-\u200a\u202f\u3000]/.test(text)) return text;
  const plain = blankStringLiterals(text);
  return Array.from({ length: text.length }, (_, at) => (/[\s\u3000]/.test(plain[at] ?? '') ? ' ' : text[at])).join('');
}

/** A hint for an error that depends on the values of a message. */
export function runtimeHint(why: string, value?: unknown): string {
  if (/no such overload: (string \+|[\w<>.]+ \+ (dyn<)?string)/.test(why)) return '; write string(…) around the number';
  if (stringWithNumber.test(why)) return '; one side is a string: write double(…) around it if it holds a number';
  if (value instanceof Uint8Array) return '; the value is bytes: read it with json(value) or string(value)';
  return why.startsWith('No such key') ? '; ask with has(…) first if it may be missing' : '';
}

/** Matches the cel-js error for a comparison or calculation between a string and a number. */
const stringWithNumber = /string>? [<>=!*/%-]=? (?:dyn<)?(?:int|double)|(?:int|double)>? [<>=!*/%-]=? (?:dyn<)?string/;

/** Detects an unquoted date. CEL would evaluate `2024-01-01` as a subtraction, with the result 2022. */
export function findDate(text: string): Mistake | undefined {
  const match = /(?<![\w.-])\d{4}-\d\d-\d\d(?![\d.])/.exec(blankStringLiterals(text));
  if (match === null) return undefined;
  const [date] = match;
  const expected = `a date as timestamp("${date}T00:00:00Z"), or as a string with quotes of its own: '"${date}"'`;
  return { offset: match.index, expected, found: date };
}

/**
 * Detects mistakes with the attributes of a device: `device.labels` instead of `labels`, and a label, which is a
 * string, used as a number.
 */
function findAttributeMistake(text: string, offset: number, summary: string): Mistake | undefined {
  const ofDevice = /\bdevice\.(labels|settings|wanted|latest)\b/.exec(blankStringLiterals(text));
  if (ofDevice !== null && /^(?:Cannot index|Unknown variable: device)/.test(summary)) {
    return { offset: ofDevice.index, expected: `${ofDevice[1]} without "device." before it`, found: ofDevice[0] };
  }
  if (stringWithNumber.test(summary) && /\blabels\b/.test(text)) {
    return { offset, expected: 'double(…) around a label that is used as a number', found: summary };
  }
  return undefined;
}

function nameMistake(text: string, offset: number, summary: string, names: readonly string[]): Mistake {
  const name = /^\w+/.exec(text.slice(offset))?.[0] ?? '';
  const lower = name.toLowerCase();
  if (['key', 'previous', 'published', 'elapsedMs'].includes(name) && isRuleWithoutKey(names)) {
    return { offset, expected: `a field such as "each: device" in a rule that uses ${name}`, found: summary };
  }
  if (literals.has(lower)) return { offset, expected: lower, found: name };
  return {
    offset,
    expected: `one of ${names.join(', ')} (a string is written with quotes of its own: '"text"')`,
    found: summary,
  };
}

/**
 * True for the scope of a rule (only rules and bridges have `nowMs`) that keeps no state per key. Variables such as
 * `previous` only exist with a key.
 */
function isRuleWithoutKey(names: readonly string[]): boolean {
  return names.includes('nowMs') && !names.includes('key');
}

const literals: ReadonlySet<string> = new Set(['true', 'false', 'null']);

/** Detects an operator from another language at the offset of the compile error. */
function findForeignOperator(text: string, offset: number): Mistake | undefined {
  const plain = blankStringLiterals(text);
  for (const [pattern, replacement] of foreignSyntax) {
    for (const match of plain.matchAll(pattern)) {
      const end = match.index + match[0].length;
      if (match.index <= offset && offset <= end + 1) {
        return { offset: match.index, expected: replacement, found: match[0] };
      }
    }
  }
  // Two words side by side are a sentence, not an expression.
  const isSentence = /^[\p{L}\d][\p{L}\d .,°%!?'-]*$/u.test(text) && /\p{L}/u.test(text) && text.includes(' ');
  return isSentence ? { offset: 0, expected: `a string in quotes of its own: '"${text}"'`, found: text } : undefined;
}

/** Detects non-ASCII characters outside string literals, such as typographic quotes. */
function findNonAscii(text: string, offset: number): Mistake | undefined {
  const plain = blankStringLiterals(text);
  const at = plain.search(/[^\u0000-\u007f]/);
  if (at < 0 || at > offset + 1) return undefined;
  const found = String.fromCodePoint(plain.codePointAt(at) ?? 0);
  if (/[“”„«»‘’]/.test(found)) return { offset: at, expected: `straight quotes: " or '`, found };
  const normalized = found.normalize('NFKC');
  if (normalized !== found && /^[\u0020-\u007e]$/.test(normalized)) return { offset: at, expected: normalized, found };
  return { offset: 0, expected: `a string in quotes of its own: '"${text}"'`, found: text };
}

/** Syntax of other languages, and what to write in CEL instead. */
const foreignSyntax: readonly (readonly [RegExp, string])[] = [
  [/!==/g, '!='],
  [/===/g, '=='],
  [/<>/g, '!='],
  [/(?<![=!<>])=(?!=)/g, '== to compare'],
  [/(?<!&)&(?!&)|\b(?:and|AND|And)\b/g, '&&'],
  [/(?<!\|)\|(?!\|)|\b(?:or|OR|Or)\b/g, '||'],
  [/\b(?:not|NOT|Not)\b/g, '!'],
  [/\?\?|\?\./g, 'has(…) ? … : …'],
  [/;/g, 'one expression without ;'],
  [/\d,\d/g, 'a number with a decimal point'],
];

/** JavaScript functions and their CEL equivalents. */
const celEquivalents: Readonly<Record<string, string>> = {
  includes: 'contains("…")',
  indexOf: 'contains("…")',
  length: 'size()',
  toString: 'string(…)',
  toFixed: 'string(…)',
  toUpperCase: 'upperAscii()',
  toLowerCase: 'lowerAscii()',
  now: 'nowMs',
  Number: 'double(…)',
  parseInt: 'int(…)',
  parseFloat: 'double(…)',
};

function functionHint(summary: string): string {
  const name = /'(?:[^'(]*\.)?(\w+)\(/.exec(summary)?.[1] ?? '';
  const equivalent = Object.hasOwn(celEquivalents, name) ? celEquivalents[name] : undefined;
  return equivalent ?? 'a function of the language, with values that it takes';
}

/** Replaces each string literal with spaces, so offsets are preserved. */
export function blankStringLiterals(text: string): string {
  return text.replaceAll(/"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'/g, (quoted) => ' '.repeat(quoted.length));
}
