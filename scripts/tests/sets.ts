/** Says which command runs which test. Every test is in exactly one set. */
import { readdirSync, readFileSync } from 'node:fs';

/**
 * - `docs`: the documents, the structure of the source and the list of public names.
 * - `fast`: `npm test`.
 * - `medium`: files of the same kind that take too long for it. `medium-files.txt` lists them.
 * - `slow`: single tests of the files of these two that have the marker.
 * - `processes`: whole files that start processes or take long. Their nodes may find each other on loopback.
 * - `package`: tests that install the packed package. They need the registry of npm.
 * - `reference`: the procedures of production, on a cluster of real processes with everything on. They need Linux and the history of git.
 * - `compatibility`: the data of every release, and nodes of the previous one. Its first build needs the history of git and the registry of npm.
 * - `servers`: tests with installed servers of other projects.
 * - `downloads`: the same, with servers and images that Maven or npm must fetch first.
 * - `faults`: real nodes are killed, cut off, starved and lose their disks. They need Linux and root.
 */
export const testSets = [
  'docs',
  'fast',
  'medium',
  'slow',
  'processes',
  'package',
  'reference',
  'compatibility',
  'servers',
  'downloads',
  'faults',
] as const;

/** The name of a set. */
export type TestSet = (typeof testSets)[number];

/** In the title of a test or suite, this moves it from `fast` or `medium` to `slow`. */
export const slowMarker = '@slow';

/** The files of the set `medium`. */
export const mediumFiles: readonly string[] =
  readFileSync(new URL('medium-files.txt', import.meta.url), 'utf8').match(/^test\/\S+/gm) ?? [];

/** The tests of these sets take free ports and look for no seeds, so those of two workers never meet. */
export function isParallel(set: TestSet): boolean {
  return set === 'fast' || set === 'medium';
}

/** The imports with which a test of servers fetches something, and the variable that names a server outside. */
const downloading = /\/(?:java|user-folder|rocketmq\/stand-in)\.ts';|SCALEBUS_ROCKETMQ/;

/** The set of a file's tests, apart from those with the marker. The path begins with `test/`. */
export function setOfFile(path: string, text: string): TestSet {
  if (path.startsWith('test/servers/')) return downloading.test(text) ? 'downloads' : 'servers';
  if (/^test\/faults\/(?:real-nodes|starved-node)\.test\.ts$/.test(path)) return 'faults';
  if (/^test\/reference\/(?!.*-checker\.)/.test(path)) return 'reference';
  if (path.startsWith('test/package/') || /\b(?:installedFolder|packInto)\(/.test(text)) return 'package';
  if (path.startsWith('test/compatibility/')) return 'compatibility';
  if (/^test\/(?:integration|bench)\/|\.slow\.test\.ts$/.test(path)) return 'processes';
  if (mediumFiles.includes(path)) return 'medium';
  return /^test\/(?:docs\/|tidy\.|surface\.)/.test(path) ? 'docs' : 'fast';
}

/** The paths of all test files. */
export function listTestFiles(): string[] {
  return readdirSync('test', { recursive: true, encoding: 'utf8' })
    .map((name) => `test/${name.replaceAll('\\', '/')}`)
    .filter((path) => path.endsWith('.test.ts'))
    .toSorted();
}

/** The files that have a test of a set. */
export function filesOfSet(set: TestSet): string[] {
  return listTestFiles().filter((path) => {
    const text = readFileSync(path, 'utf8');
    const fileSet = setOfFile(path, text);
    return set === 'slow' ? isParallel(fileSet) && text.includes(slowMarker) : fileSet === set;
  });
}
