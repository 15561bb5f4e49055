/**
 * The one way in which a public method declares its options and reads them.
 *
 * ```ts
 * export const lockOptions = methodOptions({
 *   // The doc comment of each field becomes its hover text.
 *   waitMs: duration({ min: 0, defaultValue: '30s' }), // also `wait: '2s'`, or a Temporal.Duration
 *   concurrency: count({ defaultValue: 8, aliases: ['concurrencyMax'] }), // the alias compiles too
 *   at: time(),
 *   signal: signal(),
 * });
 * export type LockOptions = Given<typeof lockOptions>;
 *
 * lock(name: string, options?: LockOptions) {
 *   const { waitMs, concurrency, at, signal } = lockOptions.read('registry.lock', options);
 * }
 * ```
 *
 * The kinds are those of `kinds.ts`. `Resolved<typeof lockOptions>` is what `read` returns: declared names only, with
 * numbers for durations, times and sizes. Pass that inwards, and never the caller's object. Methods share fields by
 * spreading `lockOptions.shape`. A positional duration or time goes through `readArgument`.
 *
 * It is cheap enough for each call and event. Omitted options cost nothing. A leaf, and an `either` or a `map` of
 * leaves, is checked without a path or a list of errors. Other kinds, such as `converted`, and whatever is wrong, go to
 * the general reader in `read.ts`, which also writes every error.
 */
import { readField } from '../base/errors.ts';
import type { Field, FieldError, Form, Group, LeafForm, Resolved, ResolvedShape, Shape } from './field.ts';
import { code, fields } from './kinds.ts';
import { fromCode, isValidLeaf } from './read-leaf.ts';
import { createSpellings, read, readValue, type Spelling } from './read.ts';

/** The declared options of a method. */
export interface DeclaredOptions<S extends Shape> extends Group<S, 'optional'> {
  /**
   * Checks and converts the options, and fills in the defaults. `method` is the name for errors, such as
   * `registry.lock`. Throws `invalid-options`. Symbol keys are not copied. For `undefined`, it always returns the same
   * frozen object.
   */
  read(method: string, options: unknown): ResolvedShape<S>;
}

/** Declares the options of a method. */
export function methodOptions<S extends Shape>(shape: S): DeclaredOptions<S>;
export function methodOptions(shape: Shape): Group & { read(method: string, options: unknown): unknown } {
  const group = fields(shape);
  let plan: Plan | undefined;
  return {
    ...group,
    read(method, options) {
      plan ??= createPlan(shape);
      if (options === undefined && plan.requiredCount === 0) return plan.defaults;
      return (
        findValidOptions(plan, options) ?? read(group, options === undefined ? {} : options, { ownerName: method })
      );
    },
  };
}

/** An `AbortSignal`, also one of another realm or of a library. */
export function signal(): Field<AbortSignal, AbortSignal, 'optional'> {
  return code(
    'an AbortSignal',
    (value) =>
      value instanceof AbortSignal ||
      (typeof readField(value, 'aborted') === 'boolean' && typeof readField(value, 'addEventListener') === 'function'),
  );
}

/** Reads a positional argument, such as a duration, for which a number means milliseconds. Throws `invalid-options`. */
export function readArgument<F extends Field>(name: string, field: F, value: unknown): Resolved<F>;
export function readArgument(name: string, field: Field, value: unknown): unknown {
  return findValid(field, value, false) ?? read(field, value, { path: [name] });
}

/** What is computed once for a declaration, at its first use. */
interface Plan {
  /** Every accepted name. The names of one field have the same `bit`. */
  readonly spellings: ReadonlyMap<string, Spelling & { readonly bit: number }>;
  readonly defaults: Readonly<Record<string, unknown>>;
  readonly hasDefaults: boolean;
  readonly requiredCount: number;
}

function createPlan(shape: Shape): Plan {
  const names = Object.keys(shape);
  const optional = Object.entries(shape).filter(([, { traits }]) => traits.required !== true);
  const defaults = read(fields(Object.fromEntries(optional)), {});
  const spellings = [...createSpellings(shape)]
    .filter(([key]) => !key.startsWith(' '))
    .map(([key, spelling]) => [key, { ...spelling, bit: 1 << names.indexOf(spelling.name) }] as const);
  return {
    spellings: new Map(spellings),
    defaults: Object.freeze(defaults),
    hasDefaults: Object.keys(defaults).length > 0,
    requiredCount: names.length - optional.length,
  };
}

/** Reads a plain object of valid options. Returns `undefined` for everything that needs the general reader. */
function findValidOptions(plan: Plan, options: unknown): object | undefined {
  if (!isPlain(options)) return undefined;
  const result: Record<string, unknown> = plan.hasDefaults ? { ...plan.defaults } : {};
  // Beyond 32 fields, two share a bit. They then look like one field that is given twice, which only costs time.
  let givenBits = 0;
  let requiredCount = 0;
  for (const key in options) {
    const spelling = plan.spellings.get(key);
    if (spelling === undefined) return undefined;
    const given = options[key];
    if (given === undefined) continue;
    const value = findValid(spelling.field, given, spelling.needsUnit);
    if (value === undefined || (givenBits & spelling.bit) !== 0) return undefined;
    givenBits |= spelling.bit;
    if (spelling.field.traits.required === true) requiredCount += 1;
    result[spelling.name] = value;
  }
  return requiredCount === plan.requiredCount ? result : undefined;
}

/** Reads one value. Returns `undefined` if it needs the general reader. */
function findValid(field: Field, given: unknown, needsUnit: boolean): unknown {
  const { form, traits } = field;
  if (given === null) return undefined;
  if (traits.prepare !== undefined) return findValidNested(field, given, needsUnit);
  if (form.kind === 'map') return findValidMap(form.item, form.max ?? Infinity, given);
  if (form.kind === 'either') return findValidChoice(form.choices, given, needsUnit);
  if (!isPlainLeaf(form)) return findValidNested(field, given, needsUnit);
  const value = fromCode(form, given, needsUnit);
  return isValidLeaf(form, value) ? value : undefined;
}

/** Whether a form has no nested fields, and is not a secret, whose reading has further steps. */
function isPlainLeaf(form: Exclude<Form, { kind: 'map' | 'either' }>): form is LeafForm {
  const { kind } = form;
  return (
    kind !== 'list' &&
    kind !== 'group' &&
    kind !== 'union' &&
    kind !== 'lazy' &&
    kind !== 'converted' &&
    kind !== 'secret'
  );
}

function findValidMap(item: Field, max: number, given: unknown): unknown {
  if (!isPlain(given) || Symbol.iterator in given) return undefined;
  const result = { ...given };
  let count = 0;
  for (const key in result) {
    const value = findValid(item, result[key], false);
    if (value === undefined) return undefined;
    if (value !== result[key]) result[key] = value;
    count += 1;
  }
  return count <= max ? result : undefined;
}

function findValidChoice(choices: readonly Field[], given: unknown, needsUnit: boolean): unknown {
  for (const choice of choices) {
    const value = findValid(choice, given, needsUnit);
    // A map may have been declined although it is valid, so a later choice must not take its value.
    if (value !== undefined || choice.form.kind === 'map') return value;
  }
  return undefined;
}

function findValidNested(field: Field, given: unknown, needsUnit: boolean): unknown {
  const errors: FieldError[] = [];
  const value = readValue(field, { value: given, asWritten: undefined, path: [], options: {}, errors, needsUnit });
  return errors.length === 0 ? value : undefined;
}

function isPlain(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null && Object.getPrototypeOf(value) === Object.prototype;
}
