/**
 * `npm run check` checks the uncommitted change: types, format, lint, and the unit tests of the changed directories.
 * `npm run check -- COMMIT` checks everything since that commit.
 */
import { spawn } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { findUnitTests } from './tests/affected.ts';
import { listChangedFiles } from './tests/changed-files.ts';
import { mochaCommand } from './tests/mocha-command.ts';
import { listTestFiles, setOfFile, slowMarker } from './tests/sets.ts';

const [base = 'HEAD'] = process.argv.slice(2);
const changed = listChangedFiles(base);
if (changed === undefined) {
  console.error(`${base} is not a commit of this clone; usage: npm run check [-- COMMIT]`);
  process.exit(2);
}
const code = changed.filter((path) => /\.[jt]sx?$/.test(path) && existsSync(path));
const tests = findUnitTests(changed, listTestFiles());
const quick = tests.filter((path) => {
  const set = setOfFile(path, readFileSync(path, 'utf8'));
  return set === 'fast' || set === 'docs' || (set === 'medium' && changed.includes(path));
});
const hasChangedSlowTests = (path: string): boolean =>
  changed.includes(path) && readFileSync(path, 'utf8').includes(slowMarker);
const slow = tests.filter((path) => !quick.includes(path) || hasChangedSlowTests(path));

const steps: (readonly [name: string, command: readonly string[]])[] = [['types', ['npm', 'run', '--silent', 'types']]];
// Without files, these tools would read the whole checkout.
if (quick.length > 0) steps.push([`${quick.length} test files`, mochaCommand('fast', quick)]);
if (code.length > 0) {
  steps.push(['format', ['npx', 'oxfmt', '--check', '--no-error-on-unmatched-pattern', ...code]]);
  steps.push(['lint', ['npx', 'oxlint', ...code]]);
}
console.log(`${changed.length} files have changed since ${base}`);
const results = await Promise.all(steps.map((step) => run(...step)));
if (slow.length > 0) console.log(`slow tests were not run: npx mocha ${slow.join(' ')}`);
process.exitCode = results.every(Boolean) ? 0 : 1;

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
