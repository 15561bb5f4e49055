import { ClusterError } from '../../../core/errors.js';
import { findRandom, type Random } from '../../../core/random.js';
import type { NodeOptions } from '../../../node/options/node-options.js';
import type { EventStream, StreamEvent, StreamInfo } from '../api.js';
import { MemoryRegistry } from '../../registry/sim/memory-registry.js';
import { SimCluster } from '../../../testing/sim-cluster.js';
import type { SimOutcome, SimScenario } from '../../../testing/sim-scenario.js';
import { CopiesChecker } from './copies-checker.js';

/**
 * Three nodes and an edge write to a stream with copies, and faults come while records are on their way. Seeds take turns between three kinds of
 * runs. `single`: one node at a time is lost with its disk. `merging` and `strict`: faults overlap, partitions included.
 */
export const copiesScenario: SimScenario = {
  name: 'copies',
  summary: 'a stream with copies, also strict: lost disks, kills, pauses, partitions; then every confirmed record once',
  run: (seed) => new CopiesRun(seed).run(),
};

const kinds = ['single', 'merging', 'strict'] as const;
const names = ['a', 'b', 'c'] as const;
const key = 'the secret key of the edge';
const calmMaxMs = 180_000;
const consumerOptions = { ackWaitMs: 3000, retryMs: 100, retryMaxMs: 1000, attemptsMax: 1000 } as const;

class CopiesRun {
  readonly #kind: (typeof kinds)[number];
  readonly #cluster: SimCluster;
  readonly #random: Random;
  readonly #registry: MemoryRegistry;
  readonly #checker = new CopiesChecker();
  readonly #consuming = new WeakSet<EventStream>();
  readonly #faults: string[] = [];
  readonly #counts = { appended: 0, refused: 0, takeOvers: 0, merges: 0, takenBack: 0, lostDisks: 0 };

  constructor(seed: number) {
    this.#kind = kinds[seed % kinds.length] ?? 'single';
    this.#cluster = new SimCluster(seed, [...names, 'edge']);
    this.#random = this.#cluster.simulator.random.fork('scenario');
    this.#registry = new MemoryRegistry(this.#cluster.network.machine('registry').clock);
  }

  async run(): Promise<SimOutcome> {
    const cluster = this.#cluster;
    try {
      await this.#begin();
      if (this.#kind === 'single') for (let step = 0; step < 3; step += 1) await this.#loseOne();
      else for (let step = 0; step < 6; step += 1) await this.#disturb();
      await this.#repair();
      await this.#until(() => this.#judge());
      for (const name of cluster.running) await cluster.settle(cluster.stop(name));
    } catch (error) {
      this.#faults.push(`${this.#kind}: ${String(error)}`);
    }
    const counts = { ...this.#counts, confirmed: this.#checker.promised };
    return { ok: this.#faults.length === 0, faults: this.#faults, fingerprint: cluster.simulator.fingerprint, counts };
  }

  async #begin(): Promise<void> {
    const cluster = this.#cluster;
    await this.#repair();
    const sources = [{ edge: '*', stream: 'jobs' }];
    await cluster.settle(
      cluster.node('a').streams.define('jobs', { copies: 2, strict: this.#kind === 'strict', sources }),
    );
    const edge = { hub: names.map((name) => `${name}:7700`), key };
    await cluster.settle(cluster.start('edge', { data: 'data', label: 'edge', seeds: [], edge }));
    await cluster.settle(cluster.node('edge').streams.define('jobs', { retention: { untilAcknowledged: true } }));
    await cluster.pass(1000);
  }

  async #repair(): Promise<void> {
    const cluster = this.#cluster;
    cluster.network.faults.heal();
    for (const name of names) {
      this.#registry.reconnect(name);
      if (!cluster.running.includes(name)) await cluster.settle(cluster.start(name, this.#options()));
    }
  }

  #options(): NodeOptions {
    const count = (text: string): void => {
      if (text.startsWith('this node is the home')) this.#counts.takeOvers += 1;
      if (text.startsWith('a stream had two homes')) this.#counts.merges += 1;
      if (text.startsWith('records that never got')) this.#counts.takenBack += 1;
    };
    const logger = { error: count, warn: count, info: count, debug: () => undefined };
    const registry = this.#kind === 'strict' ? { registry: this.#registry } : undefined;
    return { data: 'data', accounts: { edge: key }, logger, ...registry };
  }

  async #loseOne(): Promise<void> {
    const cluster = this.#cluster;
    let nodes: readonly string[] = [];
    await this.#until(async () => {
      await (await cluster.node('a').streams.open('jobs')).append(this.#nextValue());
      const { home, copy } = await this.#info();
      nodes = [home, home, copy ?? home];
      return copy === undefined ? ['the copy is not complete'] : [];
    });
    await this.#load();
    const name = findRandom(this.#random, nodes) ?? 'a';
    cluster.kill(name, this.#random.below(3) === 0 ? 'silent' : 'reset');
    if (this.#random.below(2) === 0) {
      this.#counts.lostDisks += 1;
      cluster.disk(name).erase();
    }
    await this.#load();
    await cluster.pass(this.#random.below(3000));
    await this.#repair();
  }

  async #disturb(): Promise<void> {
    const cluster = this.#cluster;
    await this.#load();
    const name = findRandom(this.#random, names) ?? 'a';
    const fault = this.#random.below(8);
    if (!cluster.running.includes(name)) await cluster.settle(cluster.start(name, this.#options()));
    else if (fault === 0) cluster.kill(name, this.#random.below(2) === 0 ? 'reset' : 'silent');
    else if (fault === 1) cluster.failPower(...(this.#random.below(3) === 0 ? names : [name]));
    else if (fault === 2) cluster.network.machine(name).loop.stall(this.#random.below(12_000), 'timer');
    else if (fault === 3) await cluster.settle(cluster.stop(name));
    else if (fault === 4) await this.#repair();
    else {
      // The edge reaches both halves.
      cluster.network.faults.partition(
        [name],
        names.filter((other) => other !== name),
      );
      if (fault === 5) this.#registry.cutOff(name);
    }
    await cluster.pass(this.#random.below(fault > 4 ? 25_000 : 4000));
  }

  /** Lets every node append, and returns while the last records are on their way. */
  async #load(): Promise<void> {
    for (let round = 0; round < 2; round += 1) {
      for (const name of this.#cluster.running) void this.#append(name);
      await this.#cluster.pass(this.#random.below(60) / 10);
    }
  }

  async #append(name: string): Promise<void> {
    try {
      const stream = await this.#open(name);
      const value = this.#nextValue();
      const { sequence } = await stream.append(value, value % 2 === 0 ? { id: `${value}` } : { key: `${value}` });
      this.#checker.acknowledge(value, name === 'edge' ? undefined : sequence);
    } catch (error) {
      if (error instanceof ClusterError) this.#counts.refused += 1;
      else this.#faults.push(String(error));
    }
  }

  #nextValue(): number {
    return (this.#counts.appended += 1);
  }

  async #open(name: string): Promise<EventStream> {
    const stream = await this.#cluster.node(name).streams.open('jobs');
    if (name === 'edge' || this.#consuming.has(stream)) return stream;
    this.#consuming.add(stream);
    stream.consumer('worker', consumerOptions).handle((event) => this.#checker.handle(event));
    return stream;
  }

  async #info(): Promise<StreamInfo> {
    return (await this.#open('a')).info();
  }

  async #judge(): Promise<readonly string[]> {
    const infos = await Promise.all(names.map(async (name) => (await this.#open(name)).info()));
    const { home, copy } = await this.#info();
    if (copy === undefined || infos.some((info) => info.home !== home)) return ['there is not one home with one copy'];
    const holders = names.filter((name) =>
      this.#cluster.disk(name).names.filePaths.some((path) => path.includes('jobs')),
    );
    if (holders.length > 2) return ['a third node still has records'];
    const events: StreamEvent[] = [];
    for await (const event of (await this.#open('a')).read({ untilNow: true })) events.push(event);
    return this.#checker.judge(events, this.#kind !== 'merging');
  }

  /** Lets time pass until `look` finds no fault. Throws with the faults that stay. */
  async #until(look: () => Promise<readonly string[]>): Promise<void> {
    const cluster = this.#cluster;
    const untilMs = cluster.simulator.now() + calmMaxMs;
    for (;;) {
      await cluster.pass(1000);
      const faults = await cluster.settle(look().catch((error: unknown) => [String(error)]));
      if (faults.length === 0) return;
      if (cluster.simulator.now() > untilMs) throw new ClusterError('deadline-exceeded', faults.join('; '));
    }
  }
}
