import { posix } from 'node:path';

/** Folders of `src` whose subfolders have nothing to do with each other. */
const collections = new Set(['io', 'cluster', 'state', 'features']);

/**
 * The test files that a change calls for: all of the same part of `src`, all that import a changed file, and those of the documents
 * if a document changed. Most tests reach the code through fixtures, so imports alone would find few.
 *
 * @param changed - Paths from the root of the checkout.
 * @param tests - The text of every test file, by its path.
 */
export function findAffected(changed: readonly string[], tests: ReadonlyMap<string, string>): string[] {
  const paths = [...tests.keys()];
  const folders = changed.flatMap((path) => findTestFolder(path, paths) ?? []);
  const modules = new Set(changed.map((path) => path.replace(/\.ts$/, '.js')));
  const importsChanged = (path: string): boolean =>
    [...(tests.get(path) ?? '').matchAll(/'(\.\.?\/[^']+\.js)'/g)].some(([, target = '']) =>
      modules.has(posix.join(posix.dirname(path), target)),
    );
  return paths.filter(
    (path) => changed.includes(path) || folders.some((folder) => path.startsWith(folder)) || importsChanged(path),
  );
}

/** A part without tests of its own gets those of its collection. */
function findTestFolder(path: string, tests: readonly string[]): string | undefined {
  if (path.endsWith('.md')) return 'test/docs/';
  const [root, part, inner] = posix.dirname(path).split('/');
  const isFixture = root === 'test' && !path.endsWith('.test.ts');
  if (part === undefined || (root !== 'src' && !isFixture)) return undefined;
  const own = `test/${part}/${inner}/`;
  return collections.has(part) && tests.some((test) => test.startsWith(own)) ? own : `test/${part}/`;
}
