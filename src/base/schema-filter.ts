/**
 * Removes from a value the fields that its schema does not keep. The result is still an *input* of the schema, and not
 * its output, because the receiver applies the schema again. See docs/decisions/0204-schemas-filter.md.
 */
import { isPlainObject, isDate, isStringLike } from './data.ts';
import { hasToJson } from './instances.ts';

type Fields = Readonly<Record<string, unknown>>;

/** Decides on the part at a path, which the output of the schema does not have. `spoil` replaces it by `spoiled`. */
type Choose = (path: string) => 'keep' | 'remove' | 'spoil';

/** What the schema returns for a value, or `undefined` if it refuses the value. */
export type Parsed = { readonly value: unknown } | undefined;

/** Yields values that the caller validates, and returns the filtered value. */
type Search = Generator<unknown, unknown, Parsed>;

/**
 * Maximum number of fields of one value that are tried one by one, outermost first. Further ones stay. Only a transform
 * of a large record has that many, and each costs a validation.
 */
const triedFieldsMax = 256;
/** No schema accepts it for a field that it lists. */
const spoiled = Symbol('spoiled');
const removeAll: Choose = () => 'remove';

/**
 * Filters a value by comparing it with `output`, which the schema has returned for it, so it works with every library.
 * Returns `value` itself if there is nothing to remove.
 */
export function filterFields(value: unknown, output: unknown, parse: (value: unknown) => Parsed): unknown {
  const pruned = prune(value, output, '', removeAll);
  if (Object.is(pruned, value)) return value;
  const search = findNeeded(value, output, pruned);
  let step = search.next();
  while (step.done !== true) step = search.next(tryParse(parse, step.value));
  return step.value;
}

/** Like `filterFields`, for a schema that may be asynchronous. */
export async function filterFieldsAsync(
  value: unknown,
  output: unknown,
  parse: (value: unknown) => Promise<Parsed>,
): Promise<unknown> {
  const pruned = prune(value, output, '', removeAll);
  if (Object.is(pruned, value)) return value;
  const search = findNeeded(value, output, pruned);
  let step = search.next();
  while (step.done !== true) step = search.next(await parse(step.value).catch(toRefusal));
  return step.value;
}

/**
 * Returns `pruned` if a receiver gets the same from it. Otherwise the schema needs a field that its output lacks, such
 * as one that a transform renames, and each field is tried by itself.
 */
function* findNeeded(value: unknown, output: unknown, pruned: unknown): Search {
  if (yield* isEquivalent(pruned, { value, output }, () => true)) return pruned;
  const [removed, needed, paths] = [new Set<string>(), new Set<string>(), new Set<string>()];
  const isRemoved = (path: string): boolean => removed.has(path);
  // Adds the paths below the needed ones to `paths`, where the loop finds them.
  const collect = (): unknown =>
    prune(value, output, '', (path) => {
      paths.add(path);
      return needed.has(path) ? 'keep' : 'remove';
    });
  let result = value;
  collect();
  for (const path of paths) {
    if (removed.size + needed.size === triedFieldsMax) break;
    removed.add(path);
    const candidate = prune(value, output, '', (one) => (isRemoved(one) ? 'remove' : 'keep'));
    if (yield* isEquivalent(candidate, { value, output }, isRemoved)) {
      result = candidate;
      continue;
    }
    removed.delete(path);
    needed.add(path);
    collect();
  }
  return result;
}

function tryParse(parse: (value: unknown) => Parsed, value: unknown): Parsed {
  try {
    return parse(value);
  } catch {
    return toRefusal();
  }
}

/** A transform may throw if a field is missing. That shows that it needs the field. */
function toRefusal(): Parsed {
  return undefined;
}

/** Whether the schema returns the same for `candidate` as for `value`, apart from what it generates anew each time. */
function* isEquivalent(
  candidate: unknown,
  { value, output }: { readonly value: unknown; readonly output: unknown },
  isRemoved: (path: string) => boolean,
): Generator<unknown, boolean, Parsed> {
  const parsed = yield candidate;
  if (parsed === undefined) return false;
  if (isSame(output, parsed.value, output)) return true;
  // A default may be an id or the time. Such a part also differs between two outputs for the same value.
  const again = yield value;
  if (again === undefined || !isSame(output, parsed.value, again.value)) return false;
  // Such a part may still depend on a removed field, so the schema must not even check those.
  return (yield prune(value, output, '', (path) => (isRemoved(path) ? 'spoil' : 'keep'))) !== undefined;
}

/** Copies `value` without the fields that `output` lacks and `choose` removes. Unchanged parts are not copied. */
function prune(value: unknown, output: unknown, path: string, choose: Choose): unknown {
  if (value === output || !isObject(value) || ArrayBuffer.isView(value) || isOpaque(output)) return value;
  if (Array.isArray(value)) return pruneItems(value, output, path, choose);
  if (value instanceof Map || value instanceof Set) return pruneCollection(value, output, path, choose);
  if (isPlainObject(value) && !hasToJson(value)) return pruneFields(value, output, path, choose);
  const fields = toFields(value, output);
  // The class counts as a part of the instance, which a schema such as `instanceof` needs.
  return fields !== undefined && choose(`${path}()`) !== 'keep' ? prune(fields, output, `${path}()`, choose) : value;
}

function pruneFields(value: Fields, output: unknown, path: string, choose: Choose): unknown {
  const kept: Fields = isObject(output) ? output : {};
  // Stays undefined up to the first change, so that an unchanged value allocates nothing.
  let copy: Record<string, unknown> | undefined;
  for (const key in value) {
    const field = value[key];
    const isKept = Object.hasOwn(kept, key);
    const choice = isKept ? 'keep' : choose(`${path}/${key}`);
    if (choice !== 'keep') {
      copy ??= copyUpTo(value, key);
      if (choice === 'spoil') setField(copy, key, spoiled);
      continue;
    }
    const pruned = isObject(field) ? prune(field, isKept ? kept[key] : undefined, `${path}/${key}`, choose) : field;
    if (!Object.is(pruned, field)) copy ??= copyUpTo(value, key);
    if (copy !== undefined) setField(copy, key, pruned);
  }
  return copy ?? value;
}

function copyUpTo(value: Fields, end: string): Record<string, unknown> {
  const copy: Record<string, unknown> = {};
  for (const key in value) {
    if (key === end) break;
    setField(copy, key, value[key]);
  }
  return copy;
}

function setField(target: Record<string, unknown>, key: string, value: unknown): void {
  // Assigning `__proto__` would replace the prototype.
  if (key !== '__proto__') target[key] = value;
}

/** All items have one path, so that the search does not grow with their number. */
function pruneItems(items: readonly unknown[], output: unknown, path: string, choose: Choose): readonly unknown[] {
  const kept: readonly unknown[] = Array.isArray(output) ? output : [];
  const itemPath = `${path}[]`;
  let copy: unknown[] | undefined;
  for (let index = 0; index < items.length; index += 1) {
    const pruned = prune(items[index], kept[index], itemPath, choose);
    if (!Object.is(pruned, items[index])) (copy ??= [...items])[index] = pruned;
  }
  return copy ?? items;
}

function pruneCollection(
  value: ReadonlyMap<unknown, unknown> | ReadonlySet<unknown>,
  output: unknown,
  path: string,
  choose: Choose,
): unknown {
  const items = [...value.values()];
  const kept = output instanceof Map || output instanceof Set ? [...output.values()] : output;
  const pruned = pruneItems(items, kept, path, choose);
  if (pruned === items) return value;
  return value instanceof Set ? new Set(pruned) : new Map(Array.from(value.keys(), (key, at) => [key, pruned[at]]));
}

/** The data of an instance: what its `toJSON` returns, or else its fields and the getters that the schema has read. */
function toFields(instance: object, output: unknown): unknown {
  const json = hasToJson(instance) ? instance.toJSON('') : instance;
  // The codec refuses an instance such as a `Decimal`, so it is sent as the string that the schema has accepted.
  if (!isObject(json) || Array.isArray(json)) return isStringLike(instance) || isDate(instance) ? undefined : json;
  const read = isObject(output) && !hasToJson(instance) ? Object.keys(output).filter((key) => key in json) : [];
  const entries = [...Object.keys(json), ...read].map((key): [string, unknown] => [key, json[key]]);
  return Object.fromEntries(entries.filter(([, field]) => typeof field !== 'function'));
}

/** Compares `output` with `other` deeply, except for the parts in which it differs from `again` too. */
function isSame(output: unknown, other: unknown, again: unknown): boolean {
  if (Object.is(output, other)) return true;
  const [first, second, third] = [toComparable(output), toComparable(other), toComparable(again)];
  if (!isObject(first)) return Object.is(first, second) || !Object.is(first, third);
  if (!isObject(second)) return false;
  const rest: Fields = isObject(third) ? third : {};
  const isSameAt = (key: string): boolean => isSame(first[key], second[key], rest[key]);
  return Object.keys(first).every(isSameAt) && Object.keys(second).every((key) => key in first || isSameAt(key));
}

function toComparable(value: unknown): unknown {
  if (value instanceof Map || value instanceof Set) return [...value];
  return isObject(value) && hasToJson(value) ? value.toJSON('') : value;
}

/** True for an output that cannot be compared, such as an instance with only private fields. Its input stays whole. */
function isOpaque(output: unknown): boolean {
  if (!isObject(output)) return typeof output === 'function';
  return (
    !isPlainObject(output) && !(Symbol.iterator in output) && !hasToJson(output) && Object.keys(output).length === 0
  );
}

function isObject(value: unknown): value is Fields {
  return typeof value === 'object' && value !== null;
}
