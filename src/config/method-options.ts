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
import { createLeafCheck, fromCode } from './read-leaf.ts';
import { createSpellings, read, readValue } from './read.ts';

/** The declared options of a method. */
export interface DeclaredOptions<S extends Shape> extends Group<S, 'optional'> {
  /**
   * Checks and converts the options, and fills in the defaults. `method` is the name for errors, such as
   * `registry.lock`. Throws `invalid-options`. Symbol keys are not copied. For `undefined`, it always returns the same
   * frozen object.
   */
  read(method: string, options: unknown): ResolvedShape<S>;
  /**
   * True if `read` would only copy the options: they are valid, and need no conversion and no default. A method on the
   * path of every call then saves the copy, if it is done with the object before the caller can change it.
   */
  isResolved(options: unknown): options is ResolvedShape<S>;
}

/** Declares the options of a method. */
export function methodOptions<S extends Shape>(shape: S): DeclaredOptions<S>;
export function methodOptions(shape: Shape): Group & UntypedReader {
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
    isResolved: (options) => isResolved((plan ??= createPlan(shape)), options),
  };
}

interface UntypedReader {
  read(method: string, options: unknown): unknown;
  isResolved(options: unknown): boolean;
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
  return (value === null ? undefined : createReader(field, false)(value)) ?? read(field, value, { path: [name] });
}

/** Reads one value other than `null`. Returns `undefined` if it needs the general reader. */
type Reader = (given: unknown) => unknown;

/** One accepted name of a field. The names of one field have the same `bit`. */
interface PreparedName {
  readonly name: string;
  readonly bit: number;
  readonly isRequired: boolean;
  readonly read: Reader;
}

/** What is computed once for a declaration, at its first use. */
interface Plan {
  readonly names: ReadonlyMap<string, PreparedName>;
  /** For each declared name, whether reading would leave a value as it is. */
  readonly checks: ReadonlyMap<string, (given: unknown) => boolean>;
  readonly defaults: Readonly<Record<string, unknown>>;
  readonly hasDefaults: boolean;
  readonly requiredCount: number;
}

function createPlan(shape: Shape): Plan {
  const declared = Object.keys(shape);
  const optional = Object.entries(shape).filter(([, { traits }]) => traits.required !== true);
  const defaults = read(fields(Object.fromEntries(optional)), {});
  const names = new Map<string, PreparedName>();
  for (const [key, { name, field, needsUnit }] of createSpellings(shape)) {
    if (key.startsWith(' ')) continue;
    const isRequired = field.traits.required === true;
    names.set(key, { name, bit: 1 << declared.indexOf(name), isRequired, read: createReader(field, needsUnit) });
  }
  return {
    names,
    checks: new Map(Object.entries(shape).map(([name, field]) => [name, createResolvedCheck(field)])),
    defaults: Object.freeze(defaults),
    hasDefaults: Object.keys(defaults).length > 0,
    requiredCount: declared.length - optional.length,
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
    const prepared = plan.names.get(key);
    if (prepared === undefined) return undefined;
    const given = options[key];
    if (given === undefined) continue;
    const value = given === null ? undefined : prepared.read(given);
    if (value === undefined || (givenBits & prepared.bit) !== 0) return undefined;
    givenBits |= prepared.bit;
    if (prepared.isRequired) requiredCount += 1;
    result[prepared.name] = value;
  }
  return requiredCount === plan.requiredCount ? result : undefined;
}

function isResolved({ checks, hasDefaults, requiredCount }: Plan, options: unknown): boolean {
  if (hasDefaults || requiredCount > 0 || !isPlain(options)) return false;
  for (const key in options) {
    const check = checks.get(key);
    const given = options[key];
    if (check === undefined || (given !== undefined && (given === null || !check(given)))) return false;
  }
  return true;
}

function createResolvedCheck(field: Field): (given: unknown) => boolean {
  const { form, traits } = field;
  if (traits.prepare === undefined && (form.kind === 'text' || form.kind === 'code')) return createLeafCheck(form);
  if (traits.prepare !== undefined || form.kind !== 'map' || form.max !== undefined) {
    const readGiven = createReader(field, false);
    return (given) => readGiven(given) === given;
  }
  const checkItem = createResolvedCheck(form.item);
  return (given) => {
    if (!isPlainMap(given)) return false;
    for (const key in given) {
      if (given[key] === null || given[key] === undefined || !checkItem(given[key])) return false;
    }
    return true;
  };
}

function createReader(field: Field, needsUnit: boolean): Reader {
  const { form, traits } = field;
  if (traits.prepare !== undefined) return (given) => findValidNested(field, given, needsUnit);
  if (form.kind === 'map') return createMapReader(createReader(form.item, false), form.max ?? Infinity);
  if (form.kind === 'either') return createChoiceReader(form.choices, needsUnit);
  if (!isPlainLeaf(form)) return (given) => findValidNested(field, given, needsUnit);
  const isValid = createLeafCheck(form);
  if (form.kind !== 'duration' && form.kind !== 'time' && form.kind !== 'size') {
    return (given) => (isValid(given) ? given : undefined);
  }
  return (given) => {
    const value = fromCode(form, given, needsUnit);
    return isValid(value) ? value : undefined;
  };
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

function createMapReader(readItem: Reader, max: number): Reader {
  return (given) => {
    if (!isPlainMap(given)) return undefined;
    const result = { ...given };
    let count = 0;
    for (const key in result) {
      const value = result[key] === null ? undefined : readItem(result[key]);
      if (value === undefined) return undefined;
      if (value !== result[key]) result[key] = value;
      count += 1;
    }
    return count <= max ? result : undefined;
  };
}

function createChoiceReader(choices: readonly Field[], needsUnit: boolean): Reader {
  // A map may be declined although it is valid, so a later choice must not take its value.
  const mapIndex = choices.findIndex(({ form }) => form.kind === 'map');
  const readers = choices
    .slice(0, mapIndex === -1 ? undefined : mapIndex + 1)
    .map((one) => createReader(one, needsUnit));
  return (given) => {
    for (const readChoice of readers) {
      const value = readChoice(given);
      if (value !== undefined) return value;
    }
    return undefined;
  };
}

function findValidNested(field: Field, given: unknown, needsUnit: boolean): unknown {
  const errors: FieldError[] = [];
  const value = readValue(field, { value: given, asWritten: undefined, path: [], options: {}, errors, needsUnit });
  return errors.length === 0 ? value : undefined;
}

/** It asks for the constructor, because `Object.getPrototypeOf` takes as long as all checks of an option. */
function isPlain(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null && value.constructor === Object;
}

function isPlainMap(value: unknown): value is Readonly<Record<string, unknown>> {
  return isPlain(value) && !(Symbol.iterator in value);
}
