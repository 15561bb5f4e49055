import { existsSync, readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import type { Counts, Gate } from './gate.ts';
import { inNamespace, runCommand, sumTimes, withNiceness, withTimes } from './run-command.ts';
import type { Machine } from './schedule.ts';

const tailLines = 120;
const variables = {
  // The tests of the package then also install it from a git URL, which is too slow for every day.
  CI: 'true',
  // Node.js keeps compiled code for the next process.
  NODE_COMPILE_CACHE: resolve('node_modules/.cache/scalebus-compiled'),
};

/** Runs a gate and prints one line, with the end of its output if it failed. All its output is in a file of the folder. */
export async function runGate(gate: Gate, machine: Machine, folder: string): Promise<Counts> {
  const { name, limitSeconds } = gate;
  const before = performance.now();
  const path = join(folder, name.replaceAll('/', '-'));
  const [logPath, countsPath, timesPath] = [`${path}.log`, `${path}.json`, `${path}.times`];
  const options = { limitSeconds, logPath, variables: { ...variables, TEST_COUNTS: countsPath } };
  const code = await runCommand(withTimes(timesPath, lineOf(gate, machine)), options);
  // A command that was ended has written no times, and tests that did not finish have written no counts.
  const used = existsSync(timesPath) ? `, ${sumTimes(readFileSync(timesPath, 'utf8')).toFixed(0)} s of processor` : '';
  const took = `${((performance.now() - before) / 1000).toFixed(1)} s${used}`;
  const counts = existsSync(countsPath) ? (JSON.parse(readFileSync(countsPath, 'utf8')) as Counts) : undefined;
  const output = readFileSync(logPath, 'utf8').split('\n');
  if (code === 0 && (gate.counts !== true || (counts !== undefined && counts.passed + counts.skipped > 0))) {
    const result = counts?.passed === 0 ? 'SKIPPED' : `ok${counts === undefined ? '' : `, ${counts.passed} tests`}`;
    console.log(`== ${name} ${result}, ${took}`);
    for (const reason of new Set(output.flatMap((line) => /skipped: .*/.exec(line) ?? []))) console.log(`   ${reason}`);
    return counts ?? { passed: 1, failed: 0, skipped: 0 };
  }
  console.log([`== ${name}: ${gate.command}`, ...output.slice(-tailLines)].join('\n'));
  const why = code === 'limit' ? `its limit of ${limitSeconds} s` : `exit ${code}`;
  console.log(`== ${name} FAILED: ${why}, ${took}; all its output is in ${logPath}`);
  // A run that stopped short, or failed without a failed test, still is one failure.
  return { passed: 0, skipped: 0, ...counts, failed: Math.max(1, counts?.failed ?? 1) };
}

function lineOf({ command, needs }: Gate, { hasNamespaces }: Machine): string {
  if (needs === 'spare time') return withNiceness(19, command);
  const line = needs !== 'internet' && hasNamespaces ? inNamespace(command) : command;
  // This leaves it a quarter of a busy core, so that its tests end within their time limits.
  return needs === 'background' ? withNiceness(5, line) : line;
}
