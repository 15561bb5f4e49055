/**
 * The runtime of the Jinja interpreter for the templates that Home Assistant devices announce: the state of an
 * evaluation, and Python's conversions and operators on JSON values. Templates are untrusted, so their work is counted
 * in steps and limited by a budget.
 */
import { findNumber } from '../../../../../config/read-leaf.ts';
import { ClusterError } from '../../../../../base/errors.ts';
import { isLongInteger } from '../../../../../base/parse-json.ts';
import { hasFields } from '../../../../../base/value-paths.ts';

/** The state of one evaluation of a template: its variables and its step budget. */
export class Run {
  /** The variables in scope. */
  names: Map<string, unknown>;
  /** The results of `namespace()`: the only objects that a template may change. */
  readonly namespaces: Set<unknown> = new Set();
  readonly nowMs: number;
  stepsLeft: number;
  /** The number of values that were omitted on purpose, by an `if` without `else`. */
  omittedCount = 0;
  /** Set by `break` or `continue`, until the enclosing loop handles it. */
  jump: 'break' | 'continue' | undefined;

  constructor(names: Map<string, unknown>, nowMs: number, steps: number) {
    this.names = names;
    this.nowMs = nowMs;
    this.stepsLeft = steps;
  }

  /**
   * Charges steps to the budget, and throws if it is exhausted. Every operation is charged before it runs, which bounds
   * time and memory.
   */
  charge(steps: number): void {
    // NaN must not reach the budget that the templates of a message share.
    this.stepsLeft -= Number.isNaN(steps) ? Infinity : steps;
    if (this.stepsLeft < 0) throw failure('it needs too many steps');
  }

  /**
   * Charges for reading a whole value, and returns it. A list can contain the same list many times, so the cost can far
   * exceed its memory.
   */
  chargeFor<Value>(value: Value, depth = 0): Value {
    this.charge(typeof value === 'string' ? 1 + value.length / charactersPerStep : 1);
    if (typeof value !== 'object' || value === null) return value;
    if (depth > 40) throw failure('a value is nested too deeply');
    for (const [name, inner] of Object.entries(value)) {
      this.charge(name.length / charactersPerStep);
      this.chargeFor(inner, depth + 1);
    }
    return value;
  }
}

/** Copying this many characters counts as one step. */
export const charactersPerStep = 16;

/**
 * A compiled expression. `undefined` is the missing value: it propagates through arithmetic and filters, and then
 * nothing is reported.
 */
export type Compute = (run: Run) => unknown;

/** Creates the runtime error of a template. */
export function failure(why: string): ClusterError {
  return new ClusterError('protocol', why);
}

/** Creates the compile error of a template. */
export function unsupported(what: string): ClusterError {
  return new ClusterError('protocol', `a template with ${what} is not supported`);
}

/** A value as Jinja prints it. Lists and objects are JSON. */
export function toText(value: unknown): string {
  if (typeof value === 'boolean') return value ? 'True' : 'False';
  if (value === null) return 'None';
  return typeof value === 'string' || value === undefined ? (value ?? '') : JSON.stringify(value);
}

/**
 * Converts a value to a search string. Its length is limited, because JavaScript needs quadratic time to search for a
 * long one.
 */
export function toSearchString(value: unknown): string {
  const text = toText(value);
  if (text.length > 250) throw failure('it searches for a string of more than 250 characters');
  return text;
}

/** Whether a value is truthy in Jinja. */
export function isTrue(value: unknown): boolean {
  return typeof value === 'object' && value !== null ? Object.keys(value).length > 0 : Boolean(value);
}

/** Returns NaN if the value is not a number. */
export function toNumber(value: unknown): number {
  return typeof value === 'boolean' ? Number(value) : (findNumber(value) ?? Number.NaN);
}

/** Returns what a loop iterates over: items, characters, or the names of fields. */
export function toList(value: unknown): readonly unknown[] {
  if (Array.isArray(value)) return value;
  if (typeof value === 'string') return Array.from(value);
  return hasFields(value) ? Object.keys(value) : [];
}

/** Returns a field or an item. Inherited properties are not accessible. */
export function findMember(value: unknown, key: unknown): unknown {
  const name = toText(key);
  if (Array.isArray(value) || typeof value === 'string') {
    return /^-?\d+$/.test(name) ? value.at(Number(name)) : undefined;
  }
  return hasFields(value) && Object.hasOwn(value, name) ? value[name] : undefined;
}

/** Python's `==`. */
export function isEqual(left: unknown, right: unknown): boolean {
  if (typeof left === 'object' && typeof right === 'object') return toText(left) === toText(right);
  if (typeof left === 'boolean' && typeof right === 'number') return Number(left) === right;
  return typeof left === 'number' && typeof right === 'boolean' ? left === Number(right) : left === right;
}

function contains(container: unknown, needle: unknown): boolean {
  if (typeof container === 'string') return typeof needle === 'string' && container.includes(toSearchString(needle));
  if (!Array.isArray(container)) return hasFields(container) && Object.hasOwn(container, toText(needle));
  const text = typeof needle === 'object' ? toText(needle) : undefined;
  return container.some((item) =>
    text === undefined ? isEqual(item, needle) : typeof item === 'object' && toText(item) === text,
  );
}

/**
 * Returns a negative number, 0 or a positive number, or NaN if the values have no order. Numeric strings are compared
 * as numbers.
 */
export function compare(left: unknown, right: unknown): number {
  const difference = toNumber(left) - toNumber(right);
  if (!Number.isNaN(difference) || typeof left !== 'string' || typeof right !== 'string') return difference;
  return Number(left > right) - Number(left < right);
}

/** A binary operator. */
export type Operator = (left: unknown, right: unknown) => unknown;

/** Creates an arithmetic operator whose result is missing if an operand is not a number. */
export function calculate(operation: (left: number, right: number) => number): Operator {
  return (left, right) => findNumber(operation(toNumber(left), toNumber(right)));
}

function add(left: unknown, right: unknown): unknown {
  if (Array.isArray(left) && Array.isArray(right)) return [...left, ...right];
  // Concatenate strings, except for a 64-bit integer that is held as a string and added to a number.
  const isText = typeof left === 'string' && !(typeof right === 'number' && isLongInteger(left));
  return isText ? left + toText(right) : findNumber(toNumber(left) + toNumber(right));
}

/** The comparisons. They are also tests, as in `select('>', 1)`. */
export const comparisons: Readonly<Record<string, Operator>> = {
  '==': isEqual,
  '!=': (left, right) => !isEqual(left, right),
  '<': (left, right) => compare(left, right) < 0,
  '<=': (left, right) => compare(left, right) <= 0,
  '>': (left, right) => compare(left, right) > 0,
  '>=': (left, right) => compare(left, right) >= 0,
  in: (left, right) => contains(right, left),
  'not in': (left, right) => !contains(right, left),
};

/** The other binary operators, from the lowest to the highest precedence. */
export const operators: readonly Readonly<Record<string, Operator>>[] = [
  { '+': add, '-': calculate((left, right) => left - right) },
  { '~': (left, right) => toText(left) + toText(right) },
  {
    '*': calculate((left, right) => left * right),
    '/': calculate((left, right) => left / right),
    '//': calculate((left, right) => Math.floor(left / right)),
    '%': calculate((left, right) => left - right * Math.floor(left / right)),
  },
  { '**': calculate((left, right) => left ** right) },
];
