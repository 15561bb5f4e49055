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
  const folders = changed.flatMap((path) => listTestFolders(path, paths));
  return paths.filter(
    (path) => folders.some((folder) => path.startsWith(folder)) || usesChanged(path, tests.get(path) ?? '', changed),
  );
}

/** What the tests with other servers are about. They run the built package, so their imports do not say it. */
const subjectsOfServerTests: readonly (readonly [test: RegExp, paths: readonly string[]])[] = [
  [/bridge-/, ['src/features/bridges/']],
  [/databases|sql|registry-/, ['src/io/sql/']],
  [/bridge-http|bridge-databases|history-/, ['src/io/http-client/']],
  [/browser-client/, ['src/clients/browser/', 'src/console/clients/']],
  [/console|http-sessions/, ['src/console/', 'src/node/logins/', 'web/', 'scripts/forms/']],
  [/deployment/, ['deploy/', 'src/cli/', 'src/cluster/membership/', 'src/io/transport/']],
  [/device/, ['src/features/devices/']],
  [/edge-and-hub/, ['src/features/edge/', 'examples/edge']],
  [/history-/, ['src/features/history/']],
  [/java|languages/, ['src/cluster/link/', 'src/cluster/rpc/', 'src/node/logins/', 'docs/guide/languages.md']],
  [/languages/, ['src/console/']],
  [/languages-workers/, ['src/features/workers/', 'src/clients/http/', 'examples/workers/']],
  [/mosquitto|mqtt/, ['src/features/broker/', 'src/io/mqtt/', 'src/cli/import/']],
  [/\/databases|registry-/, ['src/state/registry/']],
  [/proxies/, ['src/console/', 'src/features/broker/', 'src/io/transport/']],
  [/thingsboard/, ['src/features/devices/', 'src/features/rollouts/']],
  [/workflows/, ['.github/']],
];

/** The versions of the clients, and the helpers and programs that these tests share. */
const ofAllServerTests = /^package-lock\.json$|^test\/servers\/(?!.*\.test\.ts$)/;

/** Whether a change calls for a test with other servers: it changed its subject, a file that it imports, or a page that it runs. */
export function isServerTestAffected(path: string, text: string, changed: readonly string[]): boolean {
  const subjects = subjectsOfServerTests.flatMap(([test, paths]) => (test.test(path) ? paths : []));
  const isSubject = (one: string): boolean =>
    ofAllServerTests.test(one) ||
    subjects.some((subject) => one.startsWith(subject)) ||
    (one.endsWith('.md') && text.includes(`'${one}'`));
  // Most tests import the list of public names, which says nothing about them.
  const others = changed.filter((one) => one !== 'src/index.ts');
  return changed.some(isSubject) || usesChanged(path, text, others);
}

function usesChanged(path: string, text: string, changed: readonly string[]): boolean {
  const imported = [...text.matchAll(/'(\.\.?\/[^']+)\.js'/g)].map(([, target]) =>
    posix.join(posix.dirname(path), `${target}.ts`),
  );
  return [path, ...imported].some((one) => changed.includes(one));
}

/** A part without tests of its own gets those of its collection. */
function listTestFolders(path: string, tests: readonly string[]): string[] {
  if (path.endsWith('.md')) return ['test/docs/'];
  const [root, part, inner] = posix.dirname(path).split('/');
  const isFixture = root === 'test' && !path.endsWith('.test.ts');
  if (part === undefined || (root !== 'src' && !isFixture)) return [];
  if (!collections.has(part)) return [`test/${part}/`];
  const own = `test/${part}/${inner}/`;
  return [tests.some((test) => test.startsWith(own)) ? own : `test/${part}/`, `test/testing/scenarios/${inner}/`];
}
