/**
 * Checks a change in under a minute: types, format, lint, the structure of the source, and the tests of the changed files.
 * A file is changed if it differs from the main branch, or is not committed. The complete checks are `npm run all`.
 */
import { execFileSync, spawn } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';

/** Tests that take minutes, because they start processes or install packages. They run in `npm test`. */
const slowTests = /^test\/(integration|bench|package|compatibility|servers)\//;

const changed = findChangedFiles();
const code = changed.filter((path) => /\.tsx?$/.test(path));
const tests = findTests(code);
const slow = tests.filter((path) => slowTests.test(path));
const quick = ['test/tidy.test.ts', 'test/surface.test.ts', ...tests.filter((path) => !slowTests.test(path))];

const steps: readonly (readonly [name: string, command: readonly string[]])[] = [
  ['types', ['npm', 'run', '--silent', 'types']],
  ['types of the page', ['npm', 'run', '--silent', 'types:web']],
  ['format', ['npx', 'oxfmt', '--check', '--no-error-on-unmatched-pattern', ...code]],
  ['lint', ['npx', 'oxlint', ...code]],
  [`${new Set(quick).size} test files`, ['npx', 'mocha', ...new Set(quick)]],
];
const results = await Promise.all(steps.filter(([, command]) => command.length > 2).map((step) => run(...step)));
if (slow.length > 0) console.log(`not run, because they are slow: npx mocha ${slow.join(' ')}`);
process.exitCode = results.every(Boolean) ? 0 : 1;

function findChangedFiles(): string[] {
  const main = ['origin/main', 'main'].find((name) => git('branch', '--all', '--list', name).length > 0);
  const [base = 'HEAD'] = main === undefined ? [] : git('merge-base', 'HEAD', main);
  const paths = [...git('diff', '--name-only', base), ...git('ls-files', '--others', '--exclude-standard')];
  return paths.filter((path) => existsSync(path));
}

function git(...args: string[]): string[] {
  const text = execFileSync('git', args, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'ignore'] });
  return text.split('\n').filter(Boolean);
}

/** The changed tests, the test of the same name for each changed file, and all tests that import one. */
function findTests(paths: readonly string[]): string[] {
  const sources = paths
    .filter((path) => path.startsWith('src/'))
    .map((path) => path.slice('src/'.length, -'.ts'.length));
  const all = git('ls-files', '--cached', '--others', '--exclude-standard', 'test/*.test.ts');
  return all.filter((path) => {
    if (!existsSync(path)) return false;
    if (paths.includes(path) || sources.includes(path.slice('test/'.length, -'.test.ts'.length))) return true;
    const text = readFileSync(path, 'utf8');
    return sources.some((source) => text.includes(`/src/${source}.js'`));
  });
}

/** Prints one line, and what the command wrote if it failed. Resolves with its success. */
function run(name: string, [command = '', ...args]: readonly string[]): Promise<boolean> {
  const started = performance.now();
  const child = spawn(command, args, { stdio: ['ignore', 'pipe', 'pipe'] });
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk: Buffer) => (output += chunk.toString()));
  return new Promise((resolve, reject) => {
    child.once('error', reject);
    child.once('close', (exitCode) => {
      const seconds = ((performance.now() - started) / 1000).toFixed(1);
      console.log(exitCode === 0 ? `ok      ${name}, ${seconds} s` : `FAILED  ${name}, ${seconds} s\n${output}`);
      resolve(exitCode === 0);
    });
  });
}
