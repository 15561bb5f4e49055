/** `npm run bench`: chooses benches, runs them, and ends with 1 when one of ours or of the limit broke. */
import { resolve } from 'node:path';
import { runAll, runReport } from './all.ts';
import { benches } from './catalogue.ts';
import { entries } from './contenders.ts';
import { nodeFlagsVariable } from './harness/agents.ts';
import { compile } from './harness/compile.ts';
import { profileDirVariable } from './harness/profile.ts';
import { runBench } from './harness/run.ts';
import { alignRows } from './harness/table.ts';
import { type BenchOptions, headlineName, parseOptions } from './options.ts';
import { others } from './others.ts';
import { namesToText, splitTools } from './profiling-tools.ts';
import { suites } from './suites.ts';

// All processes of a bench are started with the program of this one, and the lines name its version.
const args = process.argv.slice(2);
/** `npm run bench -- all` runs the benches of the page, one after the other. */
const allName = 'all';
const reportName = 'report';
const names = [allName, reportName, ...[...benches, ...others].map(({ name }) => name)];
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
  if (options.list) {
    console.log(listText());
    return 0;
  }
  const refused = refusedChoice(options) ?? refusedSetting(options);
  if (refused !== undefined) {
    console.error(refused);
    return 1;
  }
  if (options.bench === reportName) return runReport();
  if (options.profileDir !== undefined) process.env[profileDirVariable] = resolve(options.profileDir);
  if (options.nodeFlags !== undefined) process.env[nodeFlagsVariable] = options.nodeFlags;
  await compile();
  return options.bench === allName ? runAll(options) : runChosen(options);
}

/** Runs the named bench, or all benches of a smoke run. */
async function runChosen(options: BenchOptions): Promise<number> {
  const wanted = (name: string, smoke: boolean): boolean =>
    options.bench === undefined ? smoke : options.bench === name;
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

/** Finds a wrong use of the options of `plant`, `history` and `all`. */
function refusedChoice(options: BenchOptions): string | undefined {
  const { bench: chosen, nodes, soak, short, smoke } = options;
  if ((nodes ?? soak) !== undefined && chosen !== 'plant') return '--nodes and --soak are settings of plant';
  if (options.devices !== undefined && chosen !== 'history') return '--devices is a setting of history';
  if (soak !== undefined && nodes === 1) return 'a soak has three nodes';
  if ((short || options.suites !== undefined) && chosen !== allName) return '--short and --suites are settings of all';
  if (short && smoke) return 'give --short or --smoke, not both';
  const unknown = options.suites?.find((name) => !suites.some((one) => one.name === name));
  if (unknown === undefined) return undefined;
  return `no suite is called ${unknown}; suites: ${namesToText(suites.map(({ name }) => name))}`;
}

/** Finds an option that the bench would ignore. */
function refusedSetting(options: BenchOptions): string | undefined {
  if (options.bench === headlineName && args.some((word) => /^--(?:peers|no-ours|budget-minutes)/.test(word))) {
    return 'the headline cases have fixed contenders and take no budget; name another bench, see --list';
  }
  const takes = benches.find(({ name }) => name === options.bench)?.takes ?? [];
  const refused = (['payload', 'concurrency'] as const).find(
    (one) => options[one] !== undefined && !takes.includes(one),
  );
  if (refused === undefined) return undefined;
  const those = benches.flatMap((bench) => (bench.takes?.includes(refused) === true ? [bench.name] : []));
  return `--${refused} is a setting of ${those.join(', ')}; ${options.bench ?? 'a run of all'} has none`;
}

function listText(): string {
  const total = (field: 'minutes' | 'shortMinutes'): number =>
    Math.ceil(suites.reduce((sum, one) => sum + one[field], 0));
  const page = [
    {
      name: allName,
      summary: `measures the page and writes it: about ${total('minutes')} minutes, ${total('shortMinutes')} with --short; see --suites`,
    },
    { name: reportName, summary: 'rewrites the page with the cases that bench/results has newer and as fully' },
  ];
  const rows = [...page, ...benches, ...others].map(({ name, summary }) => [name, summary]);
  const { benchmarks, tools } = splitTools(rows, ([name = '']) => name);
  const peers = entries.map(({ name, does, settings }) => [name, does.join(' '), settings]);
  return `benches\n${alignRows(benchmarks)}\n\nprofiling tools\n${alignRows(tools)}\n\ncontenders\n${alignRows(peers, 3)}`;
}
