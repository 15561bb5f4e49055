/**
 * Checks user configuration, such as the options of `createNode` or a YAML document, against its declaration. A `Field`
 * declares one value: its *form* is its kind with the constraints, and its *traits* are settings such as the default. A
 * `Shape` has the fields of a group by name.
 *
 * Each value is read together with its source text, so that a string field gets `0123` even though YAML has parsed it
 * as a number. Errors do not stop the reading. They are collected, and reported together.
 */
import { ClusterError, errorText, withoutCode } from '../base/errors.ts';
import {
  type Field,
  type FieldError,
  type ReadContext,
  type ReadOptions,
  type Form,
  holdsSecret,
  isAllowedInFile,
  type Resolved,
  type Shape,
  findShortName,
} from './field.ts';
import { readLeaf } from './read-leaf.ts';
import { expectedOf, isRecord, pathToText, recordError, recordExpectedError } from './field-errors.ts';
import { findSimilarName, findSpelling, simplify, toCamelCase } from './similar-names.ts';

/**
 * Validates a value, converts it and fills in the defaults. Throws `invalid-options` with one line per error. Its
 * `details` list the errors with their paths, which the reader of a file maps to line numbers.
 */
export function read<F extends Field>(field: F, value: unknown, options?: ReadOptions): Resolved<F>;
export function read(field: Field, value: unknown, options: ReadOptions = {}): unknown {
  const errors: FieldError[] = [];
  const result = readValue(field, { value, asWritten: options.asWritten, path: [], options, errors });
  if (errors.length === 0) return result;
  throw toReadError(errors, options);
}

/** Builds the `invalid-options` error that reports these errors together. */
export function toReadError(errors: readonly FieldError[], options: ReadOptions = {}): ClusterError {
  const lines = errors.slice(0, linesMax).map(({ message }) => message);
  const atLeast = errors.length > errorsMax ? 'at least ' : '';
  if (errors.length > linesMax) lines.push(`and ${atLeast}${errors.length - linesMax} more mistakes`);
  const details = errors.slice(0, errorsMax);
  // Omit `details` for the options of a program: Node would print them with the error, and there are no line numbers to
  // find.
  return new ClusterError('invalid-options', lines.join('\n'), options.ownerName === undefined ? { details } : {});
}

const linesMax = 10;
/** Reading of a group, list or map stops after this many errors, because an error costs far more than a valid value. */
const errorsMax = 100;

/** The parts of a resource that `readDocument` needs. */
interface Document {
  readonly fields: unknown;
  /** The same structure as `fields`, with each scalar as its source text. */
  readonly texts: unknown;
  readonly keepsPlaceholders?: boolean | undefined;
  readonly warn?: ((message: string) => void) | undefined;
}

/**
 * Reads the fields of a resource, which is a document in the registry such as a rule. Its secrets may name only
 * variables that begin with `variablePrefix`.
 */
export function readDocument<F extends Field>(
  field: F,
  { fields, texts, keepsPlaceholders, warn }: Document,
  options: ReadOptions = {},
): Resolved<F> {
  return read(field, fields, {
    from: 'file',
    asWritten: texts,
    keepsPlaceholders,
    warn,
    variablePrefix: 'RESOURCE_',
    ...options,
  });
}

/**
 * Reads a nested value, and records its errors in the context instead of throwing. It is exported for conversions that
 * read their own parts.
 */
export function readValue(field: Field, context: ReadContext): unknown {
  const { prepare } = field.traits;
  // A converted field runs `prepare` when it reads its inner field.
  if (prepare === undefined || field.form.kind === 'converted') return readForm(field, context);
  return readForm(field, { ...context, value: prepare(context.value) });
}

function readForm(field: Field, context: ReadContext): unknown {
  const { form } = field;
  if (context.options.from === 'file' && (form.kind === 'code' || form.kind === 'either') && !isAllowedInFile(field)) {
    return recordError(context, 'this can only be set in code, not in a file', 'type');
  }
  if (form.kind === 'lazy') return readValue(form.get(), context);
  if (form.kind === 'group') return readGroup(field, form.shape, context);
  if (form.kind === 'list') return readList(field, form, context);
  if (form.kind === 'union') return readUnion(field, form, context);
  if (form.kind === 'either') return readEither(field, form.choices, context);
  if (form.kind === 'converted') return readConverted(field, form, context);
  return form.kind === 'map' ? readMap(field, form, context) : readLeaf(field, form, context);
}

function readMap(field: Field, { item, max = Infinity }: Form & { kind: 'map' }, context: ReadContext): unknown {
  const { value } = context;
  if (!hasNamedFields(value) || Symbol.iterator in value) return recordExpectedError(field, context, 'type');
  const names = Object.keys(value);
  if (names.length > max) return recordError(context, `give at most ${max} names, not ${names.length}`);
  const entries = readEach(names, context, (name): [string, unknown] => {
    const part = stepInto(context, name);
    // YAML reads an empty value or the word `null` as null. In a map of strings, such as tags, use the text as it was
    // written.
    const isText = item.form.kind === 'text' && part.value === null && part.asWritten !== undefined;
    return [name, readValue(item, isText ? { ...part, value: part.asWritten } : part)];
  });
  return Object.fromEntries(entries);
}

function readEach<Part, Result>(
  parts: readonly Part[],
  { errors: faults }: ReadContext,
  readPart: (part: Part, index: number) => Result,
): Result[] {
  const results: Result[] = [];
  const errorCountMax = faults.length + errorsMax;
  for (const part of parts) {
    if (faults.length > errorCountMax) break;
    results.push(readPart(part, results.length));
  }
  return results;
}

/** Returns the context for one field or item of the current value. */
function stepInto(
  { value, asWritten: typed, path, options, errors: faults }: ReadContext,
  step: string | number,
): ReadContext {
  return { value: partOf(value, step), asWritten: partOf(typed, step), path: [...path, step], options, errors: faults };
}

function partOf(whole: unknown, step: string | number): unknown {
  return typeof whole === 'object' && whole !== null && Object.hasOwn(whole, step)
    ? Reflect.get(whole, step)
    : undefined;
}

/** Reads an object with named fields. `tag` is the key that selected this group in a union, and is skipped. */
function readGroup(field: Field, shape: Shape, context: ReadContext, tag?: string): unknown {
  const { options, errors: faults } = context;
  if (!hasNamedFields(context.value)) return recordExpectedError(field, context, 'type');
  const isCode = (options.from ?? 'code') === 'code';
  const value = isCode ? withInherited(context.value, shape) : context.value;
  const result: Record<string, unknown> = {};
  const keyByFieldName = new Map<string, string>();
  const errorsEnd = faults.length + errorsMax;
  for (const key of Object.keys(value)) {
    if (faults.length > errorsEnd) return result;
    if (key === tag) continue;
    const spelling = findField(shape, key, options);
    if (spelling === undefined) {
      if (options.allowsUnknown !== true) faults.push(unknownFieldError(shape, key, context));
      continue;
    }
    const part = {
      ...stepInto({ ...context, value }, key),
      needsUnit: spelling.needsUnit,
      declaredName: spelling.name,
    };
    if (part.value === undefined || (part.value === null && isNullAbsent(spelling.field, options))) continue;
    const earlierKey = keyByFieldName.get(spelling.name);
    keyByFieldName.set(spelling.name, key);
    if (earlierKey === undefined) result[spelling.name] = readValue(spelling.field, part);
    else recordError(part, `${earlierKey} is the same field; give only one of them`, 'name');
  }
  return fillMissing(shape, result, context);
}

/** A date, a value of Temporal, a signal or a promise has no own keys, and would pass as an empty group. */
function hasNamedFields(value: unknown): value is Readonly<Record<string, unknown>> {
  if (!isRecord(value)) return false;
  return !/^\[object (?:Date|Temporal\.\w+|AbortSignal|Promise)\]$/.test(Object.prototype.toString.call(value));
}

function isNullAbsent({ form, traits }: Field, { allowsEmpty }: ReadOptions): boolean {
  return traits.takesNull === true || (allowsEmpty === 'except-data' ? form.kind !== 'data' : allowsEmpty === true);
}

/**
 * Adds the inherited getters and methods of a class instance to its own fields. Otherwise an option that is implemented
 * as a method, such as an authorization hook, would be silently ignored.
 */
function withInherited(instance: object, shape: Shape): object {
  const inherited: Record<string, unknown> = {};
  let prototype = Reflect.getPrototypeOf(instance);
  for (; prototype !== null && prototype !== Object.prototype; prototype = Reflect.getPrototypeOf(prototype)) {
    for (const key of Object.getOwnPropertyNames(prototype)) {
      if (key === 'constructor' || findField(shape, key, {}) === undefined) continue;
      const part: unknown = Reflect.get(instance, key);
      inherited[key] = typeof part === 'function' ? part.bind(instance) : part;
    }
  }
  return Object.keys(inherited).length === 0 ? instance : { ...inherited, ...instance };
}

/**
 * Fills in the defaults and reports missing required fields. The result is in declaration order, so equal definitions
 * serialize identically.
 */
function fillMissing(shape: Shape, values: Readonly<Record<string, unknown>>, group: ReadContext): unknown {
  const entries = Object.entries(shape).map(([name, part]): [string, unknown] => [
    name,
    Object.hasOwn(values, name) ? values[name] : readMissing(part, name, group),
  ]);
  return Object.fromEntries(entries.filter(([, item]) => item !== undefined));
}

function readMissing(field: Field, name: string, group: ReadContext): unknown {
  const { defaultValue, required } = field.traits;
  if (required === true) return recordError(stepInto(group, name), `it is missing; give ${expectedOf(field)}`);
  if (defaultValue === undefined || group.options.withoutDefaults === true) return undefined;
  return readValue(field, { ...stepInto(group, name), value: defaultValue, asWritten: undefined, options: {} });
}

/**
 * One way to write the name of a field. `name` is the declared name. `needsUnit` is true for the short name of a
 * duration or size, such as `drain` for `drainMs`.
 */
export interface Spelling {
  readonly name: string;
  readonly field: Field;
  readonly needsUnit: boolean;
}

const spellingTables = new WeakMap<Shape, ReadonlyMap<string, Spelling>>();

/** Returns the field that `key` refers to, in any accepted spelling. */
export function findField(shape: Shape, key: string, { from = 'code' }: ReadOptions): Spelling | undefined {
  const field = Object.hasOwn(shape, key) ? shape[key] : undefined;
  if (field !== undefined) return { name: key, field, needsUnit: false };
  const spellings = spellingTables.get(shape) ?? createSpellings(shape);
  spellingTables.set(shape, spellings);
  // Only files and flags may differ in letter case too.
  return from === 'code' ? (spellings.get(key) ?? spellings.get(toCamelCase(key))) : spellings.get(` ${simplify(key)}`);
}

/**
 * Builds the table of all accepted spellings. One map serves two lookups: the exact one for programs, and the one for
 * files and flags, which ignores case, `_` and `-`. The keys of the second begin with a space, so that they cannot
 * match in the first.
 */
export function createSpellings(shape: Shape): ReadonlyMap<string, Spelling> {
  const spellings = new Map<string, Spelling>();
  for (const [name, field] of Object.entries(shape)) {
    const add = (key: string, needsUnit: boolean): void => {
      for (const lookupKey of [key, ` ${simplify(key)}`]) spellings.set(lookupKey, { name, field, needsUnit });
    };
    const shortName = findShortName(shape, name, field);
    if (shortName !== undefined) add(shortName, true);
    add(name, false);
    for (const alias of field.traits.aliases ?? []) {
      add(alias, shortName !== undefined && shortName !== name && !/Ms(?:Max)?$/.test(alias));
    }
  }
  return spellings;
}

function unknownFieldError(shape: Shape, key: string, { value, path, options }: ReadContext): FieldError {
  const isFile = options.from === 'file';
  const usable = Object.entries(shape).filter(
    ([, field]) => field.traits.isOld !== true && (!isFile || isAllowedInFile(field)),
  );
  const shortNames = usable.map(([name, field]) => findShortName(shape, name, field) ?? name);
  const similarName = findSimilarName(key, [...shortNames, ...Object.keys(shape)]);
  const advice = `${similarName === undefined ? '' : `did you mean ${similarName}? Or `}give ${shortNames.join(', ') || 'no fields'}`;
  const owner = pathToText([...(options.path ?? []), ...path]);
  const fieldError = (message: string): FieldError => ({ path: [...path, key], about: 'name', message });
  const within = owner === '' ? '' : `${owner}: `;
  // In the next two cases YAML has parsed a value as a key: `key:secret` without a space, or the text after a comma
  // inside `{ }`. It may be a secret, so the error does not show it.
  if (key.includes(':')) return fieldError(`${within}a colon needs a space after it`);
  if (similarName === undefined && partOf(value, key) === null && Object.values(shape).some(holdsSecret)) {
    return fieldError(
      `${within}a field has an unknown name and no value; put a string with a comma in quotes, or ${advice}`,
    );
  }
  const shown = key.slice(0, 80);
  if (options.ownerName !== undefined) {
    return fieldError(`${owner || options.ownerName} takes no option ${shown}; ${advice}`);
  }
  return fieldError(`${owner === '' ? '' : `${owner}.`}${shown}: there is no such field; ${advice}`);
}

function readList(field: Field, { item, single, min, max }: Form & { kind: 'list' }, context: ReadContext): unknown {
  const { value, path, options, errors: faults } = context;
  const readItems = <Item>(items: readonly Item[], toContext: (entry: Item, index: number) => ReadContext): unknown =>
    items.length >= min && items.length <= max
      ? readEach(items, context, (entry, index) => readValue(item, toContext(entry, index)))
      : recordError(context, `give ${expectedOf(field)}, not ${items.length} items`);
  if (Array.isArray(value)) return readItems(value, (_, index) => stepInto(context, index));
  // Some lists accept one value in place of an array, and some also split a string at its commas.
  if (single === false) return recordExpectedError(field, context, 'type');
  if (single === true || typeof value !== 'string') return readItems([context], (itemContext) => itemContext);
  return readItems(splitList(value), (text) => ({ value: text, asWritten: text, path, options, errors: faults }));
}

/** Splits a comma-separated string into its trimmed, non-empty items. */
export function splitList(text: string): readonly string[] {
  return text
    .split(',')
    .map((part) => part.trim())
    .filter((part) => part !== '');
}

function readUnion(field: Field, { tag, groups }: Form & { kind: 'union' }, context: ReadContext): unknown {
  const { value } = context;
  if (!isRecord(value)) return recordExpectedError(field, context, 'type');
  const key = findSpelling(tag, Object.keys(value)) ?? tag;
  const tagContext = { ...stepInto(context, key), value: value[key] };
  const tagValue = readValue({ form: { kind: 'choice', words: Object.keys(groups) }, traits: {} }, tagContext);
  const group = typeof tagValue === 'string' ? groups[tagValue] : undefined;
  return group === undefined
    ? undefined
    : Object.assign({ [tag]: tagValue }, readGroup(group, group.shape, context, key));
}

/**
 * Returns the result of the first choice that accepts the value. If none does, reports the errors of the first choice
 * of the right type.
 */
function readEither(field: Field, choices: readonly Field[], context: ReadContext): unknown {
  let closest: readonly FieldError[] | undefined;
  for (const choice of choices) {
    const errors: FieldError[] = [];
    const value = readValue(choice, { ...context, errors });
    if (errors.length === 0) return value;
    // A type error at this very path means that the value was not meant for this choice.
    if (!errors.some(({ about, path }) => about === 'type' && path.length === context.path.length)) closest ??= errors;
  }
  if (closest === undefined) return recordExpectedError(field, context, 'type');
  for (const fieldError of closest) context.errors.push(fieldError);
  return undefined;
}

function readConverted({ traits }: Field, form: Form & { kind: 'converted' }, context: ReadContext): unknown {
  const errorCountBefore = context.errors.length;
  const value = readValue({ form: form.from.form, traits }, context);
  if (context.errors.length > errorCountBefore) return undefined;
  try {
    return form.convert(value, context);
  } catch (error) {
    if (error instanceof ClusterError && error.code !== 'invalid-options') throw error;
    return recordError(context, withoutCode(errorText(error)));
  }
}
