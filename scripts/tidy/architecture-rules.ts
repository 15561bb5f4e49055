/** The rules about the tree as a whole: its folders, the page that documents them, and the permits of modules.ts. */
import { permits } from './modules.js';
import type { Source } from './source.js';

/** Every permit is used. */
export function permitRule(sources: readonly Source[]): readonly string[] {
  return permits
    .filter(
      ({ name, files }) =>
        !sources.some(
          ({ path, uses }) => files.test(path.slice('src/'.length)) && uses.some((use) => name.test(use.name ?? '')),
        ),
    )
    .map(({ name, files }) => `${String(files)} may use ${String(name)} and does not`);
}

/** Files that a folder of `src` or `test` may have; more cannot be taken in at a glance. */
export const folderFilesMax = 45;

/** No folder has more than `folderFilesMax` files. */
export function folderSizeRule(paths: readonly string[]): readonly string[] {
  const counts = new Map<string, number>();
  for (const path of paths) {
    const folder = path.slice(0, path.lastIndexOf('/'));
    counts.set(folder, (counts.get(folder) ?? 0) + 1);
  }
  return [...counts]
    .filter(([, count]) => count > folderFilesMax)
    .map(([folder, count]) => `${folder} has ${count} files, ${folderFilesMax} at most: find its layers`);
}
