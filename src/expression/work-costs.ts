/**
 * Estimates the work of CEL operators and functions in abstract steps, so that a long evaluation can be interrupted
 * before it blocks the event loop. These costs apply to the rules of the cluster operator, which are the rules that
 * belong to no tenant. They model the typical running time, while the costs for tenants in `function-costs.ts` model
 * the worst case.
 */
import { Optional } from '@marcbachmann/cel-js';
import { must } from '../base/assert.ts';
import { functionCosts } from './function-costs.ts';
import { type Fields, isFields } from './plain-values.ts';
import { ownTimeMethods } from './zone-functions.ts';

/**
 * Returns the steps that a call costs. Counting may stop above `stepsMax`. The receiver of a method is the first value.
 */
export type CallCost = (values: readonly unknown[], stepsMax: number) => number;
/** Returns the steps that a binary operator costs. Counting may stop above `stepsMax`. */
export type OperatorCost = (left: unknown, right: unknown, stepsMax: number) => number;

/** Cost of evaluating one AST node: a name, a constant or an operator. */
export const nodeSteps = 4;

/** Cost of an error. It is high because an error captures its stack. */
export const failureSteps = 400;

/** Number of characters or bytes that are copied or compared in one step. */
export const copiedPerStep = 64;

/**
 * Maximum number of fields of a narrow object. V8 stores the fields of a wider object in a hash table, and sorts them
 * whenever they are enumerated.
 */
export const narrowFieldsMax = 128;
/** Cost of enumerating one field of an object with more than `narrowFieldsMax` fields. */
export const wideFieldSteps = 10;

const depthMax = 64;

/**
 * Returns the steps for visiting all parts of a value. A part that is referenced twice counts twice. Counting stops
 * soon after `stepsMax`.
 */
export function countParts(value: unknown, stepsMax: number, depth = 0): number {
  if (typeof value === 'string') return 0.25 + value.length / copiedPerStep;
  if (typeof value !== 'object' || value === null || depth > depthMax) return 0.25;
  if (Array.isArray(value)) return 2 + countItems(value, stepsMax, depth + 1);
  if (isFields(value)) return 2 + countFields(value, stepsMax, depth + 1);
  if (ArrayBuffer.isView(value)) return 2 + value.byteLength / copiedPerStep;
  if (value instanceof Optional) return 2 + countParts(value.orValue(null), stepsMax, depth + 1);
  if (!(value instanceof Map || value instanceof Set)) return 10;
  // A `Map` costs more, because it is converted to an object.
  const entrySteps = value.size * (value instanceof Map ? 25 : 1);
  return entrySteps > stepsMax
    ? entrySteps
    : 2 + entrySteps + countItems([...value.values()], stepsMax - entrySteps, depth + 1);
}

function countItems(items: readonly unknown[], stepsMax: number, depth: number): number {
  let steps = items.length / 4;
  for (let at = 0; at < items.length && steps <= stepsMax; at += 1) {
    const item = items[at];
    if (typeof item !== 'number') steps += countParts(item, stepsMax - steps, depth);
  }
  return steps;
}

/** Uses `for...in`, in which V8 reads each field without a lookup. */
function countFields(fields: Fields, stepsMax: number, depth: number): number {
  let steps = 0;
  let count = 0;
  for (const name in fields) {
    count += 1;
    steps += count > narrowFieldsMax ? 1.5 * wideFieldSteps : 1.25;
    if (typeof fields[name] !== 'number') steps += countParts(fields[name], stepsMax - steps, depth);
    if (steps > stepsMax) break;
  }
  return steps;
}

/** Returns the steps for enumerating the items or keys of a collection, without visiting their contents. */
export function countListing(value: unknown): number {
  if (value instanceof Map || value instanceof Set) return value.size;
  return typeof value === 'object' && value !== null && isFields(value) ? countWide(value) * wideFieldSteps : 0;
}

/**
 * Caches the field counts of wide objects, because counting takes as long as the work itself. A program may change an
 * object later, which only makes the estimate wrong.
 */
const widths = new WeakMap<object, number>();

/** The number of fields of a wide object, and 0 for any other. */
function countWide(fields: object): number {
  const count = widths.get(fields) ?? Object.keys(fields).length;
  if (count <= narrowFieldsMax) return 0;
  widths.set(fields, count);
  return count;
}

function lengthOf(value: unknown): number {
  if (typeof value === 'string' || Array.isArray(value) || value instanceof Uint8Array) return value.length;
  return value instanceof Set ? value.size : 0;
}

const countLinear = (value: unknown): number =>
  typeof value === 'string' || value instanceof Uint8Array ? value.length / copiedPerStep : lengthOf(value);

/**
 * Cost of `==` and `!=`. A comparison stops at the end of the smaller value, so the larger one is not counted in full.
 */
function countEquality(left: unknown, right: unknown, stepsMax: number): number {
  if (typeof left !== 'object' || typeof right !== 'object') return countStringComparison(left, right);
  if (left === null || right === null || left === right) return 0;
  for (let bound = 1000; ; bound = Math.min(stepsMax, bound * 32)) {
    const steps = Math.min(countParts(left, bound), countParts(right, bound));
    if (steps <= bound || bound >= stepsMax) return 2 * steps + countListing(left) + countListing(right);
  }
}

function countStringComparison(left: unknown, right: unknown): number {
  return typeof left === 'string' && typeof right === 'string'
    ? Math.min(left.length, right.length) / copiedPerStep
    : 0;
}

/** Costs of the operators whose work grows with their operands. */
export const operatorCosts: ReadonlyMap<string, OperatorCost> = new Map<string, OperatorCost>([
  ['==', countEquality],
  ['!=', countEquality],
  ...['<', '<=', '>', '>='].map((sign) => [sign, countStringComparison] as const),
  ['+', (left, right) => countLinear(left) + countLinear(right)],
  ['in', (item, list, stepsMax) => (lengthOf(list) === 0 ? 0 : lengthOf(list) * (0.25 + countParts(item, stepsMax)))],
  ['[]', (list) => (list instanceof Set ? list.size : 0)],
]);

const callSteps = 12;

/**
 * The default cost of a call: converting the arguments to plain data visits all of them. It also applies to
 * user-defined functions, whose own running time is unknown.
 */
const visitAll: CallCost = (values, stepsMax) => callSteps + countItems(values, stepsMax, 0);

const costPerItem =
  (steps: number): CallCost =>
  (values, stepsMax) =>
    visitAll(values, stepsMax) + lengthOf(values[0]) * steps;

const scaledTenantCost = (name: string, factor: number): CallCost => {
  const cost = must(functionCosts.get(name), 'the cost of a function');
  return (values, stepsMax) => visitAll(values, stepsMax) + cost(values) * factor;
};

const withCost = (names: string, cost: CallCost): [string, CallCost][] => names.split(' ').map((name) => [name, cost]);

const callCosts: ReadonlyMap<string, CallCost> = new Map<string, CallCost>([
  ...withCost('dyn type hasValue value of at substring', () => callSteps),
  ...withCost('int8 uint8 int16 uint16 int32 uint32 float32 float64', () => callSteps),
  ...withCost('int8le uint8le int16le uint16le int32le uint32le float32le float64le', () => callSteps),
  ...withCost('startsWith endsWith', ([text, part]) => callSteps + countStringComparison(text, part)),
  [
    'size',
    ([one]) =>
      callSteps +
      (typeof one === 'string' ? one.length / 3 : one instanceof Map || one instanceof Set ? 0 : countListing(one)),
  ],
  ...withCost('string bytes', costPerItem(0.03)),
  ...withCost('hex base64', costPerItem(0.1)),
  ...withCost('lowerAscii upperAscii fromBase64 double', costPerItem(0.2)),
  ['split', costPerItem(0.5)],
  ['json', costPerItem(1)],
  ['matchesPattern', costPerItem(4)],
  ['fromHex', costPerItem(6)],
  ['inPolygon', (values, stepsMax) => visitAll(values, stepsMax) + lengthOf(values[2]) * 15],
  ['toMap', ([names]) => callSteps + lengthOf(names) * (lengthOf(names) > narrowFieldsMax ? 100 : 10)],
  ...withCost('merge without', ([left, right]) => 100 + 6 * (countListing(left) + countListing(right))),
  ['lastIndexOf', ([text, part]) => callSteps + lengthOf(text) * (0.1 + lengthOf(part) / 200)],
  ['join', (values, stepsMax) => scaledTenantCost('join', 1)(values, stepsMax) + 3 * lengthOf(values[0])],
  ...['valueAt', 'duration', 'timestampOfAnyForm'].map((name) => [name, scaledTenantCost(name, 1)] as const),
  ['isoTime', scaledTenantCost('isoTime', 3)],
  ...withCost('getDate getDayOfMonth getDayOfWeek getDayOfYear getFullYear getMonth', scaledTenantCost('getDate', 3)),
  ...withCost('getHours getMinutes getSeconds getMilliseconds', scaledTenantCost('getDate', 3)),
  ...withCost(ownTimeMethods.join(' '), scaledTenantCost('getDate', 3)),
]);

/** Returns the cost of a function. `isUserDefined` means that a user-defined function has this name. */
export function findCallCost(name: string, isUserDefined: boolean): CallCost {
  return (isUserDefined ? undefined : callCosts.get(name)) ?? visitAll;
}
