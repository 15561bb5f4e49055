/** `npm run bench`: chooses benches, runs them, and ends with 1 when one of ours or of the limit broke. */
import { resolve } from 'node:path';
import { benches, pageBenches } from './catalogue.js';
import { entries } from './contenders.js';
import { nodeFlagsVariable } from './harness/agents.js';
import { compile } from './harness/compile.js';
import { type Line, readLines } from './harness/lines.js';
import { nextPage, readPage, renewPage } from './harness/page.js';
import { writeReport } from './harness/report.js';
import { profileDirVariable } from './harness/profile.js';
import { type Bench, Run } from './harness/run.js';
import { nextShare, roundsMin } from './harness/schedule.js';
import { alignRows } from './harness/table.js';
import { type BenchOptions, isKept, parseOptions } from './options.js';
import { others } from './others.js';

const args = process.argv.slice(2);
/** `npm run bench -- all` runs the benches of the page, one after the other. */
const allName = 'all';
const names = [allName, ...[...benches, ...others].map(({ name }) => name)];
const own = others.find(({ name, ownArguments }) => ownArguments && name === args[0]);
const parsed = parseOptions(own === undefined ? args : [own.name], names);
if (own !== undefined && parsed.kind === 'run') {
  await compile();
  process.exitCode = await own.run(parsed.options, args.slice(1));
} else if (parsed.kind === 'text') {
  (parsed.exitCode === 0 ? process.stdout : process.stderr).write(parsed.text);
  process.exitCode = parsed.exitCode;
} else {
  process.exitCode = await main(parsed.options);
}

async function main(options: BenchOptions): Promise<number> {
  if (options.list || (options.bench === undefined && !options.smoke)) {
    console.log(listText());
    return 0;
  }
  const refused = refusedSetting(options);
  if (refused !== undefined) {
    console.error(refused);
    return 1;
  }
  if (options.profileDir !== undefined) process.env[profileDirVariable] = resolve(options.profileDir);
  if (options.nodeFlags !== undefined) process.env[nodeFlagsVariable] = options.nodeFlags;
  await compile();
  const wanted = (name: string, smoke: boolean): boolean =>
    options.bench === undefined ? smoke : options.bench === name;
  if (options.bench === allName) return runAll(options);
  let failed = 0;
  for (const bench of benches) {
    if (wanted(bench.name, true) && (await runBench(bench, options)).isFailed) failed += 1;
  }
  const rest = args.filter((word) => word !== options.bench);
  for (const other of others) {
    if (wanted(other.name, other.smoke) && (await other.run(options, rest)) !== 0) failed += 1;
  }
  return failed > 0 ? 1 : 0;
}

/** Finds an option that the bench would ignore. */
function refusedSetting(options: BenchOptions): string | undefined {
  if (options.nodes !== undefined && options.bench !== 'plant') return '--nodes is a setting of plant';
  const takes = benches.find(({ name }) => name === options.bench)?.takes ?? [];
  const refused = (['payload', 'concurrency'] as const).find(
    (one) => options[one] !== undefined && !takes.includes(one),
  );
  if (refused === undefined) return undefined;
  const those = benches.flatMap((bench) => (bench.takes?.includes(refused) === true ? [bench.name] : []));
  return `--${refused} is a setting of ${those.join(', ')}; ${options.bench ?? 'a run of all'} has none`;
}

/** Every bench of the page in order of importance, within a budget if there is one, and the page after each. */
async function runAll(options: BenchOptions): Promise<number> {
  const startedAt = performance.now();
  let weightsLeft = pageBenches.reduce((sum, { weight }) => sum + weight, 0);
  let failed = 0;
  for (const bench of pageBenches) {
    const { budgetSeconds } = options;
    const spent = (performance.now() - startedAt) / 1000;
    const share = budgetSeconds === undefined ? undefined : nextShare(budgetSeconds - spent, bench.weight, weightsLeft);
    weightsLeft -= bench.weight;
    const outcome = await runBench(bench, { ...options, budgetSeconds: share });
    if (outcome.isFailed) failed += 1;
    turnPage(bench.name, outcome, options);
  }
  return failed > 0 ? 1 : 0;
}

/** What became of a bench. */
interface Outcome {
  readonly lines: readonly Line[];
  /** It did not come to its end. */
  readonly isBroken: boolean;
  readonly isFailed: boolean;
}

async function runBench(bench: Bench, options: BenchOptions): Promise<Outcome> {
  const run = new Run(bench.name, options, bench.cases);
  let isBroken = false;
  try {
    await bench.run(run);
  } catch (cause) {
    isBroken = true;
    console.error(`${bench.name}: ${cause instanceof Error ? (cause.stack ?? '') : String(cause)}`);
  }
  run.finish();
  return { lines: run.lines, isBroken, isFailed: isBroken || run.failed };
}

/** Writes the page after a bench of `all`. */
function turnPage(bench: string, { lines, isBroken }: Outcome, options: BenchOptions): void {
  const { ours, peers, only, rounds } = options;
  if (!isKept(options)) return;
  // A run with all contenders and cases replaces the bench on the page. Other runs are checked case by case.
  const isAnew = ours && peers.includes('all') && only === undefined && rounds >= roundsMin && !isBroken;
  const page = isAnew ? renewPage(readPage(), bench, lines) : nextPage(readPage(), readLines()).lines;
  if (page.length > 0) writeReport({ lines: page, benches: pageBenches, entries });
}

function listText(): string {
  const page = {
    name: allName,
    summary: 'every bench of the page one after the other, and the report; see --budget-minutes',
  };
  const rows = [page, ...benches, ...others].map(({ name, summary }) => [name, summary]);
  const peers = entries.map(({ name, does, settings }) => [name, does.join(' '), settings]);
  return `benches\n${alignRows(rows)}\n\ncontenders\n${alignRows(peers, 3)}`;
}
