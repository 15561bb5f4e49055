/** Writes the files of the bundle with their source maps. Each source that a map names is a file of the package, so a stack frame can be opened. */
import assert from 'node:assert/strict';
import { cpSync, mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join, posix, relative } from 'node:path';
import type { OutputFile } from 'esbuild';

/** A file of JavaScript. Its path begins with `dist/`. */
export interface Output {
  readonly path: string;
  readonly code: string;
  readonly map: { readonly sources: readonly string[]; readonly mappings: string };
}

/** Puts each file of JavaScript together with its source map. */
export function readOutputs(files: readonly OutputFile[], checkout: string): Output[] {
  const texts = new Map(files.map(({ path, text }) => [relative(checkout, path).replaceAll('\\', '/'), text]));
  return [...texts]
    .filter(([path]) => !path.endsWith('.map'))
    .map(([path, code]) => ({
      path,
      // The comment that names a source must not show where node_modules is on this machine.
      code: code.replaceAll(/^\/\/ \S*(?=node_modules\/)/gm, '// '),
      map: JSON.parse(texts.get(`${path}.map`) ?? assert.fail(`${path} has no source map`)) as Output['map'],
    }));
}

/** Writes a file and its map into the folder that becomes `dist`, and returns the path of the file. */
export function writeWithMap({ path, code, map }: Output, checkout: string, outdir: string): string {
  const toFile = (inPackage: string): string => join(outdir, posix.relative('dist', inPackage));
  const folder = posix.dirname(path);
  const sources = map.sources.map((source) => {
    const [, inDependency] = /.*node_modules\/(.+)/.exec(source) ?? [];
    if (inDependency === undefined) return source;
    // The user may have another version of this dependency, or have it in another place.
    const copy = `dist/vendor/${inDependency}`;
    cpSync(join(checkout, folder, source), toFile(copy));
    return posix.relative(folder, copy);
  });
  const file = toFile(path);
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(file, `${code}//# sourceMappingURL=${posix.basename(path)}.map\n`);
  writeFileSync(`${file}.map`, JSON.stringify({ ...map, sources }));
  return file;
}
