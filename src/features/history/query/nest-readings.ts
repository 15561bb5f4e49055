import { parseExactJson } from '../../../base/parse-json.ts';
import { pathToKeys } from '../../../base/value-paths.ts';
import type { HistoryValue } from '../api.ts';

type Tree = Map<string, Tree | HistoryValue>;

/**
 * Restores the shape that readings had in their report: paths become nested objects, and the JSON of a list becomes a
 * list. Long integers become strings.
 */
export function nestReadings(readings: Readonly<Record<string, HistoryValue>>): Readonly<Record<string, unknown>> {
  const root: Tree = new Map();
  // Sorting puts each path before the paths below it.
  for (const [path, value] of Object.entries(readings).toSorted(([one], [other]) => (one < other ? -1 : 1))) {
    const keys = pathToKeys(path);
    let tree = root;
    while (keys.length > 1) {
      const key = keys[0] ?? '';
      const inner = tree.get(key) ?? new Map();
      // Two reports with the same time can give one key both a value and fields. The rest of the path then stays a
      // single key.
      if (typeof inner !== 'object') break;
      tree.set(key, inner);
      tree = inner;
      keys.shift();
    }
    tree.set(keys.join('.'), value);
  }
  return toFields(root);
}

function toFields(tree: Tree): Readonly<Record<string, unknown>> {
  return Object.fromEntries(Array.from(tree, ([key, one]) => [key, one instanceof Map ? toFields(one) : toValue(one)]));
}

function toValue(value: HistoryValue): unknown {
  if (typeof value === 'bigint') return String(value);
  if (typeof value !== 'string' || !value.startsWith('[') || !value.endsWith(']')) return value;
  try {
    const list = parseExactJson(value);
    return JSON.stringify(list) === value ? list : value;
  } catch {
    // An ordinary string that happens to be in brackets.
    return value;
  }
}
