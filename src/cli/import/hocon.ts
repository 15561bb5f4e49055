/**
 * A parser for the subset of HOCON that NanoMQ reads. Existing HOCON libraries lose the line of a value, which the
 * import must report, and follow includes over the network.
 */
import { ClusterError } from '../../base/errors.ts';
import type { SourceFile } from './import-format.ts';

/** A value with its line number. Numbers and booleans remain strings, because a password may look like one. */
export interface HoconValue {
  readonly line: number;
  readonly content: string | readonly HoconValue[] | HoconObject;
}

/** The fields of an object. An `include` directive is represented as a field named `include`. */
export type HoconObject = Map<string, HoconValue>;

const depthMax = 32;
const blanks = /(?:\s+|(?:#|\/\/)[^\n\r]*)/y;
const quoted = /"""[^]*?"""|"[^"\\\n]*(?:\\.[^"\\\n]*)*"/y;
const bareKey = /[^\s.=:{}[\],#"]+/y;
/**
 * An unquoted value. In it, `//` starts a comment only after whitespace, because people omit the quotes around a URL.
 */
const bareValue = /[^\n\r,{}[\]#"]+/y;
const lineEnds = /\r\n?|\n/;

/**
 * Parses a file. Throws `invalid-options` with the line of an error. No error quotes the content, which may be a
 * secret.
 */
export function readHocon(source: SourceFile): HoconObject {
  return new HoconReader(source).readFile();
}

class HoconReader {
  readonly #source: SourceFile;
  #at = 0;
  #line = 1;

  constructor(source: SourceFile) {
    this.#source = source;
  }

  readFile(): HoconObject {
    const object = this.#readFields(0, this.#consumeChar('{') ? '}' : undefined);
    if (this.#peek() !== undefined) throw this.#syntaxError('the end of the file');
    return object;
  }

  #readFields(depth: number, end: '}' | undefined): HoconObject {
    const object: HoconObject = new Map();
    while (end === undefined ? this.#peek() !== undefined : !this.#consumeChar(end)) {
      if (this.#consumeChar(',')) continue;
      const line = this.#line;
      const [first, ...nestedKeys] = this.#readPath(depth);
      const hasSeparator = this.#consumeChar('=') || this.#consumeChar(':');
      if (!hasSeparator && first !== 'include' && !['{', '['].includes(this.#peek() ?? '')) {
        throw this.#syntaxError('= or {');
      }
      let value = { line, content: this.#readValue(depth + 1 + nestedKeys.length).content };
      // `a.b.c = 1` is short for `a { b { c = 1 } }`.
      for (const name of nestedKeys.toReversed()) value = { line, content: new Map([[name, value]]) };
      merge(object, first, value);
    }
    return object;
  }

  #readPath(depth: number): readonly [string, ...string[]] {
    const path: [string, ...string[]] = [this.#readKey()];
    while (this.#consumeMatch(/\./y) !== undefined && depth + path.length <= depthMax) path.push(this.#readKey());
    return path;
  }

  #readKey(): string {
    const key = this.#readQuoted() ?? this.#consumeMatch(bareKey);
    if (key === undefined) {
      throw this.#syntaxError(this.#peek() === undefined ? 'a closing }' : 'the name of a setting');
    }
    return key;
  }

  #readValue(depth: number): HoconValue {
    if (depth > depthMax) throw this.#syntaxError(`at most ${depthMax} levels`);
    if (this.#consumeChar('{')) return { line: this.#line, content: this.#readFields(depth, '}') };
    const line = this.#line;
    if (this.#consumeChar('[')) {
      const items: HoconValue[] = [];
      while (!this.#consumeChar(']')) if (!this.#consumeChar(',')) items.push(this.#readValue(depth + 1));
      return { line, content: items };
    }
    return { line, content: this.#readQuoted() ?? this.#readBare() };
  }

  #readBare(): string {
    const start = this.#at;
    const [text] = this.#consumeMatch(bareValue)?.split(/\s\/\//, 1) ?? [];
    if (text === undefined) throw this.#syntaxError('a value');
    this.#at = start + text.length;
    // The `#` of an unquoted topic such as `a/#` would silently start a comment.
    if (this.#source.text.startsWith('/#', this.#at - 1)) throw this.#syntaxError('quotes around a topic with #');
    if (/\s=|\s\w+=/.test(text)) {
      throw this.#syntaxError('a comma between two settings, or quotes around a string with =');
    }
    return text.trim();
  }

  #readQuoted(): string | undefined {
    const text = this.#consumeMatch(quoted);
    if (text === undefined) return undefined;
    if (text.startsWith('"""')) return text.slice(3, -3);
    // Other backslashes are preserved, as in a Windows path.
    return text.slice(1, -1).replaceAll(/\\(["\\/])/g, '$1');
  }

  /** Skips whitespace and comments, and returns the next character. */
  #peek(): string | undefined {
    while (this.#consumeMatch(blanks) !== undefined);
    return this.#source.text[this.#at];
  }

  #consumeChar(character: string): boolean {
    if (this.#peek() !== character) return false;
    this.#at += 1;
    return true;
  }

  #consumeMatch(pattern: RegExp): string | undefined {
    pattern.lastIndex = this.#at;
    const found = pattern.exec(this.#source.text)?.[0];
    if (found === undefined) return undefined;
    this.#at += found.length;
    this.#line += found.split(lineEnds).length - 1;
    return found;
  }

  #syntaxError(expected: string): ClusterError {
    return new ClusterError('invalid-options', `${this.#source.path}:${this.#line}: expected ${expected}`);
  }
}

/** Sets a field. Two objects of the same name are merged. Any other value replaces the earlier one. */
function merge(object: HoconObject, name: string, value: HoconValue): void {
  const earlier = object.get(name)?.content;
  if (earlier instanceof Map && value.content instanceof Map) {
    for (const [inner, field] of value.content) merge(earlier, inner, field);
  } else object.set(name, value);
}
