/**
 * `npm run all` runs the gates that each change must pass, and `npm run test:long` runs every test.
 * The last line is `N passed, N failed`, with `, N skipped` when something was skipped.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { availableParallelism, tmpdir } from 'node:os';
import { join } from 'node:path';
import { Command } from 'commander';
import { chooseGates, type Counts, type Stage } from './gates/gate.ts';
import { listInstalls } from './gates/installs.ts';
import { listCiStages, listLongStages } from './gates/list.ts';
import { Progress } from './gates/progress.ts';
import { hasNamespaces } from './gates/run-command.ts';
import { runGate } from './gates/run-gate.ts';
import { runStages } from './gates/schedule.ts';
import { describeTimes, type Span } from './gates/times.ts';
import { describeCheckout, findBaseOfChange, listChangedFiles } from './tests/changed-files.ts';

const command = new Command('npm run all --')
  .argument('[gates...]', 'only these gates, such as lint, servers or servers/java')
  .option('--long', 'every test, as npm run test:long')
  .option('--since <commit>', 'the tests with servers are those of what changed since this commit')
  .option('--part <K/N>', 'only the Kth of N parts, so that N machines can share the run', '1/1')
  .option('--resume', 'after the first stage, leave out the gates whose last run has passed')
  .option('--list', 'print the gates, and run nothing')
  .option('--installs', 'print the programs that the gates need, and run nothing')
  .parse();
const flags = command.opts<{
  long?: true;
  since?: string;
  part: string;
  resume?: true;
  list?: true;
  installs?: true;
}>();
const stages = chooseStages();
const names = stages.flatMap(({ gates }) => gates.map(({ name }) => name));
if (flags.installs) console.log(listInstalls(names).join('\n'));
else if (flags.list) console.log(names.join('\n'));
else await run();

function chooseStages(): Stage[] {
  const all = flags.long ? listLongStages() : listCiStages(findChanged());
  try {
    return chooseGates(all, { names: command.args, part: flags.part });
  } catch (error) {
    return command.error((error as Error).message, { exitCode: 2 });
  }
}

function findChanged(): string[] | undefined {
  const base = flags.since ?? findBaseOfChange();
  const changed = base === undefined ? undefined : listChangedFiles(base);
  const known = `${changed?.length} files have changed since ${base}`;
  console.error(`== ${changed === undefined ? 'the change is not known, so all tests with servers run' : known}`);
  return changed;
}

async function run(): Promise<void> {
  for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(1));
  const machine = { cores: availableParallelism(), hasNamespaces: hasNamespaces() };
  const folder = mkdtempSync(join(tmpdir(), 'scalebus-gates-'));
  const commit = describeCheckout();
  const progress = new Progress(`.gates/${flags.long ? 'long' : 'ci'}.jsonl`);
  const repeated = stages.filter(({ isPrecondition }) => isPrecondition === true || !flags.resume);
  progress.forget(repeated.flatMap(({ gates }) => gates.map(({ name }) => name)));
  const earlier = progress.read();
  console.log(`== ${commit} on Node.js ${process.versions.node}, ${machine.cores} cores`);

  const results: Counts[] = [];
  const failed: string[] = [];
  const spans: Span[] = [];
  await runStages(stages, machine, async (gate) => {
    const pass = earlier.get(gate.name);
    if (pass !== undefined) console.log(`== ${gate.name} has passed at ${pass.commit}`);
    const startSeconds = process.uptime();
    const counts = pass?.counts ?? (await runGate(gate, machine, folder));
    if (pass === undefined) spans.push({ gate: gate.name, startSeconds, endSeconds: process.uptime() });
    results.push(counts);
    if (counts.failed > 0) failed.push(gate.name);
    else if (pass === undefined && counts.passed > 0) progress.add({ gate: gate.name, commit, counts });
    return counts.failed === 0;
  });

  const sum = (kind: keyof Counts): number => results.reduce((total, counts) => total + counts[kind], 0);
  for (const line of describeTimes(stages, spans)) console.log(`== ${line}`);
  console.log(`== ${results.length} of ${names.length} gates took ${process.uptime().toFixed(0)} s`);
  if (failed.length === 0) rmSync(folder, { recursive: true });
  else console.log(`== FAILED: ${failed.join(', ')}. --resume leaves out the tests that have passed`);
  const skipped = sum('skipped') > 0 ? `, ${sum('skipped')} skipped` : '';
  // The exit also ends the gates that still run after a failure in the first stage.
  process.stdout.write(`${sum('passed')} passed, ${sum('failed')} failed${skipped}\n`, () =>
    process.exit(failed.length === 0 ? 0 : 1),
  );
}
