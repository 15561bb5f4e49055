import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { readField } from '../../base/errors.ts';

/** Names that are not watched: hidden files, packages, tests, and the temporary files of editors. */
const ignored = /^[.#]|~$|\.(sw.|tmp|bak)$|___$|^node_modules$|^\d+$|\.test\.\w+$/;
/** Limit of the recursion, because symbolic links can form a cycle. */
const depthMax = 8;

/**
 * Returns a fingerprint that changes when one of these files, or a file in these directories, is written, replaced,
 * added or deleted.
 */
export function fingerprintOf(paths: readonly string[], depth = 0): string {
  return paths.map((path) => fingerprintOfPath(path, depth)).join('');
}

function fingerprintOfPath(path: string, depth: number): string {
  try {
    const stats = statSync(path);
    if (!stats.isDirectory()) return `${path} ${stats.ino} ${stats.size} ${stats.ctimeMs}\n`;
    const names = depth < depthMax ? readdirSync(path).filter((name) => !ignored.test(name)) : [];
    return fingerprintOf(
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
export class SaveDetector {
  /** For each part, its fingerprint at the last reported change and at the last poll. */
  readonly #fingerprints = new Map<string, { readonly reported: string; readonly lastPolled: string }>();

  /**
   * Returns true once for each change, as soon as two consecutive calls see the same files. A file that an editor has
   * briefly moved away therefore does not count as deleted.
   */
  consumeChange(part: string, paths: readonly string[]): boolean {
    const fingerprint = fingerprintOf(paths);
    const { reported: taken, lastPolled: seen } = this.#fingerprints.get(part) ?? {
      reported: fingerprint,
      lastPolled: fingerprint,
    };
    const isSaved = fingerprint !== taken && fingerprint === seen;
    this.#fingerprints.set(part, { reported: isSaved ? fingerprint : taken, lastPolled: fingerprint });
    return isSaved;
  }
}
