import { type Environment, Optional } from '@marcbachmann/cel-js';
import { isRecord } from '../../../config/faults.js';
import { isBytes, isDate, isPlainObject } from '../../../base/data.js';
import { ClusterError, errorText } from '../../../base/errors.js';
import { firstLine } from '../../../expression/environment.js';
import { explainMistake, repairSpaces } from '../../../expression/expression-mistakes.js';
import type { DocumentField } from '../models/document-field.js';
import { parseExpression } from '../../../expression/parse-expression.js';

/** The values of the names that an expression can use. */
export type Scope = Record<string, unknown>;

/**
 * Throws `protocol` if the payload does not have what it needs. With `missing`, a map leaves out each field whose key the payload lacks, and adds
 * the error there. It still throws if it has no other field, because the payload then has another form.
 */
export type Expression = (scope: Scope, missing?: ClusterError[]) => unknown;

/** Whether an expression has failed because the payload lacks a key. */
export function isMissingKey(error: unknown): error is ClusterError {
  return error instanceof ClusterError && firstLine(error.cause).startsWith('No such key');
}

/** The expressions of one profile. */
export interface ProfileLanguage {
  readonly environment: Environment;
  readonly warn: ((doubt: string) => void) | undefined;
}

/** Compiles the expressions of one entry of a profile. */
export class ProfileExpressions {
  readonly #environment: Environment;
  readonly #names: readonly string[];
  readonly #warn: ProfileLanguage['warn'];

  constructor({ environment, warn }: ProfileLanguage, names: readonly string[], owner: DocumentField) {
    this.#environment = environment.clone();
    this.#warn = warn;
    this.#names = names;
    for (const name of names) {
      try {
        this.#environment.registerVariable(name, 'dyn');
      } catch (error) {
        throw owner.error(`expressions cannot use the name {${name}}; choose another one (${errorText(error)})`);
      }
    }
  }

  find(field: DocumentField): Expression | undefined {
    return field.given && this.compile(field);
  }

  /** A text is an expression. Maps and lists hold expressions, and a field whose value is `null` is left out. */
  compile(field: DocumentField): Expression {
    const { value } = field;
    if (typeof value === 'string') return this.#compileText(value, field);
    if (Array.isArray(value)) {
      const items = field.items().map((item) => this.compile(item));
      return (scope) => items.map((item) => item(scope));
    }
    if (!isRecord(value)) return () => value ?? null;
    const fields = field.entries().map(([name, inner]) => {
      if (inner.value === undefined) throw inner.error('give an expression; put one with a comma or braces in quotes');
      return [name, this.compile(inner)] as const;
    });
    return (scope, missing) => runFields(fields, scope, missing);
  }

  #compileText(given: string, field: DocumentField): Expression {
    const text = repairSpaces(given.replaceAll('\u00a0', ' ')).trim();
    if (text !== 'payload' && this.#names.includes(text)) return (scope) => scope[text];
    const { valid, error } = this.#environment.check(text);
    if (!valid) {
      const { expected, found } = explainMistake(text, error, this.#names);
      throw field.error(`expected ${expected}, found ${found}`);
    }
    const run = parseExpression(this.#environment, text, this.#warn);
    return (scope) => {
      try {
        return toData(run(scope));
      } catch (cause) {
        throw new ClusterError('protocol', `${text}: ${firstLine(cause).slice(0, 200)}`, {
          cause,
        });
      }
    };
  }
}

function runFields(
  fields: readonly (readonly [string, Expression])[],
  scope: Scope,
  missing: ClusterError[] | undefined,
): object {
  const results: [string, unknown][] = [];
  let lack: ClusterError | undefined;
  for (const [name, run] of fields) {
    try {
      const result = run(scope, missing);
      if (result !== null) results.push([name, result]);
    } catch (error) {
      if (missing === undefined || !isMissingKey(error)) throw error;
      missing.push(error);
      lack ??= error;
    }
  }
  if (lack !== undefined && results.length === 0) throw lack;
  return Object.fromEntries(results);
}

/** Integers and times of CEL become numbers, and texts above 2^53. Bytes are copied, because a payload is valid only while it is read. */
function toData(value: unknown): unknown {
  if (typeof value === 'bigint') return Number.isSafeInteger(Number(value)) ? Number(value) : String(value);
  if (typeof value !== 'object' || value === null) return value;
  if (Array.isArray(value)) return value.map(toData);
  if (isBytes(value)) return Uint8Array.from(value);
  if (value instanceof Optional) return value.hasValue() ? toData(value.value()) : null;
  // `isDate` is slow for other objects.
  if (!isPlainObject(value)) {
    if (isDate(value)) return value.getTime();
    // An unsigned integer or a duration.
    const plain: unknown = value.valueOf();
    if (plain !== value) return toData(plain);
  }
  return Object.fromEntries(Object.entries(value).map(([name, inner]) => [name, toData(inner)]));
}
