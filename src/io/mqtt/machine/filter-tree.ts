import { SmallMap } from '../../../base/collections/small-map.ts';

type Value = object | string | number;

/** One level of a filter. Most nodes have at most one child. */
class TreeNode<T extends Value> {
  children: SmallMap<string, TreeNode<T>> | undefined;
  /** The values of filters that end here. */
  values: SmallMap<T, true> | undefined;
  /** The values of filters that end here with `/#`. */
  restValues: SmallMap<T, true> | undefined;

  get isEmpty(): boolean {
    return this.children === undefined && this.values === undefined && this.restValues === undefined;
  }
}

/**
 * A trie that maps topic filters to values. The cost of a match depends on the topic's levels and the wildcards on its
 * path, not on the number of filters.
 */
export class FilterTree<T extends Value> {
  readonly #root = new TreeNode<T>();

  /** Adds a value under a filter, which must be valid. */
  add(filter: string, value: T): void {
    const { levels, isRest } = splitFilter(filter);
    let node = this.#root;
    for (const level of levels) {
      const children = (node.children ??= new SmallMap<string, TreeNode<T>>());
      let child = children.get(level);
      if (child === undefined) {
        child = new TreeNode<T>();
        children.set(level, child);
      }
      node = child;
    }
    if (isRest) (node.restValues ??= new SmallMap()).set(value, true);
    else (node.values ??= new SmallMap()).set(value, true);
  }

  delete(filter: string, value: T): void {
    const { levels, isRest } = splitFilter(filter);
    const path = [this.#root];
    for (const level of levels) {
      const next = path.at(-1)?.children?.get(level);
      if (next === undefined) return;
      path.push(next);
    }
    const last = path.at(-1);
    const values = isRest ? last?.restValues : last?.values;
    if (last === undefined || values === undefined) return;
    values.delete(value);
    if (values.size === 0) {
      if (isRest) last.restValues = undefined;
      else last.values = undefined;
    }
    prune(path, levels);
  }

  /** Calls `onMatch` for the values of each filter that the topic matches. */
  match(topic: string, onMatch: (values: Iterable<T>) => void): void {
    walk(this.#root, topic.split('/'), 0, onMatch);
  }
}

function splitFilter(filter: string): { readonly levels: readonly string[]; readonly isRest: boolean } {
  const levels = filter.split('/');
  const isRest = levels.at(-1) === '#';
  return { levels: isRest ? levels.slice(0, -1) : levels, isRest };
}

function walk<T extends Value>(
  node: TreeNode<T>,
  topic: readonly string[],
  at: number,
  onMatch: (values: Iterable<T>) => void,
): void {
  // A wildcard in the first level does not match topics that begin with `$`, such as `$SYS` (4.7.2).
  const isSystemTopic = at === 0 && topic[0]?.startsWith('$') === true;
  if (node.restValues !== undefined && !isSystemTopic) onMatch(node.restValues.keys());
  const level = topic[at];
  if (level === undefined) {
    if (node.values !== undefined) onMatch(node.values.keys());
    return;
  }
  const { children } = node;
  if (children === undefined) return;
  const exact = children.get(level);
  if (exact !== undefined) walk(exact, topic, at + 1, onMatch);
  const wildcardChild = isSystemTopic ? undefined : children.get('+');
  if (wildcardChild !== undefined) walk(wildcardChild, topic, at + 1, onMatch);
}

function prune<T extends Value>(path: readonly TreeNode<T>[], levels: readonly string[]): void {
  for (let index = levels.length; index > 0 && path[index]?.isEmpty === true; index -= 1) {
    const parent = path[index - 1];
    parent?.children?.delete(levels[index - 1] ?? '');
    if (parent?.children?.size === 0) parent.children = undefined;
  }
}
