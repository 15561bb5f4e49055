/** The tokenizer for the Jinja templates that Home Assistant devices announce. */
import { describeGiven } from '../../../../../base/option-checks.ts';
import { unsupported } from './values.ts';

/** Literal text between tags, or the tokens of an output (`{{ }}`) or a statement (`{% %}`). */
export type Part = string | { readonly isStatement: boolean; readonly tokens: Tokens };

/** The tokens of one tag, which a parser consumes from the front. */
export class Tokens {
  readonly #tokens: readonly string[];
  #at = 0;

  constructor(tokens: readonly string[]) {
    this.#tokens = tokens;
  }

  /** Returns a token without consuming it, or an empty string at the end. */
  peek(ahead = 0): string {
    return this.#tokens[this.#at + ahead] ?? '';
  }

  next(): string {
    this.#at += 1;
    return this.peek(-1);
  }

  /** Consumes the next token if it equals the given one, and returns whether it did. */
  take(token: string): boolean {
    if (this.peek() !== token) return false;
    this.#at += 1;
    return true;
  }

  /** Consumes this token. Throws `protocol` if the next token is a different one. */
  expect(token: string): void {
    if (!this.take(token)) throw this.unexpected();
  }

  /** Consumes an identifier. Throws if the next token is not one. */
  name(): string {
    if (!/^[a-z_]\w*$/i.test(this.peek())) throw this.unexpected();
    return this.next();
  }

  unexpected(): Error {
    return unsupported(this.peek() === '' ? 'an unfinished expression' : describeGiven(this.peek()));
  }
}

/** Splits a template into its parts. Throws `protocol` for an unclosed tag. */
export function splitTemplate(text: string): Part[] {
  const parts: Part[] = [];
  let rest = text.trim();
  for (let tag = /\{([{%#])(-?)/.exec(rest); tag !== null; tag = /\{([{%#])(-?)/.exec(rest)) {
    const before = rest.slice(0, tag.index);
    // A `-` just inside a tag's delimiter strips the whitespace on that side.
    parts.push(tag[2] === '-' ? before.trimEnd() : before);
    rest = rest.slice(tag.index + tag[0].length);
    const tokens: string[] = [];
    const length = tag[1] === '#' ? rest.indexOf('#}') : tokenize(rest, tag[1] === '%' ? '%}' : '}}', tokens);
    if (length < 0) throw unsupported('a tag without an end');
    const trims = rest[length - 1] === '-';
    if (tag[1] !== '#') {
      parts.push({ isStatement: tag[1] === '%', tokens: new Tokens(trims ? tokens.slice(0, -1) : tokens) });
    }
    rest = trims ? rest.slice(length + 2).trimStart() : rest.slice(length + 2);
  }
  return [...parts, rest].filter((part) => part !== '');
}

/** One token: a quoted string, a number, a name, a two-character operator, or any other single character. */
const tokenPattern =
  /'(?:\\[^]|[^'\\])*'|"(?:\\[^]|[^"\\])*"|(?<![\w.])\d+(?:\.\d+)?(?:e[+-]?\d+)?(?!\w)|\w+|[=!<>]=|\/\/|\*\*|\S/g;

/**
 * Appends the tokens of a tag to `tokens`. Returns the offset at which the tag ends, or -1. The braces of an object do
 * not end the tag.
 */
function tokenize(text: string, end: string, tokens: string[]): number {
  let braceDepth = 0;
  for (const { 0: found, index } of text.matchAll(tokenPattern)) {
    if (braceDepth === 0 && text.startsWith(end, index)) return index;
    braceDepth += Number(found === '{') - Number(found === '}');
    tokens.push(found);
  }
  return -1;
}
