/**
 * Checks a change: types, format, lint, the structure of the source, and the fast tests of each folder that changed.
 * A file is changed if it differs from the main branch, or is not committed. `npm run all` runs the checks of CI.
 */
import { spawn } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { findAffected } from './tests/affected.js';
import { findBranchPoint, listChangedFiles } from './tests/changed-files.js';
import { moveToMainNode } from './tests/main-node.js';
import { mochaCommand } from './tests/mocha-command.js';
import { listTestFiles, setOfFile } from './tests/sets.js';

moveToMainNode();
const changed = listChangedFiles(findBranchPoint() ?? 'HEAD') ?? [];
const code = changed.filter((path) => /\.tsx?$/.test(path) && existsSync(path));
const tests = new Map(listTestFiles().map((path) => [path, readFileSync(path, 'utf8')]));
const affected = findAffected([...changed, 'test/tidy.test.ts', 'test/surface.test.ts'], tests);
const fast = affected.filter((path) => ['fast', 'medium', 'docs'].includes(setOfFile(path, tests.get(path) ?? '')));
const slow = affected.filter((path) => !fast.includes(path));

const steps: (readonly [name: string, command: readonly string[]])[] = [
  ['types', ['npm', 'run', '--silent', 'types']],
  ['types of the page', ['npm', 'run', '--silent', 'types:web']],
  [`${fast.length} test files`, mochaCommand('fast', fast)],
];
// Without files, these tools would read the whole checkout.
if (code.length > 0) {
  steps.push(['format', ['npx', 'oxfmt', '--check', '--no-error-on-unmatched-pattern', ...code]]);
  steps.push(['lint', ['npx', 'oxlint', ...code]]);
}
const results = await Promise.all(steps.map((step) => run(...step)));
if (slow.length > 0) console.log(`not run, because they are slow: npx mocha ${slow.join(' ')}`);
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
