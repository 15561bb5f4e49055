import { type Environment, Optional } from '@marcbachmann/cel-js';
import { isRecord } from '../../../config/field-errors.ts';
import { isBytes, isDate, isPlainObject } from '../../../base/data.ts';
import { ClusterError, errorText } from '../../../base/errors.ts';
import type { DocumentCursor } from '../../../config/document-cursor.ts';
import { firstLine } from '../../../expression/environment.ts';
import { explainMistake, repairSpaces } from '../../../expression/expression-mistakes.ts';
import { parseExpression } from '../../../expression/parse-expression.ts';

/** The variables that an expression can use. */
export type Scope = Record<string, unknown>;

/**
 * A compiled expression. Throws `protocol` if the payload does not have the data that it needs. If `missing` is given,
 * a map omits each field whose key is not in the payload, and appends the error to `missing`. It still throws if no
 * field remains, because the payload then has a different format.
 */
export type Expression = (scope: Scope, missing?: ClusterError[]) => unknown;

/** Whether an expression has failed because a key is missing from the payload. */
export function isMissingKey(error: unknown): error is ClusterError {
  return error instanceof ClusterError && firstLine(error.cause).startsWith('No such key');
}

/** The CEL environment and the warning callback that all expressions of one profile share. */
export interface ProfileLanguage {
  readonly environment: Environment;
  readonly warn: ((warning: string) => void) | undefined;
}

/**
 * Compiles the CEL expressions of one entry of a profile. A profile is a device protocol written in YAML, and each
 * entry describes one topic or command, with expressions such as `report: value.params`. `names` are the variables that
 * this entry adds, and `owner` is the entry itself, at which errors are reported.
 */
export class ProfileExpressions {
  readonly #environment: Environment;
  readonly #names: readonly string[];
  readonly #warn: ProfileLanguage['warn'];

  constructor({ environment, warn }: ProfileLanguage, names: readonly string[], owner: DocumentCursor) {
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

  /** Compiles an optional field. Returns `undefined` if it is missing or empty. */
  find(field: DocumentCursor): Expression | undefined {
    return field.given && this.compile(field);
  }

  /**
   * Compiles a field. A string is an expression, and maps and lists contain expressions. A map omits each field that
   * evaluates to `null`.
   */
  compile(field: DocumentCursor): Expression {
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

  #compileText(source: string, field: DocumentCursor): Expression {
    const text = repairSpaces(source.replaceAll('\u00a0', ' ')).trim();
    // A plain variable needs no CEL evaluation. `payload` is excluded, because its bytes must be copied.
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
  let firstMissing: ClusterError | undefined;
  for (const [name, run] of fields) {
    try {
      const result = run(scope, missing);
      if (result !== null) results.push([name, result]);
    } catch (error) {
      if (missing === undefined || !isMissingKey(error)) throw error;
      missing.push(error);
      firstMissing ??= error;
    }
  }
  if (firstMissing !== undefined && results.length === 0) throw firstMissing;
  return Object.fromEntries(results);
}

/**
 * Converts a CEL result to plain data. Integers and timestamps become numbers, and integers above 2^53 become strings.
 * Bytes are copied, because a payload is valid only while it is being decoded.
 */
function toData(value: unknown): unknown {
  if (typeof value === 'bigint') return Number.isSafeInteger(Number(value)) ? Number(value) : String(value);
  if (typeof value !== 'object' || value === null) return value;
  if (Array.isArray(value)) return value.map(toData);
  if (isBytes(value)) return Uint8Array.from(value);
  if (value instanceof Optional) return value.hasValue() ? toData(value.value()) : null;
  // Rule out plain objects first, because `isDate` is slow for anything but a date.
  if (!isPlainObject(value)) {
    if (isDate(value)) return value.getTime();
    // An unsigned integer or a duration.
    const plain: unknown = value.valueOf();
    if (plain !== value) return toData(plain);
  }
  return Object.fromEntries(Object.entries(value).map(([name, inner]) => [name, toData(inner)]));
}
