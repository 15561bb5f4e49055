import { isRecord } from '../../../../config/faults.js';
import { findNumber } from '../../../../config/read-leaf.js';
import { ClusterError } from '../../../../core/errors.js';
import { describeGiven } from '../../../../core/option-checks.js';
import { findOwn } from '../../models/document-field.js';
import { comparisonLevel, filters, isTrue, operators, toText } from './template-filters.js';

/** Computes a value from a payload (`value`) and its JSON (`value_json`). It never throws. */
export type ValueTemplate = (names: { readonly value: unknown; readonly json?: unknown }) => unknown;

/**
 * Compiles the part of Jinja that discovery messages use. Devices send these templates, so there are no loops and no calls, and the length
 * is limited. Throws `protocol` for anything else.
 */
export function compileTemplate(text: string): ValueTemplate {
  if (text.length > 1000) throw unsupported('more than 1000 characters');
  // Each of them can copy the payload.
  if (text.split(/[|+]|\{\{/).length > 17) throw unsupported('more than 16 outputs, filters and sums');
  const parts = text
    .trim()
    .split(/(\{\{.*?\}\}|\{%.*?%\})/s)
    .filter((part) => part !== '');
  const template = readBody(parts);
  if (parts.length > 0) throw unsupported(describeGiven(parts[0]));
  return template;
}

/** Takes parts up to the next statement that is no `if`. */
function readBody(parts: string[]): ValueTemplate {
  const pieces: ValueTemplate[] = [];
  for (let part = parts[0]; part !== undefined; part = parts[0]) {
    const text = part;
    if (text.startsWith('{%') && !/^if\b/.test(inside(text))) break;
    parts.shift();
    if (text.startsWith('{%')) pieces.push(readIf(inside(text).slice('if'.length), parts));
    else pieces.push(text.startsWith('{{') ? new Expression(inside(text)).readAll() : () => text);
  }
  const [only] = pieces;
  return only !== undefined && pieces.length === 1
    ? only
    : (names) => pieces.map((piece) => toText(piece(names))).join('');
}

function readIf(test: string, parts: string[]): ValueTemplate {
  const condition = new Expression(test).readAll();
  const chosen = readBody(parts);
  const next = inside(parts.shift() ?? '');
  if (/^elif\b/.test(next)) return choose(condition, chosen, readIf(next.slice('elif'.length), parts));
  const otherwise = next === 'else' ? readBody(parts) : nothing;
  if ((next === 'else' ? inside(parts.shift() ?? '') : next) !== 'endif') throw unsupported('if without endif');
  return choose(condition, chosen, otherwise);
}

function choose(condition: ValueTemplate, chosen: ValueTemplate, otherwise: ValueTemplate): ValueTemplate {
  return (names) => (isTrue(condition(names)) ? chosen(names) : otherwise(names));
}

function inside(part: string): string {
  return part.slice(2, -2).replaceAll(/^-|-$/g, '').trim();
}

const nothing: ValueTemplate = () => undefined;
const constants: Readonly<Record<string, unknown>> = { true: true, false: false, none: null };

class Expression {
  readonly #tokens: string[];

  constructor(text: string) {
    this.#tokens = text.match(/'[^']*'|"[^"]*"|(?<!\.)\d+\.\d+|\w+|[=!<>]=|\S/g) ?? [];
    if (this.#tokens.length > 200) throw unsupported('an expression of more than 200 words');
  }

  readAll(): ValueTemplate {
    return this.#readUntil(undefined);
  }

  #readUntil(end: string | undefined): ValueTemplate {
    const value = this.#readChoice();
    if (!this.#take(end)) throw unsupported(describeGiven(this.#tokens[0] ?? 'an open bracket'));
    return value;
  }

  #readChoice(): ValueTemplate {
    const chosen = this.#readLevel(0);
    if (!this.#take('if')) return chosen;
    return choose(this.#readLevel(0), chosen, this.#take('else') ? this.#readChoice() : nothing);
  }

  #readLevel(level: number): ValueTemplate {
    if (level === operators.length) return this.#readSuffixes(this.#readValue());
    if (level !== comparisonLevel || !this.#take('not')) return this.#readOperators(this.#readLevel(level + 1), level);
    const inner = this.#readLevel(level);
    return (names) => !isTrue(inner(names));
  }

  #readOperators(left: ValueTemplate, level: number): ValueTemplate {
    const run = findOwn(operators[level], this.#tokens[0] ?? '');
    if (run === undefined) return left;
    this.#next();
    const right = this.#readLevel(level + 1);
    return this.#readOperators((names) => run(left(names), right(names)), level);
  }

  #readSuffixes(value: ValueTemplate): ValueTemplate {
    if (this.#take('.')) {
      const name = this.#next();
      return this.#readSuffixes((names) => findMember(value(names), name));
    }
    if (this.#take('[')) {
      const key = this.#readUntil(']');
      return this.#readSuffixes((names) => findMember(value(names), toText(key(names))));
    }
    if (this.#take('is')) return this.#readTest(value);
    if (!this.#take('|')) return value;
    const name = this.#next();
    const filter = findOwn(filters, name);
    if (filter === undefined) throw unsupported(`the filter ${name}`);
    const argument = this.#take('(') && !this.#take(')') ? this.#readUntil(')') : nothing;
    return this.#readSuffixes((names) => filter(value(names), argument(names)));
  }

  #readTest(value: ValueTemplate): ValueTemplate {
    const isNegated = this.#take('not');
    const test = this.#next();
    if (test === 'defined') return (names) => (value(names) === undefined) === isNegated;
    if (test === 'none') return (names) => (value(names) === null) !== isNegated;
    throw unsupported(`the test ${test}`);
  }

  #readValue(): ValueTemplate {
    const token = this.#take('-') ? `-${this.#next()}` : this.#next();
    if (token === '(') return this.#readUntil(')');
    if (token === 'value') return ({ value }) => value;
    if (token === 'value_json') return ({ json }) => json;
    const constant = /^['"]./s.test(token)
      ? token.slice(1, -1)
      : (findNumber(token) ?? findOwn(constants, token.toLowerCase()));
    if (constant === undefined) throw unsupported(describeGiven(token));
    return () => constant;
  }

  #next(): string {
    return this.#tokens.shift() ?? '';
  }

  #take(token: string | undefined): boolean {
    if (this.#tokens[0] !== token) return false;
    this.#tokens.shift();
    return true;
  }
}

function findMember(value: unknown, name: string): unknown {
  if (Array.isArray(value)) return /^-?\d+$/.test(name) ? value.at(Number(name)) : undefined;
  return isRecord(value) ? findOwn(value, name) : undefined;
}

function unsupported(what: string): ClusterError {
  return new ClusterError('protocol', `a template with ${what} is not supported`);
}
