/**
 * `npm run all -- [GATE...]` runs every gate that a change must pass, or the named ones: side by side, and within one budget.
 * Tests count themselves, and any other gate counts as one.
 * The last line is `N passed, N failed`, with `, N skipped` when something was skipped.
 */
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { availableParallelism, tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { type Gate, gates } from './gates/list.js';
import { hasNamespaces, inNamespace, runCommand, sumTimes, withNiceness, withTimes } from './gates/run-command.js';
import { runSideBySide } from './gates/schedule.js';

interface Counts {
  readonly passed: number;
  readonly failed: number;
  readonly skipped: number;
}

/** All gates together, the install before them included. */
const budgetSeconds = 50 * 60;
const tailLines = 120;

const { values, positionals: names } = parseArgs({
  allowPositionals: true,
  options: { counted: { type: 'string', default: '0' }, spent: { type: 'string', default: '0' } },
});
const known = new Set(gates.map(({ name }) => name));
if (!names.every((name) => known.has(name))) {
  console.error(`give the names of gates: ${[...known].join(' ')}`);
  process.exit(2);
}
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(1));

const machine = { cores: availableParallelism(), hasNamespaces: hasNamespaces() };
const folder = mkdtempSync(join(tmpdir(), 'scalebus-gates-'));
const started = performance.now() - Number(values.spent) * 1000;
const total = { passed: Number(values.counted), failed: 0, skipped: 0 };
const chosen = gates.filter(({ name }) => names.length === 0 || names.includes(name));
await runSideBySide(chosen, machine, async (gate) => {
  const counts = await runGate(gate);
  total.passed += counts.passed;
  total.failed += counts.failed;
  total.skipped += counts.skipped;
});
if (total.failed === 0) rmSync(folder, { recursive: true });
console.log(`== all gates took ${secondsSince(started).toFixed(0)} s`);
console.log(`${total.passed} passed, ${total.failed} failed${total.skipped > 0 ? `, ${total.skipped} skipped` : ''}`);
process.exitCode = total.failed > 0 ? 1 : 0;

async function runGate(gate: Gate): Promise<Counts> {
  const limitSeconds = Math.max(1, Math.min(gate.limitSeconds ?? budgetSeconds, budgetSeconds - secondsSince(started)));
  console.log(`== ${gate.name}: ${gate.command}`);
  const before = performance.now();
  const path = join(folder, `${gates.indexOf(gate)}-${gate.name}`);
  const [logPath, countsPath, timesPath] = [`${path}.log`, `${path}.json`, `${path}.times`];
  const code = await runCommand(withTimes(timesPath, lineOf(gate)), { limitSeconds, logPath, countsPath });
  // The sum of processor time decides whether all gates fit into their budget. A command that was ended has written none.
  const used = existsSync(timesPath) ? `, ${sumTimes(readFileSync(timesPath, 'utf8')).toFixed(0)} s of processor` : '';
  const took = `${secondsSince(before).toFixed(1)} s${used}`;
  // A run of tests that did not finish has written no counts.
  const counts = existsSync(countsPath) ? (JSON.parse(readFileSync(countsPath, 'utf8')) as Counts) : undefined;
  if (code === 0 && (gate.counts !== true || (counts !== undefined && counts.passed + counts.skipped > 0))) {
    const detail = counts === undefined ? '' : `, ${counts.passed} tests`;
    console.log(`== ${gate.name} ok${detail}, ${took}`);
    return counts ?? { passed: 1, failed: 0, skipped: 0 };
  }
  console.log(readFileSync(logPath, 'utf8').split('\n').slice(-tailLines).join('\n'));
  const why = code === 'limit' ? `its limit of ${limitSeconds.toFixed(0)} s` : `exit ${code}`;
  console.log(`== ${gate.name} FAILED: ${why}, ${took}; all its output is in ${logPath}`);
  // A run that stopped short, or failed without a failed test, still is one failure.
  return counts === undefined
    ? { passed: 0, failed: 1, skipped: 0 }
    : { ...counts, failed: Math.max(1, counts.failed) };
}

function lineOf({ command, needs }: Gate): string {
  if (needs === 'spare time') return withNiceness(19, command);
  const line = needs !== 'internet' && machine.hasNamespaces ? inNamespace(command) : command;
  // This leaves it a quarter of a busy core, so that its tests end within their time limits.
  return needs === 'background' ? withNiceness(5, line) : line;
}

function secondsSince(atMs: number): number {
  return (performance.now() - atMs) / 1000;
}
