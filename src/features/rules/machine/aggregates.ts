import { ClusterError } from '../../../base/errors.ts';
import { isLongInteger } from '../../../base/parse-json.ts';
import type { RuleMessage, RuleValue } from '../api.ts';
import { type OpenWindow, valueBytesMax, estimateStoredBytes } from './key-state.ts';

/** The aggregate functions of a window. */
export const aggregateKinds = [
  'avg',
  'sum',
  'min',
  'max',
  'count',
  'first',
  'last',
  'delta',
  'distinct',
  'collect',
] as const;

/** One named result of a window. Events for which `of` returns `null` are skipped. */
export interface Aggregate {
  readonly name: string;
  readonly kind: (typeof aggregateKinds)[number];
  readonly of: RuleValue;
}

/** Evaluates and validates the input of each aggregate for one event. */
export function readInputs(aggregates: readonly Aggregate[], message: RuleMessage): unknown[] {
  const inputs: unknown[] = [];
  for (const aggregate of aggregates) inputs.push(checkInput(aggregate, aggregate.of(message) ?? null));
  return inputs;
}

function checkInput({ name, kind }: Aggregate, input: unknown): unknown {
  if (input === null || Number.isFinite(input)) return input;
  if (kind === 'count') return input === false ? null : true;
  if (kind === 'first' || kind === 'last' || kind === 'collect' || (kind === 'distinct' && typeof input !== 'object')) {
    // `estimateStoredBytes` estimates the size in bytes.
    if (estimateStoredBytes(input) <= valueBytesMax) return input;
    throw new ClusterError('too-large', `aggregate ${name}: a value has at most ${valueBytesMax} bytes`);
  }
  if (isLongNumber(input)) return Number(input);
  const needed = kind === 'distinct' ? 'a string or a number' : 'a number (double(...) reads one from a string)';
  const actual = typeof input === 'number' ? input : typeof input;
  throw new ClusterError('handler-failed', `aggregate ${name}: ${kind} needs ${needed}, and got ${actual}`);
}

/** Messages carry integers above 2^53 as strings. */
function isLongNumber(input: unknown): boolean {
  return typeof input === 'string' && isLongInteger(input) && Number.isFinite(Number(input));
}

/**
 * Adds the inputs of one event to a window. Returns false if a `collect` or `distinct` list is full.
 *
 * Each aggregate has two entries in `window.numbers`: its count, and either its running result or the byte size of its
 * list. `isOutOfOrder` means that the window already contains a newer event.
 */
export function addInputs(
  aggregates: readonly Aggregate[],
  window: OpenWindow,
  inputs: readonly unknown[],
  isOutOfOrder: boolean,
): boolean {
  const { numbers } = window;
  let fits = true;
  window.count += 1;
  for (let index = 0; index < inputs.length; index += 1) {
    const input = inputs[index];
    const kind = aggregates[index]?.kind;
    if (input === null) continue;
    const count = numbers[2 * index] ?? 0;
    const at = 2 * index + 1;
    const before = numbers[at] ?? 0;
    numbers[at - 1] = count + 1;
    // The input of `delta` is already the increase since the previous reading, so it is summed.
    if (kind === 'avg' || kind === 'sum' || kind === 'delta') numbers[at] = before + Number(input);
    else if (kind === 'min' || kind === 'max') {
      numbers[at] = count === 0 ? Number(input) : Math[kind](before, Number(input));
    } else if (kind !== 'count') {
      fits = addValue(window, index, isOutOfOrder ? toOutOfOrderKind(kind) : kind, input) && fits;
    }
  }
  return fits;
}

/** Returns the kind to apply to an out-of-order event: `last` then takes a value only if it has none, like `first`. */
function toOutOfOrderKind(kind: string | undefined): string | undefined {
  return kind === 'last' ? 'first' : kind;
}

function addValue(window: OpenWindow, index: number, kind: string | undefined, input: unknown): boolean {
  const { numbers } = window;
  const values = (window.values ??= Array.from({ length: numbers.length / 2 }));
  if (kind === 'first' || kind === 'last') {
    values[index] = kind === 'last' ? input : (values[index] ?? input);
    return true;
  }
  const stored = values[index];
  const list: unknown[] = Array.isArray(stored) ? stored : [];
  if (kind === 'distinct' && list.includes(input)) return true;
  const bytes = (numbers[2 * index + 1] ?? 0) + estimateStoredBytes(input);
  numbers[2 * index + 1] = bytes;
  if (bytes > valueBytesMax) return false;
  list.push(input);
  values[index] = list;
  return true;
}

/** Returns the results of a window, by aggregate name. */
export function windowToResults(aggregates: readonly Aggregate[], window: OpenWindow): Record<string, unknown> {
  const results: Record<string, unknown> = {};
  for (const [index, { name, kind }] of aggregates.entries()) results[name] = resultOf(kind, window, index);
  return results;
}

function resultOf(kind: Aggregate['kind'], { numbers, values = [] }: OpenWindow, index: number): unknown {
  const count = numbers[2 * index] ?? 0;
  const number = numbers[2 * index + 1] ?? 0;
  if (kind === 'count') return count;
  if (kind === 'sum' || kind === 'delta') return number;
  if (kind === 'collect' || kind === 'distinct') return values[index] ?? [];
  if (count === 0) return null;
  if (kind === 'first' || kind === 'last') return values[index];
  return kind === 'avg' ? number / count : number;
}
