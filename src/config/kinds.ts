/**
 * The builders with which options and the fields of resources are declared, for example
 * `fields({ port: count({ max: 65_535, defaultValue: 1883 }) })`. Each returns a `Field`, a plain description from
 * which validation (`read.ts`), TypeScript types and schemas are derived. The `traits` argument has the limits of the
 * kind and the settings that all kinds share, such as `defaultValue`, `required` and `flag`.
 */
import { readField } from '../base/errors.ts';
import type {
  AliasIn,
  AliasOf,
  Field,
  Given,
  GivenShape,
  Group,
  Presence,
  PresenceIn,
  PresenceOf,
  Range,
  ReadContext,
  Resolved,
  ResolvedShape,
  Shape,
  Traits,
} from './field.ts';
import type { LateSecret } from './secret-text.ts';
import {
  type BareUnit,
  type Duration,
  type DurationText,
  findDurationMs,
  findSizeBytes,
  type Size,
  type Time,
} from './units.ts';

/** Rejects a misspelt trait at compile time, which a type parameter alone would allow. */
type WithoutUnknownKeys<T, Known> = T & Readonly<Record<Exclude<keyof T, keyof Known>, never>>;

interface Limited<In, Limit = number> extends Traits<In> {
  readonly min?: Limit;
  readonly max?: Limit;
}

interface TextTraits extends Limited<string> {
  readonly pattern?: RegExp;
}

/**
 * A duration has two names, such as `drainMs` and `drain`. Unless `bare` is set, `drainMs: 5` means 5 ms, while `drain:
 * 5` is refused because nothing states its unit. 0 and -1 never need a unit.
 */
interface DurationTraits extends Limited<number | Duration, number | DurationText> {
  /**
   * The unit of a number that is given without one.
   * @defaultValue milliseconds, but refused under the name without `Ms`
   */
  readonly bare?: BareUnit;
  /** Keeps fractional milliseconds, which a computed duration often has. Otherwise they are rounded up. */
  readonly hasFractions?: boolean;
}

interface ListTraits<Item> extends Limited<readonly Item[]> {
  /** Accepts a single item as a list of one. With `commas`, a string is also split at its commas. */
  readonly single?: boolean | 'commas';
}

interface MapTraits<Item> extends Traits<Readonly<Record<string, Item>>> {
  /** Maximum number of entries. */
  readonly max?: number;
}

const noLimit = Number.MAX_SAFE_INTEGER;

/**
 * A group of named fields, which may be written in camelCase or snake_case. An omitted nested group gets its defaults
 * only with `defaultValue: {}`.
 */
export function fields<S extends Shape, const T extends Traits<GivenShape<S>> = Traits<never>>(
  shape: S,
  traits?: WithoutUnknownKeys<T, Traits>,
): Group<S, PresenceOf<T>> {
  return { form: { kind: 'group', shape }, traits: traits ?? {}, shape };
}

/**
 * A string, exactly as it was written: `0123` keeps its zero. `min` and `max` count characters. It may be empty only
 * with `min: 0`.
 */
export function text<const T extends TextTraits = Traits<never>>(
  traits?: WithoutUnknownKeys<T, TextTraits>,
): Field<string, string, PresenceOf<T>, AliasOf<T>> {
  return { form: { kind: 'text', pattern: traits?.pattern, ...rangeOf(traits, 1) }, traits: traits ?? {} };
}

/** A string that names something, and is therefore safe to log. */
export function name<const T extends Traits<string> = Traits<never>>(
  traits?: WithoutUnknownKeys<T, Traits>,
): Field<string, string, PresenceOf<T>, AliasOf<T>> {
  return { form: { kind: 'name' }, traits: traits ?? {} };
}

/** An integer. The minimum is 1 unless `min` is given. */
export function count<const T extends Limited<number> = Traits<never>>(
  traits?: WithoutUnknownKeys<T, Limited<number>>,
): Field<number, number, PresenceOf<T>, AliasOf<T>> {
  return { form: { kind: 'count', ...rangeOf(traits, 1) }, traits: traits ?? {} };
}

/** A finite number. */
export function number<const T extends Limited<number> = Traits<never>>(
  traits?: WithoutUnknownKeys<T, Limited<number>>,
): Field<number, number, PresenceOf<T>, AliasOf<T>> {
  const { min = -Number.MAX_VALUE, max = Number.MAX_VALUE }: Limited<number> = traits ?? {};
  return { form: { kind: 'number', min, max }, traits: traits ?? {} };
}

/** True or false. */
export function boolean<const T extends Traits<boolean> = Traits<never>>(
  traits?: WithoutUnknownKeys<T, Traits>,
): Field<boolean, boolean, PresenceOf<T>, AliasOf<T>> {
  return { form: { kind: 'boolean' }, traits: traits ?? {} };
}

/** One of a few words, numbers or booleans. Files and flags may write a word in any letter case. */
export function choice<const Word extends string | number | boolean, const T extends Traits<Word> = Traits<never>>(
  words: readonly Word[],
  traits?: WithoutUnknownKeys<T, Traits>,
): Field<Word, Word, PresenceOf<T>, AliasOf<T>> {
  return { form: { kind: 'choice', words }, traits: traits ?? {} };
}

/**
 * A duration, read as milliseconds. The minimum is 1 unless `min` is given. A field `drainMs` can also be written as
 * `drain: 5s`, and in a program as a `Temporal.Duration`. With `max: Infinity`, it also accepts `Infinity`.
 */
export function duration<const T extends DurationTraits = Traits<never>>(
  traits?: WithoutUnknownKeys<T, DurationTraits>,
): Field<number | Duration, number, PresenceOf<T>, AliasOf<T>> {
  return {
    form: {
      kind: 'duration',
      bare: traits?.bare,
      hasFractions: traits?.hasFractions === true,
      ...rangeOf(traits, 1, findDurationMs),
    },
    traits: traits ?? {},
  };
}

/** A point in time in any form of `Time`, read as milliseconds since 1970. */
export function time<const T extends Traits<Time> = Traits<never>>(
  traits?: WithoutUnknownKeys<T, Traits>,
): Field<Time, number, PresenceOf<T>, AliasOf<T>> {
  return { form: { kind: 'time' }, traits: traits ?? {} };
}

/**
 * A size, read as bytes. The minimum is 1 unless `min` is given. A field `packetBytesMax` can also be written as
 * `packetMax: 1MiB`.
 */
export function size<const T extends Limited<number | Size, number | Size> = Traits<never>>(
  traits?: WithoutUnknownKeys<T, Limited<number>>,
): Field<number | Size, number, PresenceOf<T>, AliasOf<T>> {
  return { form: { kind: 'size', ...rangeOf(traits, 1, findSizeBytes) }, traits: traits ?? {} };
}

/**
 * The path of a file or directory. In a config file, a relative path is resolved against the directory of that config
 * file.
 */
export function path<const T extends Traits<string> = Traits<never>>(
  traits?: WithoutUnknownKeys<T, Traits>,
): Field<string, string, PresenceOf<T>, AliasOf<T>> {
  return { form: { kind: 'path', takesPem: false, isSecret: false }, traits: traits ?? {} };
}

/** A certificate or key, as PEM text or a path. With `secret`, files may also use the syntax of a secret. */
export function pem<const T extends Traits<string> & { readonly secret?: boolean } = Traits<never>>(
  traits?: WithoutUnknownKeys<T, Traits & { readonly secret?: boolean }>,
): Field<string, string, PresenceOf<T>, AliasOf<T>> {
  return { form: { kind: 'path', takesPem: true, isSecret: traits?.secret === true }, traits: traits ?? {} };
}

/** `host:port` or `[ipv6]:port`. It stays a string. */
export function address<const T extends Traits<string> = Traits<never>>(
  traits?: WithoutUnknownKeys<T, Traits>,
): Field<string, string, PresenceOf<T>, AliasOf<T>> {
  return { form: { kind: 'address' }, traits: traits ?? {} };
}

/**
 * A string that errors never show. Files may use `${NAME}`, `{ env: NAME }` or `!file`, which are resolved when the
 * field is read.
 */
export function secret<const T extends Omit<Limited<string>, 'max'> = Traits<never>>(
  traits?: WithoutUnknownKeys<T, Omit<Limited<string>, 'max'>>,
): Field<string, string, PresenceOf<T>, AliasOf<T>> {
  return { form: { kind: 'secret', min: traits?.min ?? 1, isLate: false }, traits: traits ?? {} };
}

/** A secret that is resolved at each use, so that it can change while the node runs. It also takes `{ file: NAME }`. */
export function lateSecret<const T extends Traits<string> = Traits<never>>(
  traits?: WithoutUnknownKeys<T, Traits>,
): Field<string | { readonly env: string } | { readonly file: string }, LateSecret, PresenceOf<T>, AliasOf<T>> {
  return { form: { kind: 'secret', min: 0, isLate: true }, traits: traits ?? {} };
}

/** Arbitrary user data, which is passed on unchanged. */
export function data<const T extends Traits = Traits<never>>(
  traits?: WithoutUnknownKeys<T, Traits>,
): Field<unknown, unknown, PresenceOf<T>, AliasOf<T>> {
  return { form: { kind: 'data' }, traits: traits ?? {} };
}

/**
 * A value that can only be set in code, such as a function. `holds` validates it, and `expected` describes it in
 * errors. Files reject it, and schemas omit it. Use `having` to add traits.
 */
export function code<Value>(expected: string, holds: (value: unknown) => boolean): Field<Value, Value, 'optional'> {
  return { form: { kind: 'code', isValid: holds }, traits: { expected } };
}

/** A function, which can only be set in code. */
export function callback<Value extends (...args: never[]) => unknown>(): Field<Value, Value, 'optional'> {
  return code('a function', (value) => typeof value === 'function');
}

/** An object with the given methods, which can only be set in code. */
export function withMethods<Value>(expected: string, methods: readonly string[]): Field<Value, Value, 'optional'> {
  return code(expected, (value) => methods.every((method) => typeof readField(value, method) === 'function'));
}

/** A `Uint8Array`, which can only be set in code. */
export function bytes(): Field<Uint8Array, Uint8Array, 'optional'> {
  return code('a Uint8Array', (value) => value instanceof Uint8Array);
}

/** A list. `min` and `max` count its items. */
export function list<Item extends Field, const T extends ListTraits<Given<Item>> = Traits<never>>(
  item: Item,
  traits?: WithoutUnknownKeys<T, ListTraits<unknown>>,
): Field<
  readonly Given<Item>[] | (T extends { readonly single: true | 'commas' } ? Given<Item> : never),
  readonly Resolved<Item>[],
  PresenceOf<T>,
  AliasOf<T>
> {
  return { form: { kind: 'list', item, single: traits?.single ?? false, ...rangeOf(traits, 0) }, traits: traits ?? {} };
}

/** A map with keys that the user chooses, such as tags. The keys are not normalized. */
export function map<Item extends Field, const T extends MapTraits<Given<Item>> = Traits<never>>(
  item: Item,
  traits?: WithoutUnknownKeys<T, MapTraits<unknown>>,
): Field<Readonly<Record<string, Given<Item>>>, Readonly<Record<string, Resolved<Item>>>, PresenceOf<T>, AliasOf<T>> {
  const limit = traits?.max === undefined ? {} : { max: traits.max };
  return { form: { kind: 'map', item, ...limit }, traits: traits ?? {} };
}

/**
 * A discriminated union of groups, selected by the field `tag`:
 * `union('kind', { jwt: fields({…}), sql: fields({…}) })`.
 */
export function union<const Tag extends string, Groups extends Readonly<Record<string, Group>>>(
  tag: Tag,
  groups: Groups,
): Field<
  { [Word in keyof Groups]: Readonly<Record<Tag, Word>> & GivenShape<Groups[Word]['shape']> }[keyof Groups],
  { [Word in keyof Groups]: Readonly<Record<Tag, Word>> & ResolvedShape<Groups[Word]['shape']> }[keyof Groups],
  'optional'
> {
  return { form: { kind: 'union', tag, groups }, traits: {} };
}

/** The first of several fields that accepts the value, such as a short form and a long one. */
export function either<const Choices extends readonly Field[], const T extends Traits = Traits<never>>(
  choices: Choices,
  traits?: WithoutUnknownKeys<T, Traits>,
): Field<Given<Choices[number]>, Resolved<Choices[number]>, PresenceOf<T>, AliasOf<T>> {
  return { form: { kind: 'either', choices }, traits: traits ?? {} };
}

/**
 * Validates or converts the result of another field. `convert` rejects a value by throwing an `Error` that says what to
 * give, and the reader adds the field's name and location. A `ClusterError` with a code other than `invalid-options` is
 * rethrown unchanged.
 */
export function converted<F extends Field, Out>(
  from: F,
  convert: (value: Resolved<F>, reading: ReadContext) => Out,
): Field<Given<F>, Out, PresenceIn<F>, AliasIn<F>> {
  return { form: { kind: 'converted', from, convert }, traits: from.traits };
}

/** A recursive field. `get` must return the same field each time. */
export function lazy<In, Out>(get: () => Field<In, Out>): Field<In, Out, 'optional'> {
  return { form: { kind: 'lazy', get }, traits: {} };
}

/** Returns a field with additional traits, such as a default or a flag. */
export function having<F extends Field, const T extends Traits<Given<F>>>(
  field: F,
  traits: WithoutUnknownKeys<T, Traits>,
): Field<Given<F>, Resolved<F>, PresenceAfter<F, T>, AliasOf<T, AliasIn<F>>> {
  return { form: field.form, traits: { ...field.traits, ...traits } };
}

/** The presence (required, defaulted or optional) that the new traits declare, or else that of the field. */
type PresenceAfter<F extends Field, T> = Presence & (PresenceOf<T> extends 'optional' ? PresenceIn<F> : PresenceOf<T>);

/**
 * Returns `min` and `max` as numbers. `lowest` is the default minimum, and `find` parses a limit with a unit, such as
 * `1d`.
 */
function rangeOf(
  traits: Limited<unknown, number | string> | undefined,
  lowest: number,
  find: (text: string) => number | undefined = Number,
): Range {
  const toNumber = (limit: number | string): number =>
    typeof limit === 'number' ? limit : (find(limit) ?? Number.NaN);
  return { min: toNumber(traits?.min ?? lowest), max: toNumber(traits?.max ?? noLimit) };
}
