import { isPlainObject } from './data.js';

type Fields = Readonly<Record<string, unknown>>;

/** Whether a value is an object with fields: no list, date or bytes. */
export function hasFields(value: unknown): value is Fields {
  return typeof value === 'object' && value !== null && isPlainObject(value);
}

/** Puts the fields of `changes` into a copy of `earlier`, at every depth. Lists and other values replace what was there. */
export function mergeByPath(earlier: unknown, changes: unknown, depth = 0): unknown {
  if (!hasFields(earlier) || !hasFields(changes) || depth >= depthMax) return changes;
  const merged = new Map(Object.entries(earlier));
  for (const [name, value] of Object.entries(changes)) {
    merged.set(name, mergeByPath(merged.get(name), value, depth + 1));
  }
  return Object.fromEntries(merged);
}

/** The single values in an object or list with their paths, such as `ENERGY.Power` and `Power.0`. A list of more than 16 items is one value. */
export function* leavesOf(path: string, value: unknown, depth = 0): Generator<[path: string, value: unknown]> {
  if (depth < depthMax && (hasFields(value) || isShortList(value))) {
    for (const [name, inner] of Object.entries(value)) yield* leavesOf(`${path}.${name}`, inner, depth + 1);
  } else yield [path, value];
}

/** Whether the items of a list have paths. Those of a short list are channels or phases, and those of a long one are samples. */
export function isShortList(value: unknown): value is readonly unknown[] {
  return Array.isArray(value) && value.length <= 16;
}

/** The name of a field as a part of a path. */
export function keyToPath(key: string): string {
  return key.includes('.') || key.includes('\\') ? key.replaceAll(/[.\\]/g, String.raw`\$&`) : key;
}

const depthMax = 32;
