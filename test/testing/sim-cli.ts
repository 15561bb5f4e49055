import { parseArgs } from 'node:util';
import { addCount, chooseSeeds, type SimOutcome, type SimScenario, trySeed } from './sim-scenario.ts';
import { simScenarios } from './sim-scenarios.ts';

/**
 * The command `npm run sim -- [scenario...] --from N --seeds N`, which searches for bugs by deterministic simulation. A
 * scenario runs a part of the product under random faults and checks its guarantees, and a seed is the number that
 * determines one such run. The command runs the seeds in sequence, and prints a command that reproduces each failure.
 * The exit code is 1 if a seed failed. Without a scenario, it runs all of them. `--twice` runs each seed twice and
 * compares the fingerprints, which are hashes over all events, to detect nondeterminism.
 */
const usage = `npm run sim -- [scenario...] [--from N] [--seeds N] [--seconds N] [--part K/N] [--twice] [--json]

${simScenarios.map(({ name, summary }) => `  ${name.padEnd(12)} ${summary}`).join('\n')}

  --from N    first sim seed (1)
  --seeds N   how many seeds (20); costly scenarios get fewer, unless you name them
  --seconds N instead of --seeds, try seeds of each scenario for this long
  --part K/N  only every Nth scenario, from the Kth on, so that N processes can share a search
  --twice     run each seed twice and compare
  --json      print JSON lines
`;
const argumentsConfig = {
  allowPositionals: true,
  options: {
    from: { type: 'string', default: '1' },
    seeds: { type: 'string', default: '20' },
    seconds: { type: 'string' },
    part: { type: 'string', default: '1/1' },
    twice: { type: 'boolean', default: false },
    json: { type: 'boolean', default: false },
    help: { type: 'boolean', default: false },
  },
} as const;
const { flags, names } = readArguments();
const requestedScenarios = names.length === 0 ? simScenarios : names.map(findScenario);
const scenariosOfThisPart = requestedScenarios.filter((_, index) => index % flags.parts === flags.part - 1);
let passed = 0;
let failed = 0;
for (const scenario of scenariosOfThisPart) await runScenario(scenario);
print(flags.json ? JSON.stringify({ passed, failed }) : `${passed} seeds passed, ${failed} seeds failed`);
process.exitCode = failed === 0 ? 0 : 1;

function readArguments(): { readonly flags: SimFlags; readonly names: readonly string[] } {
  const { values, positionals } = parseCommandLine();
  const [from, seeds] = [Number(values.from), Number(values.seeds)];
  const seconds = values.seconds === undefined ? undefined : Number(values.seconds);
  if (values.help) exitWith(0, usage);
  const isWrong = ![from, seeds, seconds ?? 0].every((value) => Number.isInteger(value));
  if (isWrong) exitWith(2, `--from, --seeds and --seconds take integers\n\n${usage}`);
  const [, part = 0, parts = 0] = /^(\d+)\/(\d+)$/.exec(values.part)?.map(Number) ?? [];
  if (part < 1 || part > parts) exitWith(2, `--part takes a share such as 1/2\n\n${usage}`);
  return { flags: { from, seeds, seconds, part, parts, twice: values.twice, json: values.json }, names: positionals };
}

function parseCommandLine(): ReturnType<typeof parseArgs<typeof argumentsConfig>> {
  try {
    return parseArgs(argumentsConfig);
  } catch (error) {
    return exitWith(2, `${error instanceof Error ? error.message : String(error)}\n\n${usage}`);
  }
}

function exitWith(code: number, message: string): never {
  (code === 0 ? process.stdout : process.stderr).write(message);
  process.exit(code);
}

interface SimFlags {
  readonly from: number;
  readonly seeds: number;
  readonly seconds: number | undefined;
  readonly part: number;
  readonly parts: number;
  readonly twice: boolean;
  readonly json: boolean;
}

function findScenario(name: string): SimScenario {
  const scenario = simScenarios.find((one) => one.name === name);
  if (scenario !== undefined) return scenario;
  const availableNames = simScenarios.map((one) => one.name);
  return exitWith(2, `There is no scenario ${name}; there are ${availableNames.join(', ')}\n`);
}

async function runScenario(scenario: SimScenario): Promise<void> {
  const totals: Record<string, number> = {};
  const startedMs = performance.now();
  const { from } = flags;
  let seeds = 0;
  for (const seed of listSeeds(scenario)) {
    seeds += 1;
    const outcome = await runSeed(scenario, seed);
    for (const [name, count] of Object.entries(outcome.counts)) addCount(totals, name, count);
    if (outcome.ok) passed += 1;
    else failed += 1;
    if (!outcome.ok) reportFailure(scenario, seed, outcome);
  }
  const seconds = (performance.now() - startedMs) / 1000;
  const countSummaries = Object.entries(totals).map(([name, count]) => `${name} ${count}`);
  if (flags.json) print(JSON.stringify({ scenario: scenario.name, from, seeds, seconds, counts: totals }));
  else print(`${scenario.name}: ${seeds} seeds from ${from} in ${seconds.toFixed(1)} s; ${countSummaries.join(', ')}`);
}

function* listSeeds({ weight = 1 }: SimScenario): Iterable<number> {
  const { from, seeds, seconds } = flags;
  // `weight` is the relative cost of a seed. Costly scenarios get fewer seeds, unless the user named them.
  if (seconds === undefined) {
    yield* chooseSeeds(from, seeds, names.length === 0 ? weight : 1);
    return;
  }
  const endMs = performance.now() + seconds * 1000;
  for (let seed = from; performance.now() < endMs; seed += 1) yield seed;
}

async function runSeed(scenario: SimScenario, seed: number): Promise<SimOutcome> {
  const outcome = await trySeed(scenario, seed);
  if (!flags.twice || !outcome.ok) return outcome;
  const again = await trySeed(scenario, seed);
  if (again.fingerprint === outcome.fingerprint) return outcome;
  return {
    ...outcome,
    ok: false,
    faults: [`two runs of one seed differ: ${outcome.fingerprint} and ${again.fingerprint}`],
  };
}

function reportFailure(scenario: SimScenario, seed: number, outcome: SimOutcome): void {
  const replay = `npm run sim -- ${scenario.name} --from ${seed} --seeds 1`;
  const faults = outcome.faults.slice(0, 10).join('\n  ');
  if (flags.json) print(JSON.stringify({ scenario: scenario.name, seed, faults: outcome.faults, replay }));
  else print(`${scenario.name} seed ${seed} FAILED\n  ${faults}\n  replay: ${replay}`);
}

function print(line: string): void {
  process.stdout.write(`${line}\n`);
}
