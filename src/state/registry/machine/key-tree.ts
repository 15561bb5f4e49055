import type { RegistryEntry } from '../api/registry-backend.ts';

/** Returns the parent of a path, or `undefined` for `/`. */
export function findParent(path: string): string | undefined {
  return path.length <= 1 ? undefined : path.slice(0, Math.max(1, path.lastIndexOf('/')));
}

/** Whether `path` is `root` or lies below it. */
export function isWithin(path: string, root: string): boolean {
  return root === '/' || (path.startsWith(root) && (path.length === root.length || path[root.length] === '/'));
}

/**
 * Registry entries, indexed by paths such as `/a/b`. Listing a path takes time proportional to the number of keys below
 * it.
 */
export class KeyTree {
  readonly #entries = new Map<string, RegistryEntry>();
  /** The child paths of each path. It includes intermediate paths that have no entry of their own. */
  readonly #children = new Map<string, Set<string>>();

  get size(): number {
    return this.#entries.size;
  }

  get(path: string): RegistryEntry | undefined {
    return this.#entries.get(path);
  }

  set(entry: RegistryEntry): void {
    const { size } = this.#entries;
    this.#entries.set(entry.path, entry);
    if (this.#entries.size > size) this.#link(entry.path);
  }

  delete(path: string): void {
    if (this.#entries.delete(path)) this.#unlink(path);
  }

  list(root: string): RegistryEntry[] {
    if (root === '/') return [...this.#entries.values()];
    const found: RegistryEntry[] = [];
    const paths = [root];
    for (const path of paths) {
      const entry = this.#entries.get(path);
      if (entry !== undefined) found.push(entry);
      for (const child of this.#children.get(path) ?? []) paths.push(child);
    }
    return found;
  }

  /** Adds a path to its parent's children, and links the ancestors that are not linked yet. */
  #link(path: string): void {
    const parent = findParent(path);
    if (parent === undefined || this.#children.get(parent)?.add(path) !== undefined) return;
    this.#children.set(parent, new Set([path]));
    this.#link(parent);
  }

  /** Removes a path that has neither an entry nor children, and then the ancestors that this leaves empty. */
  #unlink(path: string): void {
    const parent = findParent(path);
    if (parent === undefined || this.#entries.has(path) || this.#children.has(path)) return;
    const siblings = this.#children.get(parent);
    siblings?.delete(path);
    if (siblings?.size !== 0) return;
    this.#children.delete(parent);
    this.#unlink(parent);
  }
}
