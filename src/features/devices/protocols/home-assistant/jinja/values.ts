import { findNumber } from '../../../../../config/read-leaf.js';
import { ClusterError } from '../../../../../base/errors.js';
import { isLongInteger } from '../../../../../base/parse-json.js';
import { hasFields } from '../../../../../base/value-paths.js';

/** One run of a template. */
export class Run {
  names: Map<string, unknown>;
  /** The results of `namespace()`: the only objects that a template may change. */
  readonly namespaces: Set<unknown> = new Set();
  readonly nowMs: number;
  stepsLeft: number;
  /** Values that are missing on purpose, by an `if` without `else`. */
  leftOut = 0;
  jump: 'break' | 'continue' | undefined;

  constructor(names: Map<string, unknown>, nowMs: number, steps: number) {
    this.names = names;
    this.nowMs = nowMs;
    this.stepsLeft = steps;
  }

  /** Every operation pays before it works, so time and memory have a limit. */
  pay(steps: number): void {
    // NaN must not reach the budget that the templates of a message share.
    this.stepsLeft -= Number.isNaN(steps) ? Infinity : steps;
    if (this.stepsLeft < 0) throw failure('it needs too many steps');
  }

  /** Pays for reading all of a value. A list can hold another one many times, so its size is not that of its memory. */
  weigh<Value>(value: Value, depth = 0): Value {
    this.pay(typeof value === 'string' ? 1 + value.length / charactersPerStep : 1);
    if (typeof value !== 'object' || value === null) return value;
    if (depth > 40) throw failure('a value is nested too deeply');
    for (const [name, inner] of Object.entries(value)) {
      this.pay(name.length / charactersPerStep);
      this.weigh(inner, depth + 1);
    }
    return value;
  }
}

/** Copying this many characters counts as one step. */
export const charactersPerStep = 16;

/** A part of a template. `undefined` is the missing value: it stays missing in sums and filters, and then nothing is reported. */
export type Compute = (run: Run) => unknown;

/** The error of a template that runs. */
export function failure(why: string): ClusterError {
  return new ClusterError('protocol', why);
}

/** The error of a template that cannot be compiled. */
export function unsupported(what: string): ClusterError {
  return new ClusterError('protocol', `a template with ${what} is not supported`);
}

/** A value as Jinja prints it. Lists and objects are JSON. */
export function toText(value: unknown): string {
  if (typeof value === 'boolean') return value ? 'True' : 'False';
  if (value === null) return 'None';
  return typeof value === 'string' || value === undefined ? (value ?? '') : JSON.stringify(value);
}

/** A text to search for. JavaScript needs quadratic time for a long one. */
export function toSought(value: unknown): string {
  const text = toText(value);
  if (text.length > 250) throw failure('it searches for a string of more than 250 characters');
  return text;
}

/** Whether Jinja takes a value for true. */
export function isTrue(value: unknown): boolean {
  return typeof value === 'object' && value !== null ? Object.keys(value).length > 0 : Boolean(value);
}

/** NaN if the value is no number. */
export function toNumber(value: unknown): number {
  return typeof value === 'boolean' ? Number(value) : (findNumber(value) ?? Number.NaN);
}

/** What a loop goes through: items, characters, or the names of fields. */
export function toList(value: unknown): readonly unknown[] {
  if (Array.isArray(value)) return value;
  if (typeof value === 'string') return Array.from(value);
  return hasFields(value) ? Object.keys(value) : [];
}

/** A field or an item. Nothing that an object inherits can be reached. */
export function findMember(value: unknown, key: unknown): unknown {
  const name = toText(key);
  if (Array.isArray(value) || typeof value === 'string') {
    return /^-?\d+$/.test(name) ? value.at(Number(name)) : undefined;
  }
  return hasFields(value) && Object.hasOwn(value, name) ? value[name] : undefined;
}

/** As `==` of Python. */
export function isEqual(left: unknown, right: unknown): boolean {
  if (typeof left === 'object' && typeof right === 'object') return toText(left) === toText(right);
  if (typeof left === 'boolean' && typeof right === 'number') return Number(left) === right;
  return typeof left === 'number' && typeof right === 'boolean' ? left === Number(right) : left === right;
}

function contains(whole: unknown, part: unknown): boolean {
  if (typeof whole === 'string') return typeof part === 'string' && whole.includes(toSought(part));
  if (!Array.isArray(whole)) return hasFields(whole) && Object.hasOwn(whole, toText(part));
  const text = typeof part === 'object' ? toText(part) : undefined;
  return whole.some((item) =>
    text === undefined ? isEqual(item, part) : typeof item === 'object' && toText(item) === text,
  );
}

/** Below, at or above 0; NaN if the two have no order. Texts that are numbers count as numbers. */
export function compare(left: unknown, right: unknown): number {
  const difference = toNumber(left) - toNumber(right);
  if (!Number.isNaN(difference) || typeof left !== 'string' || typeof right !== 'string') return difference;
  return Number(left > right) - Number(left < right);
}

/** An operator with two sides. */
export type Operator = (left: unknown, right: unknown) => unknown;

/** A calculation whose result is missing if a side is no number. */
export function calculate(run: (left: number, right: number) => number): Operator {
  return (left, right) => findNumber(run(toNumber(left), toNumber(right)));
}

function add(left: unknown, right: unknown): unknown {
  if (Array.isArray(left) && Array.isArray(right)) return [...left, ...right];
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

/** The other operators, from the weakest to the strongest. */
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
