import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { readField } from '../../base/errors.js';

/** Names that are not watched: hidden files, packages, tests, and the temporary files of editors. */
const ignored = /^[.#]|~$|\.(sw.|tmp|bak)$|___$|^node_modules$|^\d+$|\.test\.\w+$/;
/** Limit of the recursion, because symbolic links can form a cycle. */
const depthMax = 8;

/**
 * Returns a fingerprint that changes when one of these files, or a file in these directories, is written, replaced,
 * added or deleted.
 */
export function stampOf(paths: readonly string[], depth = 0): string {
  return paths.map((path) => stampOfOne(path, depth)).join('');
}

function stampOfOne(path: string, depth: number): string {
  try {
    const found = statSync(path);
    if (!found.isDirectory()) return `${path} ${found.ino} ${found.size} ${found.ctimeMs}\n`;
    const names = depth < depthMax ? readdirSync(path).filter((name) => !ignored.test(name)) : [];
    return stampOf(
      names.toSorted().map((name) => join(path, name)),
      depth + 1,
    );
  } catch (error) {
    // The error only becomes part of the fingerprint. Whoever reads the file reports it.
    return `${path} ${String(readField(error, 'code'))}\n`;
  }
}

/**
 * Detects, by polling, which parts of a project were saved, so that `scalebus dev` can apply them. A *part* is a named
 * group of paths, such as the resources or one config file.
 */
export class SavedParts {
  /** For each part, the fingerprint of its last reported change (`taken`) and of the last poll (`seen`). */
  readonly #stamps = new Map<string, { readonly taken: string; readonly seen: string }>();

  /**
   * Returns true once for each change, as soon as two consecutive calls see the same files. A file that an editor has
   * briefly moved away therefore does not count as deleted.
   */
  take(part: string, paths: readonly string[]): boolean {
    const stamp = stampOf(paths);
    const { taken, seen } = this.#stamps.get(part) ?? { taken: stamp, seen: stamp };
    const isSaved = stamp !== taken && stamp === seen;
    this.#stamps.set(part, { taken: isSaved ? stamp : taken, seen: stamp });
    return isSaved;
  }
}
