/**
 * The worst-case costs of CEL functions, in abstract steps. They are charged to a tenant's budget before each call, so
 * that the rules of one tenant cannot monopolise the CPU of a node.
 */
import { isBytes } from '../base/data.ts';
import { charactersPerStep, errorSteps } from './budget.ts';
import { ownTimeMethods } from './zone-functions.ts';

/**
 * Returns the steps that a call costs in addition to the sizes of its arguments and its result. The receiver of a
 * method is the first argument.
 */
export type FunctionCost = (values: readonly unknown[]) => number;

const lengthOf = (value: unknown): number =>
  typeof value === 'string' || Array.isArray(value) || isBytes(value) ? value.length : 0;

const forEachCharacter =
  (steps: number): FunctionCost =>
  ([text]) =>
    lengthOf(text) * steps;

const searchCost: FunctionCost = ([text, part]) => (lengthOf(text) * lengthOf(part)) / 32;

const matchCost: FunctionCost = ([text, pattern]) => (lengthOf(text) + 1) * (2 + measurePattern(String(pattern)) / 2);

const parseTimeCost: FunctionCost = ([text]) => 20 + lengthOf(text) ** 2 / 32;

/** Cost of a date method. Any call with a time zone may have to create a formatter. */
const timeZoneCost: FunctionCost = (values) => (values.length > 1 ? 2000 : 0);

const withCost = (names: string, cost: FunctionCost): [string, FunctionCost][] =>
  names.split(' ').map((name) => [name, cost]);

/**
 * All functions and macros that an expression with a budget can use. A new function needs a row here, or tenants cannot
 * use it.
 */
export const functionCosts: ReadonlyMap<string, FunctionCost> = new Map([
  // The arguments of these are counted as they are evaluated.
  ...withCost('has all exists exists_one map filter bind or orValue', () => 0),
  // The time and memory that these take are at most a small multiple of the size of their arguments.
  ...withCost('dyn type bool size bytes double int uint string hasValue value none of at', () => 2),
  ...withCost('startsWith endsWith lowerAscii upperAscii trim substring hex base64', () => 2),
  ...withCost('abs round distanceM inPolygon bits merge without toMap', () => 10),
  ...withCost('int8 uint8 int16 uint16 int32 uint32 float32 float64', () => 5),
  ...withCost('int8le uint8le int16le uint16le int32le uint32le float32le float64le', () => 5),
  ...withCost('getDate getDayOfMonth getDayOfWeek getDayOfYear getFullYear getMonth', timeZoneCost),
  ...withCost('getHours getMinutes getSeconds getMilliseconds', timeZoneCost),
  ...withCost(ownTimeMethods.join(' '), timeZoneCost),
  ...withCost('contains indexOf lastIndexOf', searchCost),
  ...withCost('matches matchesPattern', matchCost),
  ...withCost('timestamp timestampOfAnyForm', parseTimeCost),
  ['isoTime', (values) => parseTimeCost(values) + timeZoneCost(values)],
  ...withCost('json', ([text]) => errorSteps + lengthOf(text) * 2),
  ...withCost('fromBase64', forEachCharacter(1)),
  ...withCost('fromHex', forEachCharacter(3)),
  ['split', (values) => lengthOf(values[0]) + searchCost(values)],
  ['join', ([list, separator]) => (lengthOf(list) * lengthOf(separator)) / charactersPerStep],
  ['valueAt', ([, path]) => 10 + lengthOf(path) ** 2 / charactersPerStep],
  // cel-js parses a duration with a regular expression that backtracks.
  ['duration', ([text]) => 20 + lengthOf(text) ** 3 / 32],
]);

/** Matches one token of a regular expression: an escape, a class, a counted repetition, or one character. */
const patternParts = /\\[^]|\[(?:\\[^]|[^\\\]])*\]|\{(\d+)(?:,(\d*))?\}|[^]/g;

/**
 * Estimates the size of the compiled program of a regular expression without compiling it, which is slow for a large
 * one.
 */
export function measurePattern(pattern: string): number {
  const groupStarts: number[] = [];
  let size = 0;
  let lastSize = 0;
  for (const [part, min, max] of pattern.matchAll(patternParts)) {
    if (min === undefined) {
      if (part === '(') groupStarts.push(size);
      size += 1;
      lastSize = part === ')' ? size - (groupStarts.pop() ?? 0) : 1;
    } else {
      const repetitions = Math.min(Math.max(1, Number(min), Number(max ?? 0)), 1e6);
      size += lastSize * (repetitions - 1);
      lastSize *= repetitions;
    }
  }
  return size;
}
