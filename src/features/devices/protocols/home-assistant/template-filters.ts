import { findNumber } from '../../../../config/read-leaf.js';

/** A value as Jinja prints it. */
export function toText(value: unknown): string {
  if (typeof value === 'boolean') return value ? 'True' : 'False';
  if (value === null) return 'None';
  return typeof value === 'string' || value === undefined ? (value ?? '') : JSON.stringify(value);
}

/** Whether Jinja takes a value for true. */
export function isTrue(value: unknown): boolean {
  return typeof value === 'object' && value !== null ? Object.keys(value).length > 0 : Boolean(value);
}

function calculate(run: (left: number, right: number) => number): (left: unknown, right: unknown) => unknown {
  return (left, right) => findNumber(run(toNumber(left), toNumber(right)));
}

function toNumber(value: unknown): number {
  return typeof value === 'boolean' ? Number(value) : (findNumber(value) ?? Number.NaN);
}

/** Filters by name. A value that is missing stays missing, and then nothing is reported. */
export const filters: Readonly<Record<string, (value: unknown, argument: unknown) => unknown>> = {
  float: (value, otherwise) => findNumber(toNumber(value)) ?? otherwise,
  int: (value, otherwise) => findNumber(Math.trunc(toNumber(value))) ?? otherwise,
  round: (value, digits = 0) =>
    findNumber(Math.round(toNumber(value) * 10 ** toNumber(digits)) / 10 ** toNumber(digits)),
  abs: calculate(Math.abs),
  multiply: calculate((left, right) => left * right),
  default: (value, otherwise) => (value === undefined ? otherwise : value),
  is_defined: (value) => value,
  string: toText,
  lower: (value) => toText(value).toLowerCase(),
  upper: (value) => toText(value).toUpperCase(),
  trim: (value) => toText(value).trim(),
};

/** Operators with two sides, from the weakest to the strongest. */
export const operators: readonly Readonly<Record<string, (left: unknown, right: unknown) => unknown>>[] = [
  { or: (left, right) => (isTrue(left) ? left : right) },
  { and: (left, right) => (isTrue(left) ? right : left) },
  {
    '==': (left, right) => left === right,
    '!=': (left, right) => left !== right,
    '<': (left, right) => toNumber(left) < toNumber(right),
    '<=': (left, right) => toNumber(left) <= toNumber(right),
    '>': (left, right) => toNumber(left) > toNumber(right),
    '>=': (left, right) => toNumber(left) >= toNumber(right),
  },
  {
    '+': (left, right) =>
      typeof left === 'string' ? left + toText(right) : findNumber(toNumber(left) + toNumber(right)),
    '-': calculate((left, right) => left - right),
  },
  { '*': calculate((left, right) => left * right), '/': calculate((left, right) => left / right) },
];

/** The level of `operators` that `not` applies to. */
export const comparisonLevel = 2;
