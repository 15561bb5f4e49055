/** The processes of the contenders of the bench `mqtt`, and their turns. */
import { join } from 'node:path';
import { errorText } from '../../src/base/errors.ts';
import { buildRelease } from '../../test/compatibility/previous-release.ts';
import { type Agent, Crew } from '../harness/agents.ts';
import { rootDir } from '../harness/paths.ts';
import { freePort } from '../harness/ports.ts';
import type { BenchOptions } from '../options.ts';
import { released } from '../suite/released.ts';
import type { Traffic } from './clients.ts';

/** The processes of one contender. */
export interface Side {
  readonly brokers: readonly Pick<Agent, 'ask'>[];
  readonly clients: Pick<Agent, 'ask'>;
  stop(): Promise<void>;
}

/** With the processes whose time counts. */
type StartedSide = Side & { readonly pids: readonly number[] };

/** What became of the contenders in one measurement. Each is in one of the maps. */
export interface Turns {
  /** The microseconds of broker CPU for a delivery: a list for each traffic, with a value for each round. */
  readonly costs: ReadonlyMap<string, readonly (readonly number[])[]>;
  readonly failures: ReadonlyMap<string, string>;
}

/** The contenders that have several nodes, with their number. */
export const clusters: Readonly<Record<string, number>> = { '2 nodes': 2, '3 nodes': 3 };

/** Keeps the processes of each contender from case to case. After a failure, that contender gets new ones. */
export class Sides {
  readonly #start: (name: string) => Promise<Side>;
  readonly #running = new Map<string, Side>();

  constructor(start: (name: string) => Promise<Side> = startSide) {
    this.#start = start;
  }

  /** The contenders and the traffics take turns in each round, so a slow moment of the machine meets all of them. */
  async measure(
    names: readonly string[],
    traffics: readonly Traffic[],
    { rounds, seconds, warmSeconds }: Pick<BenchOptions, 'rounds' | 'seconds' | 'warmSeconds'>,
  ): Promise<Turns> {
    const costs = new Map(names.map((name) => [name, traffics.map((): number[] => [])]));
    const failures = new Map<string, string>();
    const attempt = async (name: string, work: (side: Side) => unknown): Promise<void> => {
      try {
        const side = this.#running.get(name) ?? (await this.#start(name));
        this.#running.set(name, side);
        await work(side);
      } catch (cause) {
        costs.delete(name);
        failures.set(name, errorText(cause));
        await this.#running.get(name)?.stop();
        this.#running.delete(name);
      }
    };
    await Promise.all(names.map((name) => attempt(name, () => undefined)));
    for (const name of costs.keys()) await attempt(name, (side) => warmUp(side, traffics, warmSeconds));
    for (let round = 0; round < rounds; round += 1) {
      for (const [name, lists] of costs) {
        await attempt(name, async (side) => {
          for (const [at, values] of lists.entries()) values.push(await measureTurn(side, at, seconds));
        });
      }
    }
    return { costs, failures };
  }

  async stop(): Promise<void> {
    await Promise.all([...this.#running.values()].map((side) => side.stop()));
  }
}

/** Starts the brokers of a contender, and its clients. The caller stops them. */
export async function startSide(name: string): Promise<StartedSide> {
  const crew = new Crew();
  try {
    return await addProcesses(crew, name);
  } catch (cause) {
    await crew.stop();
    throw cause;
  }
}

async function addProcesses(crew: Crew, name: string): Promise<StartedSide> {
  const pids: number[] = [];
  const [brokers, ports, seeds]: [Agent[], number[], string[]] = [[], [], []];
  for (let count = 0; count < (clusters[name] ?? 1); count += 1) {
    const port = await freePort();
    const args = ['-c', join(rootDir, 'bench/peers/mosquitto.conf'), '-p', String(port)];
    const entry = name === released ? join(buildRelease(), 'dist/index.js') : undefined;
    const role = name in clusters || name === released ? 'scalebus' : name;
    const spec =
      name === 'mosquitto'
        ? { module: 'bench/harness/broker.ts', role: 'program', options: { program: name, args, port } }
        : { module: 'bench/mqtt/brokers.ts', role, options: { port, seeds, entry } };
    const { agent, info } = await crew.add<string>({ name, nodeFlags: ['--expose-gc'], ...spec });
    brokers.push(agent);
    pids.push(name === 'mosquitto' ? Number(info) : agent.pid);
    ports.push(port);
    seeds.push(info);
  }
  const { agent } = await crew.add({
    name: `clients of ${name}`,
    module: 'bench/mqtt/clients.ts',
    role: 'clients',
    options: ports,
  });
  return { brokers, pids, clients: agent, stop: () => crew.stop() };
}

/** Connects the clients, and sends each traffic for a while. */
export async function warmUp({ clients, brokers }: Side, traffics: readonly Traffic[], seconds: number): Promise<void> {
  await clients.ask('prepare', traffics);
  for (const at of traffics.keys()) await clients.ask('send', { at, durationMs: seconds * 1000 * brokers.length });
}

async function measureTurn(side: Side, at: number, seconds: number): Promise<number> {
  await askBrokers(side, 'begin');
  const before = await readCpuUs(side);
  const deliveries = await side.clients.ask<number>('send', { at, durationMs: seconds * 1000 });
  const usedUs = (await readCpuUs(side)) - before;
  await askBrokers(side, 'end');
  return usedUs / deliveries;
}

function askBrokers<T>({ brokers }: Side, verb: string): Promise<T[]> {
  return Promise.all(brokers.map((broker) => broker.ask<T>(verb)));
}

async function readCpuUs(side: Side): Promise<number> {
  const costs = await askBrokers<{ cpuUs: number }>(side, 'cost');
  return costs.reduce((sum, { cpuUs }) => sum + cpuUs, 0);
}
