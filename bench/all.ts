/** `npm run bench -- all`: measures the suites one after the other, and writes the page after each. */
import { entries } from './contenders.ts';
import { goals } from './goals.ts';
import { type Line, type Outcome, readLines, wholeBench } from './harness/lines.ts';
import { nextPage, readPage, renewPage, replaceCases } from './harness/page.ts';
import { writeReport } from './harness/report.ts';
import { nextShare, roundsMin } from './harness/schedule.ts';
import { Sheet } from './harness/sheet.ts';
import { alignRows } from './harness/table.ts';
import { judge, verdictRows } from './harness/verdicts.ts';
import { type BenchOptions, isKept } from './options.ts';
import { chooseSuites, type Suite, suites } from './suites.ts';

/** Returns the exit code: 1 if scalebus failed in a suite. A missed goal is no failure. */
export async function runAll(options: BenchOptions): Promise<number> {
  const chosen = chooseSuites(options);
  const minutesOf = (suite: Suite): number => (options.short ? suite.shortMinutes : suite.minutes);
  let minutesLeft = chosen.reduce((sum, suite) => sum + minutesOf(suite), 0);
  const plan = chosen.map((suite) => `${suite.name} ${minutesOf(suite)}`).join(', ');
  console.error(`This takes about ${Math.ceil(minutesLeft)} minutes on two cores, at the default settings: ${plan}.`);
  const startedAt = performance.now();
  const measured: Line[] = [];
  let failed = 0;
  for (const suite of chosen) {
    const spent = (performance.now() - startedAt) / 1000;
    // With any budget, a contender that no goal names runs one round.
    const budgetSeconds = nextShare((options.budgetSeconds ?? Infinity) - spent, minutesOf(suite), minutesLeft);
    minutesLeft -= minutesOf(suite);
    const outcome = await measure(suite, { ...options, budgetSeconds });
    if (outcome.isFailed) failed += 1;
    measured.push(...outcome.lines);
    turnPage(suite.name, outcome, options);
    const took = ((performance.now() - startedAt) / 1000 - spent) / 60;
    console.error(`${suite.name} took ${took.toFixed(1)} minutes; about ${Math.round(minutesLeft)} are left.`);
  }
  const verdicts = goals
    .filter(({ bench }) => chosen.some(({ name }) => name === bench))
    .map((goal) => judge(goal, measured));
  if (!options.json && verdicts.length > 0) console.log(alignRows(verdictRows(verdicts)));
  return failed > 0 ? 1 : 0;
}

/** Rewrites the page with the runs in bench/results that are newer than it, and as complete. */
export function runReport(): number {
  const { lines, refused } = nextPage(readPage(), readLines());
  for (const run of refused) console.error(`not taken: ${run}`);
  if (lines.length === 0) console.error('nothing was measured yet: the page is left as it is');
  else for (const path of writeReport({ lines, benches: suites, entries })) console.log(path);
  return 0;
}

/** A suite that breaks does not end the others. */
async function measure(suite: Suite, options: BenchOptions): Promise<Outcome> {
  const sheet = new Sheet(suite.name);
  try {
    return await suite.measure(options);
  } catch (cause) {
    console.error(suite.name, cause);
    sheet.addAbsent('failed', wholeBench, 'scalebus', cause instanceof Error ? cause.message : String(cause));
    return { lines: sheet.lines, isBroken: true, isFailed: true };
  }
}

function turnPage(bench: string, { lines, isBroken }: Outcome, options: BenchOptions): void {
  if (!isKept(options)) return;
  const { ours, peers, nodes, only, rounds, short } = options;
  const page = readPage();
  // Any other run is checked case by case.
  const isComplete = ours && nodes === undefined && peers.includes('all') && rounds >= roundsMin;
  let next: readonly Line[];
  if (!isComplete) next = nextPage(page, lines).lines;
  else next = short || isBroken || only !== undefined ? replaceCases(page, lines) : renewPage(page, bench, lines);
  if (next.length > 0) writeReport({ lines: next, benches: suites, entries });
}
