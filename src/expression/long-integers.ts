import type { Environment } from '@marcbachmann/cel-js';
import { isLongInteger } from '../base/parse-json.ts';
import { numberOperators } from './fast-expression.ts';

/**
 * Returns a clone of a CEL environment whose numeric operators also accept integers above 2^53, which messages carry as
 * strings. An expression that fails on a string operand is retried in the clone. The clone must not be used for type
 * checks, because it would accept `topic > 5`.
 */
export function withLongIntegers(environment: Environment): Environment {
  const cached = clones.get(environment);
  if (cached !== undefined) return cached;
  const clone = environment.clone();
  for (const [sign, calculate] of Object.entries({ ...numberOperators, '%': remainder })) {
    const result = /[<>]/.test(sign) ? 'bool' : 'double';
    // CEL already defines concatenation and comparison of two strings.
    const pairs = result === 'bool' || sign === '+' ? mixedPairs : [...mixedPairs, ['string', 'string']];
    for (const [left, right] of pairs) {
      clone.registerOperator(`${left} ${sign} ${right}: ${result}`, (one: unknown, other: unknown) =>
        calculate(toNumber(one), toNumber(other)),
      );
    }
  }
  clones.set(environment, clone);
  return clone;
}

const clones = new WeakMap<Environment, Environment>();

const remainder = (left: number, right: number): number => left % right;

const mixedPairs = [
  ['string', 'int'],
  ['string', 'double'],
  ['int', 'string'],
  ['double', 'string'],
] as const;

function toNumber(value: unknown): number {
  if (typeof value === 'string' && !isLongInteger(value)) throw new TypeError('a string is not a number');
  return Number(value);
}
