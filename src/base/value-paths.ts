/**
 * Treats a nested value, such as the properties that a device reports, as a set of leaves with dotted paths. For
 * example, `{ ENERGY: { Power: 5 } }` has the leaf `ENERGY.Power`. This lets a partial report update single leaves, and
 * lets a flat format store each leaf as a field.
 */
import { isPlainObject } from './data.ts';

type Fields = Readonly<Record<string, unknown>>;

/** Whether a value is a plain object, as opposed to an array, a date or bytes. */
export function hasFields(value: unknown): value is Fields {
  return typeof value === 'object' && value !== null && isPlainObject(value);
}

/**
 * Deep-merges `changes` into a copy of `earlier`. Arrays and other values that are not plain objects replace the
 * earlier value.
 */
export function mergeByPath(earlier: unknown, changes: unknown, depth = 0): unknown {
  if (!hasFields(earlier) || !hasFields(changes) || depth >= depthMax) return changes;
  const merged = new Map(Object.entries(earlier));
  for (const [name, value] of Object.entries(changes)) {
    merged.set(name, mergeByPath(merged.get(name), value, depth + 1));
  }
  return Object.fromEntries(merged);
}

/**
 * Yields the leaf values of an object or array with their paths, such as `ENERGY.Power` and `Power.0`. An array of more
 * than 16 items is one leaf.
 */
export function* leavesOf(path: string, value: unknown, depth = 0): Generator<[path: string, value: unknown]> {
  if (depth < depthMax && (hasFields(value) || isShortList(value))) {
    for (const [name, inner] of Object.entries(value)) yield* leavesOf(`${path}.${name}`, inner, depth + 1);
  } else yield [path, value];
}

/**
 * Whether an array is short enough for each item to get its own path. Short arrays usually hold channels or phases, and
 * long ones hold samples.
 */
export function isShortList(value: unknown): value is readonly unknown[] {
  return Array.isArray(value) && value.length <= 16;
}

/** Escapes the dots and backslashes in a field name, for use in a path. */
export function keyToPath(key: string): string {
  return key.includes('.') || key.includes('\\') ? key.replaceAll(/[.\\]/g, String.raw`\$&`) : key;
}

/** Splits a path at its dots. A backslash escapes the next character. */
export function pathToKeys(path: string): string[] {
  if (!path.includes('\\')) return path.split('.');
  const keys = [''];
  for (const [part, escaped] of path.matchAll(/\\(.)|./gs)) {
    if (part === '.') keys.push('');
    else keys.push(`${keys.pop()}${escaped ?? part}`);
  }
  return keys;
}

const depthMax = 32;
