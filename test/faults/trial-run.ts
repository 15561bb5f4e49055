import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { errorText } from '../../src/base/errors.ts';
import { pickRandom, type Random, SeededRandom } from '../../src/base/random.ts';
import type { NodeOptions } from '../../src/index.ts';
import { dataKey } from '../fixtures/data-key.ts';
import { compileProgram, createModuleFolder } from '../integration/built-package.ts';
import { edgeName } from './edge-workload.ts';
import { createMachines, type Machine } from './machines.ts';
import { NodeProcess } from './node-process.ts';
import type { Arrival } from './node-program.ts';
import { commandOf, type Trial } from './plan.ts';
import { Traffic } from './traffic.ts';
import { workloads } from './workloads.ts';

/** What one workload went through in a trial that has passed. */
export interface Measured {
  readonly trial: Trial;
  readonly workload: string;
  readonly confirmed: number;
  /** The longest time without a success on the healthy nodes; `undefined` if there were none. */
  readonly waitMs: number | undefined;
  /** The median write on the healthy nodes during the fault, as a multiple of that before. */
  readonly slowdown: number | undefined;
  /** From the end of the fault until it worked on all nodes. */
  readonly recoveryMs: number;
}

/** It only ends a trial that would hang. */
const patienceMs = 90_000;
const spareNames = ['n4', 'n5'];
const edgeKey = 'the secret key of the edge';
const shownCharactersMax = 400;
let compiled: Promise<string> | undefined;

/** Runs a trial on machines of its own. Rejects if a confirmed write is lost or a workload stays down, and then keeps the logs. */
export async function runTrial(trial: Trial): Promise<readonly Measured[]> {
  const members = Array.from({ length: trial.fault.hitsTwo ? 5 : 3 }, (_, index) => `n${index + 1}`);
  const hasEdge = trial.workloads.some((name) => workloads[name]?.writesAtEdge);
  const program = await (compiled ??= compileNodeProgram());
  const { machines, close } = await createMachines(
    [...members, ...(trial.fault.grows ? spareNames : []), ...(hasEdge ? [edgeName] : [])],
    trial.fault.disk ?? 'memory',
  );
  try {
    return await new TrialRun(trial, machines, program).run();
  } finally {
    await close();
  }
}

function compileNodeProgram(): Promise<string> {
  const folder = createModuleFolder();
  process.once('exit', () => rmSync(folder, { recursive: true }));
  return compileProgram('test/faults/node-program.ts', folder);
}

class TrialRun {
  readonly #trial: Trial;
  readonly #random: Random;
  readonly #folder = mkdtempSync(join(tmpdir(), 'scalebus-fault-logs-'));
  readonly #traffic: readonly Traffic[];
  readonly #nodes: readonly NodeProcess[];
  readonly #members: readonly NodeProcess[];
  readonly #spares: readonly NodeProcess[];
  readonly #edges: readonly NodeProcess[];
  /** What has happened so far. */
  readonly #story: string[] = [];
  #hit: readonly NodeProcess[] = [];
  #begunMs = 0;

  constructor(trial: Trial, machines: readonly Machine[], program: string) {
    this.#trial = trial;
    this.#random = new SeededRandom(trial.seed).fork(trial.name);
    this.#traffic = Object.entries(workloads).flatMap(([name, kind]) =>
      trial.workloads.includes(name) ? new Traffic(name, kind) : [],
    );
    const spares = machines.filter(({ name }) => trial.fault.grows && spareNames.includes(name));
    const members = machines.filter((machine) => machine.name !== edgeName && !spares.includes(machine));
    const names = members.map(({ name }) => name);
    const onArrival = ({ name, id }: Arrival): void =>
      this.#traffic.find((one) => one.name === name)?.history.arrive(id);
    this.#nodes = machines.map((machine) => {
      const order = { names, options: optionsOf(machine, members) };
      const logFile = join(this.#folder, `${machine.name}.log`);
      return new NodeProcess(machine, { program, order, onArrival, logFile, isSpare: spares.includes(machine) });
    });
    this.#members = this.#nodes.slice(0, members.length);
    this.#spares = this.#nodes.slice(members.length, members.length + spares.length);
    this.#edges = this.#nodes.slice(members.length + spares.length);
  }

  async run(): Promise<readonly Measured[]> {
    let measured: readonly Measured[];
    try {
      measured = await this.#play();
    } catch (error) {
      throw this.#explain(error);
    } finally {
      await Promise.all(this.#nodes.map((node) => node.end('SIGKILL')));
      await Promise.all(this.#traffic.map((one) => one.stop()));
    }
    rmSync(this.#folder, { recursive: true });
    return measured;
  }

  async #play(): Promise<readonly Measured[]> {
    this.#note('the nodes start');
    await Promise.all([...this.#members, ...this.#edges].map((node) => node.start()));
    await this.#allIsKept();
    this.#note('the writers start');
    for (const one of this.#traffic) {
      one.start(one.kind.writesAtEdge ? this.#edges : [...this.#members, ...this.#spares]);
    }
    await this.#allWork();
    const victim = pickRandom(this.#random, this.#members);
    await this.#trial.fault.strike({
      victim,
      others: this.#members.filter((node) => node !== victim),
      edges: this.#edges,
      spares: this.#spares,
      random: this.#random,
      last: () => pause(this.#drawLengthMs()),
      allWork: () => this.#allWork(),
      begin: (what, hit) => {
        this.#hit = hit;
        this.#begunMs = performance.now();
        this.#note(`the fault begins: ${[what, ...hit.map(({ machine }) => machine.name)].join(', ')}`);
      },
    });
    const healedMs = performance.now();
    this.#note('the fault is healed');
    await this.#allWork();
    await this.#stopWriters();
    await this.#allIsKept();
    return this.#traffic.map((one) => ({
      trial: this.#trial,
      workload: one.name,
      confirmed: one.history.confirmed,
      waitMs: one.findWaitMs(this.#begunMs, this.#hit),
      slowdown: one.findSlowdown(this.#begunMs, healedMs, this.#hit),
      recoveryMs: one.recoveryMs(healedMs),
    }));
  }

  /** Of 3 to 15 s, only some end before the others have removed the node. After 45 s, a node that is cut off has removed them too. */
  #drawLengthMs(): number {
    const { seconds, seed } = this.#trial;
    if (seconds !== undefined) return 1000 * seconds;
    return seed % 5 === 0 ? 45_000 : 3000 + this.#random.below(12_000);
  }

  async #allWork(): Promise<void> {
    for (const one of this.#traffic) one.mark();
    let slowest: readonly Traffic[] = [];
    await this.#untilRight(async () => {
      const stalled = this.#traffic.filter((one) => one.findStalls().length > 0);
      if (stalled.length > 0) slowest = stalled;
      return stalled.flatMap((one) => one.findStalls());
    });
    this.#note(`everything works, at last ${slowest.map(({ name }) => name).join(', ')}`);
  }

  async #stopWriters(): Promise<void> {
    const writing = new Set(this.#traffic);
    for (const one of this.#traffic) void one.stop().then(() => writing.delete(one));
    await this.#untilRight(async () => Array.from(writing, ({ name }) => `the last write of ${name} does not end`));
  }

  async #allIsKept(): Promise<void> {
    // Nobody writes now. A workload is read until it is right on all nodes at once.
    const open = new Set(this.#traffic);
    const check = async (one: Traffic): Promise<readonly string[]> => {
      const isStrict = one.kind.isStrict === true;
      const faults = (await Promise.all(this.#members.map((node) => one.check(node, isStrict)))).flat();
      if (faults.length === 0) open.delete(one);
      return faults;
    };
    await this.#untilRight(async () => (await Promise.all(Array.from(open, check))).flat());
  }

  /** Merges and consumers need time after a repair, so only what is still wrong at the end counts. */
  async #untilRight(look: () => Promise<readonly string[]>): Promise<void> {
    const endMs = performance.now() + patienceMs;
    for (;;) {
      const wrong = await look();
      const crashes = this.#nodes.flatMap(({ crash }) => crash ?? []);
      if (crashes.length > 0) throw new Error(crashes.join('\n'));
      if (wrong.length === 0) return;
      if (performance.now() > endMs) throw new Error(wrong.join('\n'));
      await pause(250);
    }
  }

  #note(text: string): void {
    this.#story.push(`${new Date().toISOString()} ${text}`);
    for (const node of this.#nodes) node.note(text);
  }

  #explain(error: unknown): Error {
    const faults = errorText(error).split('\n');
    const head = [`repeat it with: ${commandOf(this.#trial)}`, ...this.#story];
    writeFileSync(join(this.#folder, 'failure.txt'), [...head, ...faults, ''].join('\n'));
    for (const { name, journal } of this.#traffic) {
      writeFileSync(join(this.#folder, `${name}.jsonl`), `${journal.join('\n')}\n`);
    }
    const shown = faults.map((fault) => fault.slice(0, shownCharactersMax));
    return new Error(
      [...shown, ...head, `all faults, each write and the logs of the nodes are in ${this.#folder}`].join('\n'),
    );
  }
}

/** No option asks for safety: the data directories and the voters must be enough. */
function optionsOf({ name, host, data }: Machine, members: readonly Machine[]): NodeOptions {
  const addresses = members.map(({ address }) => address);
  const own = { name, host, data, key: 'the key of the cluster', dataKey };
  if (name === edgeName) return { ...own, label: name, seeds: [], edge: { hub: addresses, key: edgeKey } };
  return {
    ...own,
    seeds: addresses,
    registry: { voters: addresses },
    accounts: { [edgeName]: edgeKey },
    history: true,
  };
}
