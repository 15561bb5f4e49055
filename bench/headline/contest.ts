/** One headline case: its systems take turns, and their lines get the ratios within the rounds. */
import { errorText } from '../../src/base/errors.ts';
import { CpuMeter } from '../harness/cpu-meter.ts';
import { describeMachine, figureLine, keepLines, type Line, type Ratio, type Round } from '../harness/lines.ts';
import { readProcess } from '../harness/meter.ts';
import { Run } from '../harness/run.ts';
import { compareRounds, tidyNumber } from '../harness/stats.ts';
import { type Start, type Started, takeTurns, type TurnPlan } from '../harness/turns.ts';
import { type BenchOptions, isKept } from '../options.ts';

/** A system that runs. The processor time of its `pids` is divided by the `ops` of a turn. */
export interface Metered extends Started<Round & { readonly ops: number }> {
  readonly listPids: () => readonly number[];
}

/** A system in a case. */
export interface Entrant {
  readonly peer: string;
  readonly case: string;
  readonly server?: string;
  /** Why it cannot run here and how to get it, or empty. */
  findObstacle?(): string;
  start(defer: (end: () => unknown) => void): Promise<Metered>;
}

/** The compared figure of an entrant, by batch and round. It is empty for one that was not measured. */
export type ReadValues = (peer: string, caseName?: string) => readonly (readonly number[])[];

/** Systems that take turns with each other. Their lines belong to the section `bench` of the page. */
export interface Contest extends Pick<TurnPlan, 'roundsPerBatch' | 'hasRestarts'> {
  readonly bench: string;
  readonly subject: { readonly payload: string; readonly concurrency: number };
  readonly figure: Ratio['figure'];
  /** These are divided by each other system. */
  readonly ours: readonly string[];
  readonly turnSeconds: number;
  /** On a slow machine, no further batch begins that would end after this time. */
  readonly secondsMax?: number;
  /** `run.options.seconds` is the length of a turn. */
  listEntrants(run: Run): readonly Entrant[];
  addGoals?(run: Run, read: ReadValues): void;
}

const batchesMax = 5;
/** With fewer, the interval says nothing. */
const batchesMin = 3;

/** Measures, prints and keeps one contest. `--seconds` replaces the length of a turn, and `--rounds` the rounds of a batch. */
export async function runContest(contest: Contest, given: BenchOptions): Promise<{ run: Run; read: ReadValues }> {
  const { bench, figure, hasRestarts } = contest;
  const seconds = given.smoke ? given.seconds : (given.lengths.seconds ?? contest.turnSeconds);
  const roundsPerBatch = given.smoke ? 1 : (given.lengths.rounds ?? contest.roundsPerBatch);
  const starts = hasRestarts ? 'new processes for each batch' : 'the same processes for all batches';
  const machine = describeMachine(`turns of ${seconds} s in batches of ${roundsPerBatch} rounds, ${starts}`);
  const run = new Run(bench, { ...given, seconds }, 1, machine);
  const entrants = contest.listEntrants(run);
  const obstacles = new Map(entrants.map((entrant) => [entrant, findObstacle(contest, entrant)]));
  const present = entrants.filter((entrant) => obstacles.get(entrant) === '');
  const startMs = performance.now();
  const goesOn = (done: number): boolean => {
    run.say(`batch ${done} is done`);
    const expectedMs = ((performance.now() - startMs) * (done + 1)) / done;
    return done < batchesMin || expectedMs < (contest.secondsMax ?? Infinity) * 1000;
  };
  run.say(`starts ${[...new Set(present.map(({ peer }) => peer))].join(', ')}`);
  const { results, failures } = await takeTurns(
    new Map(present.map((entrant) => [toKey(entrant.peer, entrant.case), withCosts(entrant, figure)])),
    { batches: given.smoke ? 1 : batchesMax, roundsPerBatch, hasRestarts, goesOn },
  );
  const read: ReadValues = (peer, name = entrants[0]?.case ?? '') =>
    (results.get(toKey(peer, name)) ?? []).map((batch) =>
      batch.map((round) => (figure === 'ops/s' ? round.opsPerSec : round.figures?.[figure]) ?? NaN),
    );
  const lines = entrants.map((entrant): Line => {
    const { peer, case: name, server } = entrant;
    const about = { bench, case: name, peer };
    const [batches, failure] = [results.get(toKey(peer, name)), failures.get(toKey(peer, name))];
    if (failure !== undefined) return { kind: 'failed', ...about, why: failure, ...machine };
    if (batches === undefined) return { kind: 'skipped', ...about, why: obstacles.get(entrant) ?? '', ...machine };
    const ratios = contest.ours
      .filter((of) => !contest.ours.includes(peer) && read(of, name).length > 0)
      .map((of): Ratio => ({ of, figure, ...compareRounds(read(of, name), read(peer, name)) }));
    const limit = read('limit', name);
    const ofLimit = limit.length === 0 ? {} : { ratioToLimit: compareRounds(read(peer, name), limit).median };
    const subject = { ...about, ...contest.subject, ...(server === undefined ? {} : { server }) };
    return { ...figureLine(machine, subject, batches.flat()), ...ofLimit, ratios };
  });
  run.add(lines);
  if (isKept(given)) keepLines(bench, lines);
  contest.addGoals?.(run, read);
  run.finish();
  return { run, read };
}

function toKey(peer: string, caseName: string): string {
  return `${caseName}: ${peer}`;
}

function findObstacle({ figure }: Contest, entrant: Entrant): string {
  if (figure === 'CPU us' && process.platform !== 'linux') return 'its costs are read from /proc of Linux';
  try {
    return entrant.findObstacle?.() ?? '';
  } catch (cause) {
    return errorText(cause);
  }
}

/** A turn ends when its system is quiet again, so its late work counts for itself and does not slow down the next one. */
function withCosts(entrant: Entrant, figure: Contest['figure']): Start<Round> {
  return async (defer) => {
    const system = await entrant.start(defer);
    const meter = new CpuMeter(system.listPids);
    let restMs = 0;
    const settle = async (): Promise<number> => {
      const cpuUs = await meter.takeWhenQuietUs();
      restMs = performance.now();
      return cpuUs;
    };
    const takeTurn = async (): Promise<Round> => {
      const idle = { 'idle % of a core': tidyNumber(meter.takeUs() / 10 / (performance.now() - restMs)) };
      const { ops, ...round } = await system.takeTurn();
      const cpuUs = (await settle()) / ops;
      // A system that gives its own figure knows better what counts.
      if (figure === 'CPU us') return { ...round, figures: { [figure]: cpuUs, ...round.figures, ...idle } };
      const rssPeakMiB = Math.max(...system.listPids().map((pid) => readProcess(pid).rssPeakBytes)) / 2 ** 20;
      return { ...round, cpuUsPerOpBySide: { all: cpuUs }, rssPeakMiB, figures: { ...round.figures, ...idle } };
    };
    return { ...system, takeTurn, warmUp: () => Promise.resolve(system.warmUp?.()).then(settle) };
  };
}
