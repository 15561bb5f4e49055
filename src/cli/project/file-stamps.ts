import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { readField } from '../../base/errors.js';

/** Hidden files, packages, and what editors write beside a file. */
const ignored = /^[.#]|~$|\.(sw.|tmp|bak)$|___$|^node_modules$|^\d+$|\.test\.\w+$/;
/** Links can form a circle. */
const depthMax = 8;

/** A text that changes when one of these files, or a file in these folders, is written, replaced, added or deleted. */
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
    // Who reads the file reports the reason.
    return `${path} ${String(readField(error, 'code'))}\n`;
  }
}

/** Finds the parts of a project that were saved. */
export class SavedParts {
  readonly #stamps = new Map<string, { readonly taken: string; readonly seen: string }>();

  /** True once for each change, when the files look the same in two calls. So a file that an editor has just moved away does not count as deleted. */
  take(part: string, paths: readonly string[]): boolean {
    const stamp = stampOf(paths);
    const { taken, seen } = this.#stamps.get(part) ?? { taken: stamp, seen: stamp };
    const isSaved = stamp !== taken && stamp === seen;
    this.#stamps.set(part, { taken: isSaved ? stamp : taken, seen: stamp });
    return isSaved;
  }
}
