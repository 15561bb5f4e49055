/** Runs a bench: prepares the contenders, runs their rounds in turn, prints and stores the results. */
import { errorText } from '../../src/base/errors.ts';
import { chooseEntries, familyOf, isProgram, itself, joinersOf } from '../contenders.ts';
import type { Entry, Kind, Setup } from '../contender.ts';
import { listNeeded } from '../goals.ts';
import { type BenchOptions, describeMethod, isKept } from '../options.ts';
import { type Payload, payloadText } from '../payload.ts';
import type { Agent, Crew } from './agents.ts';
import type { BrokerCost } from './broker.ts';
import { headlinesOf } from './comparison.ts';
import {
  budgetSpent,
  describeMachine,
  figureLine,
  findRatio,
  keepLines,
  type AbsentLine,
  type FigureLine,
  type GoalLine,
  type Line,
  type Machine,
  type Outcome,
  type Round,
  wholeBench,
} from './lines.ts';
import type { Usage } from './meter.ts';
import { missing, serverOf } from './needs.ts';
import { freePort } from './ports.ts';
import { nextShare, turnsOf } from './schedule.ts';
import { amount, isOther, tableText } from './table.ts';

/** One case of a bench. */
export interface Case {
  /** Unique in the bench: `100 B x64`. */
  readonly name: string;
  readonly payload: Payload | undefined;
  readonly concurrency: number;
  /** Families that a goal of this case divides by: with a budget they keep all their rounds. */
  readonly rivals?: readonly string[];
  /** A further round needs no new processes, so every contender keeps all its rounds. */
  readonly hasCheapRounds?: boolean;
  /** The page shows no other system here. They are far behind, and a like case shows that already. */
  readonly hasNoPeersOnPage?: boolean;
}

/** A bench: what `npm run bench -- <name>` runs. */
export interface Bench {
  readonly name: string;
  readonly summary: string;
  /** The number of cases in a full run, used to divide the time budget. An estimate is enough. */
  readonly cases: number;
  /** Settings of the command line that choose among its cases; given to another bench they are refused. */
  readonly takes?: readonly ('payload' | 'concurrency')[];
  run(run: Run): Promise<void>;
}

/** Selects contenders for one measurement, in addition to the options. */
export interface MeasureOptions {
  /** Leaves contenders out that cannot do it. */
  readonly takesPart?: (entry: Entry) => boolean;
  /** Contenders that always take part. */
  readonly also?: readonly string[];
}

/** Which lines a ratio takes. */
export interface RatioOptions {
  /** Whose rate is divided. */
  readonly mine?: string;
  /** Members of the family that do not count. */
  readonly except?: readonly string[];
}

/** Where the processes of one measurement are started. */
export interface Place {
  readonly crew: Crew;
  readonly broker: RunningBroker;
}

/** A running broker as measurements see it. */
export interface RunningBroker {
  readonly address: string | undefined;
  readonly pids: readonly number[];
  cost(): Promise<BrokerCost>;
}

/** The run of one bench. */
export class Run {
  readonly bench: string;
  readonly options: BenchOptions;
  readonly #machine: Machine;
  readonly #lines: Line[] = [];
  readonly #absent = new Map<string, string>();
  readonly #startedAt = performance.now();
  readonly #headlines: readonly string[];
  #sharesLeft: number;
  #failedRuns = 0;

  constructor(bench: string, options: BenchOptions, cases = 1, machine = describeMachine(describeMethod(options))) {
    this.bench = bench;
    this.#headlines = headlinesOf(bench);
    this.#sharesLeft = cases + this.#headlines.length * (headlineShare - 1);
    this.options = options;
    this.#machine = machine;
  }

  /** True when ours or the limit failed: peers may fail without failing the bench. */
  get failed(): boolean {
    return this.#failedRuns > 0;
  }

  /** The lines so far. */
  get lines(): readonly Line[] {
    return this.#lines;
  }

  /** Says whether the options leave a case. */
  isChosen(name: string): boolean {
    const { only = '', short } = this.options;
    return name.includes(only) && (!short || listNeeded(this.bench, name).length > 0);
  }

  /** Measures the cases that the options leave, each in rounds: ours, limit, peers, and again. */
  async measure(
    kind: Kind,
    cases: readonly Case[],
    once: (entry: Entry, one: Case) => Promise<Round>,
    more: MeasureOptions = {},
  ): Promise<void> {
    const { ours, smoke } = this.options;
    const takesPart = more.takesPart ?? ((entry: Entry) => !isProgram(entry));
    for (const one of cases) {
      if (!this.isChosen(one.name)) continue;
      const joiners = smoke ? [] : joinersOf(this.bench, one.name);
      const peers = [...this.options.peers, ...(more.also ?? []), ...joiners];
      const isAmongOurs = this.options.bench === 'all' && one.hasNoPeersOnPage === true;
      const chosen = chooseEntries({ kind, ours, peers, payload: one.payload }).filter(
        (entry) => takesPart(entry) && (!isAmongOurs || isOurs(entry)),
      );
      await this.#measureCase(one, this.options.short ? this.#shorten(one, chosen) : chosen, once);
    }
  }

  /** Measures a case that has one contender, scalebus itself unless another is given. */
  async alone(one: Case, once: () => Promise<Round>, entry: Entry = itself): Promise<void> {
    if (!this.isChosen(one.name)) return;
    await this.#measureCase(one, [entry], once);
  }

  /** Adds lines that were measured in turns. */
  add(lines: readonly Line[]): void {
    this.#lines.push(...lines);
    this.#failedRuns += lines.filter((line) => line.kind === 'failed' && !isOther(line.peer)).length;
  }

  /** Adds a line with a goal of a case that was measured. */
  goal(
    name: string,
    metric: string,
    value: number,
    goal: { readonly atLeast: number } | { readonly atMost: number },
  ): void {
    // The page stores results by case, so every goal needs a case.
    const isMeasured = this.#lines.some((line) => line.kind === 'figure' && line.case === name);
    if (!isMeasured) throw new Error(`a goal of ${name}, which was not measured`);
    const atLeast = 'atLeast' in goal;
    const target = atLeast ? goal.atLeast : goal.atMost;
    const met = atLeast ? value >= target : value <= target;
    const line: GoalLine = {
      kind: 'goal',
      bench: this.bench,
      case: name,
      metric,
      value,
      target,
      met,
      ...this.#machine,
    };
    this.#lines.push(line);
  }

  /** The line of a contender in a case, if it was measured. */
  line(name: string, peer: string): FigureLine | undefined {
    return this.#lines
      .filter((line) => line.kind === 'figure')
      .find((line) => line.case === name && line.peer === peer);
  }

  /** The line with the best rate of a family in a case. */
  #findBest(name: string, family: string, except: readonly string[]): FigureLine | undefined {
    return this.#lines
      .filter((line) => line.kind === 'figure')
      .filter(({ case: one, peer }) => one === name && familyOf(peer) === family && !except.includes(peer))
      .toSorted((left, right) => (right.opsPerSec ?? 0) - (left.opsPerSec ?? 0))[0];
  }

  /** Adds the goal `ours / the best of the family >= target`, when both were measured. */
  ratioGoal(name: string, family: string, target: number, more: RatioOptions = {}): void {
    const { mine = 'scalebus', except = [] } = more;
    const [own, best] = [this.line(name, mine), this.#findBest(name, family, except)];
    const [ours, theirs] = [own?.opsPerSec, best?.opsPerSec];
    if (ours === undefined || theirs === undefined || theirs === 0) return;
    const metric = mine === 'scalebus' ? `rate / ${family}` : `rate of ${mine} / ${family}`;
    const ratio = findRatio(own, best, 'ops/s')?.median ?? ours / theirs;
    this.goal(name, metric, Number(ratio.toPrecision(3)), { atLeast: target });
  }

  /** Starts the broker that an entry needs. */
  async broker(crew: Crew, { broker, module, name }: Entry): Promise<RunningBroker> {
    if (broker === undefined) {
      return { address: undefined, pids: [], cost: () => Promise.resolve({ cpuUs: 0, rssPeakBytes: 0 }) };
    }
    const port = await freePort();
    const own = broker === 'own';
    const { agent, info } = await crew.add<number>({
      name: `${name} broker`,
      module: 'bench/harness/broker.ts',
      role: own ? 'own' : 'program',
      options: own ? { port, module } : { port, program: broker.program, args: broker.args(port) },
    });
    const cost = async (): Promise<BrokerCost> => agent.ask<BrokerCost>('cost');
    return { address: port.toString(), pids: [own ? agent.pid : info], cost };
  }

  /** The settings of one process of a measurement. */
  async setup(entry: Entry, more: Pick<Setup, 'payload' | 'broker'> & Partial<Setup>): Promise<Setup> {
    return { variant: entry.variant, port: await freePort(), peers: [], count: 2, index: 0, grouped: false, ...more };
  }

  /** Writes progress to stderr, with the time since the start, so that stdout is the result alone. */
  say(text: string): void {
    const seconds = Math.round(this.#elapsedSeconds());
    const clock = `${Math.floor(seconds / 60).toString()}:${(seconds % 60).toString().padStart(2, '0')}`;
    process.stderr.write(`${clock} ${this.bench} ${text}\n`);
  }

  /** Notes that the bench did not come to its end, so that the page says so. */
  break(cause: unknown): void {
    this.#absentLine({ kind: 'failed', case: wholeBench, peer: itself.name, why: errorText(cause) }, false);
  }

  /** Prints the lines, and keeps the goals; each case was kept when it was done. */
  finish(): void {
    if (this.options.json) for (const line of this.#lines) console.log(JSON.stringify(line));
    else console.log(`\n${this.bench}\n${tableText(this.#lines)}\n`);
    this.#keep(this.#lines.filter(({ kind }) => kind === 'goal'));
  }

  /** A short run has the contenders of the goals, and all other systems where the best one is named or they cost no time. */
  #shorten({ name, hasCheapRounds = false }: Case, chosen: readonly Entry[]): Entry[] {
    const needed = listNeeded(this.bench, name);
    const hasOthers = hasCheapRounds || this.#headlines.includes(name);
    return chosen.filter((entry) => needed.includes(entry.name) || (hasOthers && !isOurs(entry)));
  }

  #keep(lines: readonly Line[]): void {
    if (isKept(this.options)) keepLines(this.bench, lines);
  }

  #elapsedSeconds(): number {
    return (performance.now() - this.#startedAt) / 1000;
  }

  #caseBudget(share: number): number | undefined {
    const { budgetSeconds } = this.options;
    const left = Math.max(share, this.#sharesLeft);
    this.#sharesLeft = left - share;
    return budgetSeconds === undefined ? undefined : nextShare(budgetSeconds - this.#elapsedSeconds(), share, left);
  }

  async #measureCase(
    one: Case,
    wanted: readonly Entry[],
    once: (entry: Entry, one: Case) => Promise<Round>,
  ): Promise<void> {
    const from = this.#lines.length;
    const isWhole = this.#headlines.includes(one.name);
    const budgetSeconds = this.#caseBudget(isWhole ? headlineShare : 1);
    const chosen = wanted.filter((entry) => this.#isReady(entry, one));
    const results = new Map<string, Round[]>(chosen.map(({ name }) => [name, []]));
    const failures = new Map<string, string>();
    const startedAt = this.#elapsedSeconds();
    const turns = turnsOf(chosen, {
      rounds: this.options.rounds,
      isMain: (entry) =>
        listNeeded(this.bench, one.name).includes(entry.name) || isMain(entry, one, this.options.short),
      isWhole,
      budgetSeconds,
      elapsedSeconds: () => this.#elapsedSeconds() - startedAt,
    });
    for (const { entry, round } of turns) {
      if (failures.has(entry.name)) continue;
      try {
        const result = await once(entry, one);
        results.get(entry.name)?.push(result);
        this.say(`${one.name}, ${entry.name}, round ${round.toString()}: ${roundText(result)}`);
      } catch (cause) {
        failures.set(entry.name, cause instanceof Error ? cause.message : String(cause));
      }
    }
    for (const entry of chosen) this.#conclude(entry, one, results, failures.get(entry.name));
    this.#keep(this.#lines.slice(from));
  }

  #conclude(
    entry: Entry,
    one: Case,
    results: ReadonlyMap<string, readonly Round[]>,
    failure: string | undefined,
  ): void {
    if (failure !== undefined) {
      this.#absentLine({ kind: 'failed', case: one.name, peer: entry.name, why: failure });
      if (isOurs(entry)) this.#failedRuns += 1;
      return;
    }
    const { ofLimit = 'limit' } = entry;
    const limit = figureLine(this.#machine, subjectOf(this.bench, one, ofLimit), results.get(ofLimit) ?? []);
    const rounds = results.get(entry.name) ?? [];
    if (rounds.length === 0) {
      this.#absentLine({ kind: 'skipped', case: one.name, peer: entry.name, why: budgetSpent });
      return;
    }
    this.#lines.push(
      figureLine(
        this.#machine,
        { ...subjectOf(this.bench, one, entry.name), ...serverOf(entry) },
        rounds,
        limit.opsPerSec,
      ),
    );
  }

  #isReady(entry: Entry, one: Case): boolean {
    const known = this.#absent.get(entry.name);
    const why = known ?? missing(entry);
    this.#absent.set(entry.name, why);
    if (why === '') return true;
    // The message is printed once. The result lines have it for each case.
    this.#absentLine({ kind: 'skipped', case: one.name, peer: entry.name, why }, known === undefined);
    return false;
  }

  #absentLine(absent: Pick<AbsentLine, 'kind' | 'case' | 'peer' | 'why'>, isNew = true): void {
    const { kind, case: name, peer, why } = absent;
    if (isNew) this.say(`${name}, ${peer}: ${kind}: ${why.split('\n')[0] ?? ''}`);
    this.#lines.push({ ...absent, bench: this.bench, ...this.#machine });
  }
}

/** Runs a bench and prints its lines. */
export async function runBench(bench: Bench, options: BenchOptions): Promise<Outcome> {
  const run = new Run(bench.name, options, bench.cases);
  let isBroken = false;
  try {
    await bench.run(run);
  } catch (cause) {
    isBroken = true;
    run.break(cause);
    console.error(`${bench.name}: ${cause instanceof Error ? (cause.stack ?? '') : String(cause)}`);
  }
  run.finish();
  return { lines: run.lines, isBroken, isFailed: isBroken || run.failed };
}

/** The share of the budget for a case with all contenders. Other cases have a share of 1. */
const headlineShare = 4;

/** scalebus, the limit, and the contenders that a goal of the case names. */
function isMain(entry: Entry, { rivals = [], hasCheapRounds = false }: Case, isShort: boolean): boolean {
  return hasCheapRounds || isOurs(entry) || (!isShort && rivals.includes(entry.family));
}

/** scalebus or the bare sockets, in any form. */
function isOurs({ family }: Entry): boolean {
  return /^(?:scalebus|limit)/.test(family);
}

function roundText({ opsPerSec, p99us, figures }: Round): string {
  const parts = [
    ...(opsPerSec === undefined ? [] : [`${amount(opsPerSec)} ops/s`]),
    ...(p99us === undefined ? [] : [`p99 ${amount(p99us)} us`]),
    ...Object.entries(figures ?? {}).map(([name, value]) => `${name} ${amount(value)}`),
  ];
  return parts.join(', ');
}

/** Adds up what the processes of a measurement cost. `sides` names them, brokers last. */
export function costOf(
  ops: number,
  sides: readonly (readonly [string, Usage | BrokerCost])[],
): Pick<Round, 'cpuUsPerOpBySide' | 'rssPeakMiB' | 'wireBytesPerOp'> {
  const bySide: Record<string, number> = {};
  let rss = 0;
  let written = 0;
  let read = 0;
  for (const [side, usage] of sides) {
    if (usage.cpuUs > 0) bySide[side] = (bySide[side] ?? 0) + usage.cpuUs / ops;
    rss = Math.max(rss, usage.rssPeakBytes);
    written += 'writtenBytes' in usage ? usage.writtenBytes : 0;
    read += 'readBytes' in usage ? usage.readBytes : 0;
  }
  // The bytes of a broker are counted by its clients. Without a broker, both ends count the same bytes,
  // but a socket does not count what is written directly to its descriptor.
  const wire = sides.some(([side]) => side === 'broker') ? written + read : Math.max(written, read);
  return {
    cpuUsPerOpBySide: bySide,
    rssPeakMiB: rss / 2 ** 20,
    ...(wire === 0 ? {} : { wireBytesPerOp: wire / ops }),
  };
}

/** Removes the costs per operation, for a measurement with different kinds of operations. */
export function memoryAlone(sides: Parameters<typeof costOf>[1]): Parameters<typeof costOf>[1] {
  return sides.map(([side, { rssPeakBytes }]) => [side, { cpuUs: 0, rssPeakBytes }]);
}

/** Agents that a measurement watches, with the side that each counts for. */
export interface Watched {
  readonly side: string;
  readonly agent: Agent;
}

/** Runs `work`. Returns its result and the cost of each process during that time. */
export async function metered<T>(
  crew: Crew,
  watched: readonly Watched[],
  broker: RunningBroker,
  work: () => Promise<T>,
): Promise<{ readonly answer: T; readonly sides: readonly (readonly [string, Usage | BrokerCost])[] }> {
  const agents = watched.map(({ agent }) => agent);
  const before = await broker.cost();
  await crew.begin(agents);
  const answer = await work();
  const usages = await crew.end(agents);
  const after = await broker.cost();
  const sides: (readonly [string, Usage | BrokerCost])[] = [];
  for (const [index, usage] of usages.entries()) sides.push([watched[index]?.side ?? '', usage]);
  if (broker.address !== undefined) sides.push(['broker', { ...after, cpuUs: after.cpuUs - before.cpuUs }]);
  return { answer, sides };
}

function subjectOf(bench: string, one: Case, peer: string) {
  const payload = one.payload === undefined ? '' : payloadText(one.payload);
  return { bench, case: one.name, peer, payload, concurrency: one.concurrency };
}
