/**
 * A parser for the subset of Erlang syntax that occurs in `acl.conf`, the ACL file of the EMQX broker. A _term_ is an
 * Erlang value, such as `{allow, all}`. `emqx-acl.ts` interprets the result.
 */
import { lineError } from './file-lines.ts';

/** An Erlang term, with the line on which it begins. Numbers are treated as atoms, and binaries as strings (`text`). */
export type Term = { readonly line: number } & (
  | { readonly kind: 'atom' | 'text'; readonly text: string }
  | { readonly kind: 'tuple' | 'list'; readonly items: readonly Term[] }
);

/** Parses a file of terms, each of which ends with a period. Throws `invalid-options` with the line number. */
export function readTerms(text: string): readonly Term[] {
  const tokens = new Tokens(text);
  const terms: Term[] = [];
  while (tokens.next !== '') {
    terms.push(readTerm(tokens, 0));
    tokens.expect('.', 'a period after the rule');
  }
  return terms;
}

const depthMax = 32;

function readTerm(tokens: Tokens, depth: number): Term {
  const { next, line } = tokens;
  if (depth > depthMax) throw lineError(line, `at most ${depthMax} levels of brackets`);
  if (tokens.accept('{')) return { kind: 'tuple', line, items: readItems(tokens, '}', depth + 1) };
  if (tokens.accept('[')) return { kind: 'list', line, items: readItems(tokens, ']', depth + 1) };
  if (tokens.accept('<<')) {
    const text = readString(tokens);
    if (tokens.accept('/')) tokens.expect('utf8', 'utf8');
    tokens.expect('>>', '>>');
    return { kind: 'text', line, text };
  }
  if (next.startsWith('"')) return { kind: 'text', line, text: readString(tokens) };
  if (next.startsWith("'")) return { kind: 'atom', line, text: tokens.takeQuoted() };
  if (next === '#') throw tokens.error('% before a comment');
  if (!/^[a-z\d]/.test(next)) throw tokens.error('a word in lower case, a string in straight quotes, { or [');
  tokens.accept(next);
  return { kind: 'atom', line, text: next };
}

function readItems(tokens: Tokens, end: string, depth: number): readonly Term[] {
  const items: Term[] = [];
  if (tokens.accept(end)) return items;
  do items.push(readTerm(tokens, depth));
  while (tokens.accept(','));
  tokens.expect(end, `a comma or ${end}`);
  return items;
}

/** Reads a string. Adjacent string literals are concatenated. */
function readString(tokens: Tokens): string {
  let text = '';
  while (tokens.next.startsWith('"')) text += tokens.takeQuoted();
  return text;
}

class Tokens {
  /** The next token. Empty at the end of the file. */
  next = '';
  line = 1;
  /** The line of the previous token, at which a missing token is reported. */
  #lastLine = 1;
  readonly #matches: Iterator<RegExpExecArray, undefined>;

  constructor(text: string) {
    // The tokens are: a line break, a `%` comment, a string, a quoted atom, `<<`, `>>`, a word, or any other character.
    this.#matches = text.matchAll(/\r\n?|\n|%[^\r\n]*|"(?:[^"\\\r\n]|\\.)*"|'(?:[^'\\\r\n]|\\.)*'|<<|>>|[\w@]+|\S/gu);
    this.#advance();
  }

  accept(token: string): boolean {
    if (this.next !== token) return false;
    this.#advance();
    return true;
  }

  expect(token: string, expected: string): void {
    if (!this.accept(token)) throw this.error(expected, this.#lastLine);
  }

  takeQuoted(): string {
    // An unclosed quote is tokenized as that single character.
    if (this.next.length < 2) throw lineError(this.line, `the closing ${this.next} in this line`);
    const text = unescape(this.next.slice(1, -1), this.line);
    this.#advance();
    return text;
  }

  error(expected: string, line = this.line): Error {
    return lineError(line, `${expected}, not ${this.next === '' ? 'the end of the file' : this.next.slice(0, 100)}`);
  }

  #advance(): void {
    this.#lastLine = this.line;
    do {
      this.next = this.#matches.next().value?.[0] ?? '';
      if (/^[\r\n]/.test(this.next)) this.line += 1;
    } while (/^[\r\n%]/.test(this.next));
  }
}

/**
 * Accepts only escaped backslashes and quotes. Erlang reads `\d` as a control character and `\.` as a period, which the
 * author of a regular expression would not intend.
 */
function unescape(text: string, line: number): string {
  return text.replaceAll(/\\(.)/gu, (escape, character: string) => {
    if (`\\"'`.includes(character)) return character;
    throw lineError(line, `\\${escape} with two backslashes, not ${escape}`);
  });
}
