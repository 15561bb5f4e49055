import { ClusterError } from '../../../core/errors.js';
import { pickRandom } from '../../../core/random.js';
import type { NodeOptions } from '../../../node/options/node-options.js';
import type { EventStream, StreamEvent, StreamInfo } from '../api.js';
import { MemoryRegistry } from '../../registry/sim/memory-registry.js';
import type { SimOutcome, SimScenario } from '../../../testing/sim-scenario.js';
import { CopiesChecker } from './copies-checker.js';
import { ChaosRun } from '../../../testing/chaos-run.js';

/**
 * Three nodes and an edge write to a stream with copies, and faults come while records are on their way. Seeds take turns between three kinds of
 * runs. `single`: one node at a time is lost with its disk, and at last one holder has a wrong bit. `merging` and `strict`: faults overlap, partitions included.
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
  readonly #run: ChaosRun;
  readonly #registry: MemoryRegistry;
  readonly #checker = new CopiesChecker();
  readonly #consuming = new WeakSet<EventStream>();
  #appended = 0;

  constructor(seed: number) {
    this.#kind = kinds[seed % kinds.length] ?? 'single';
    this.#run = new ChaosRun(
      seed,
      [...names, 'edge'],
      ['refused', 'takeOvers', 'merges', 'takenBack', 'lostDisks', 'wrongBits'],
    );
    this.#registry = new MemoryRegistry(this.#run.cluster.network.machine('registry').clock);
  }

  async run(): Promise<SimOutcome> {
    try {
      await this.#begin();
      if (this.#kind === 'single') for (let step = 0; step < 3; step += 1) await this.#loseOne();
      else for (let step = 0; step < 6; step += 1) await this.#disturb();
      await this.#repair();
      await this.#until(() => this.#judge());
      if (this.#kind === 'single') await this.#flipBit();
      await this.#run.stopAll();
    } catch (error) {
      this.#run.faults.push(`${this.#kind}: ${String(error)}`);
    }
    return this.#run.outcome({ appended: this.#appended, confirmed: this.#checker.promised });
  }

  async #begin(): Promise<void> {
    const { cluster } = this.#run;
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
    const { cluster } = this.#run;
    cluster.network.faults.heal();
    for (const name of names) {
      this.#registry.reconnect(name);
      if (!cluster.running.includes(name)) await cluster.settle(cluster.start(name, this.#options()));
    }
  }

  #options(): NodeOptions {
    const count = (text: string): void => {
      if (text.startsWith('this node is the home')) this.#run.count('takeOvers');
      if (text.startsWith('a stream had two homes')) this.#run.count('merges');
      if (text.startsWith('records that never got')) this.#run.count('takenBack');
    };
    const logger = { error: count, warn: count, info: count, debug: () => undefined };
    const registry = this.#kind === 'strict' ? { registry: this.#registry } : undefined;
    return { data: 'data', accounts: { edge: key }, logger, ...registry };
  }

  async #loseOne(): Promise<void> {
    const { cluster, random } = this.#run;
    let nodes: readonly string[] = [];
    await this.#until(async () => {
      await (await cluster.node('a').streams.open('jobs')).append(this.#nextValue());
      const { home, copy } = await this.#info();
      nodes = [home, home, copy ?? home];
      return copy === undefined ? ['the copy is not complete'] : [];
    });
    await this.#load();
    const name = pickRandom(random, nodes);
    cluster.kill(name, random.below(3) === 0 ? 'silent' : 'reset');
    if (random.below(2) === 0) {
      this.#run.count('lostDisks');
      cluster.disk(name).erase();
    }
    await this.#load();
    await cluster.pass(random.below(3000));
    await this.#repair();
  }

  /** One holder has a wrong bit, and the other one is away until a third node has a copy. */
  async #flipBit(): Promise<void> {
    const { cluster, random } = this.#run;
    const { home, copy = home } = await cluster.settle(this.#info());
    const [damaged, intact] = random.below(2) === 0 ? [home, copy] : [copy, home];
    const disk = cluster.disk(damaged).names;
    const [path = ''] = disk.filePaths.filter((one) => /jobs.*\.segment$/.test(one)).toSorted();
    const file = disk.file(path);
    const [byte, at] = [new Uint8Array(1), random.below(file.size)];
    file.read(byte, at);
    file.write(
      byte.map((bits) => bits ^ 1),
      at,
    );
    file.makeSafe(file.takeDirty());
    this.#run.count('wrongBits');
    await cluster.settle(cluster.stop(intact));
    await cluster.pass(3000);
    await this.#repair();
    await this.#until(() => this.#judge());
  }

  async #disturb(): Promise<void> {
    const { cluster, random } = this.#run;
    await this.#load();
    const name = pickRandom(random, names);
    const fault = random.below(8);
    if (!cluster.running.includes(name)) await cluster.settle(cluster.start(name, this.#options()));
    else if (fault === 0) cluster.kill(name, random.below(2) === 0 ? 'reset' : 'silent');
    else if (fault === 1) cluster.failPower(...(random.below(3) === 0 ? names : [name]));
    else if (fault === 2) cluster.network.machine(name).loop.stall(random.below(12_000), 'timer');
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
    await cluster.pass(random.below(fault > 4 ? 25_000 : 4000));
  }

  /** Lets every node append, and returns while the last records are on their way. */
  async #load(): Promise<void> {
    for (let round = 0; round < 2; round += 1) {
      for (const name of this.#run.cluster.running) void this.#append(name);
      await this.#run.cluster.pass(this.#run.random.below(60) / 10);
    }
  }

  async #append(name: string): Promise<void> {
    try {
      const stream = await this.#open(name);
      const value = this.#nextValue();
      const { sequence } = await stream.append(value, value % 2 === 0 ? { id: `${value}` } : { key: `${value}` });
      this.#checker.acknowledge(value, name === 'edge' ? undefined : sequence);
    } catch (error) {
      if (error instanceof ClusterError) this.#run.count('refused');
      else this.#run.faults.push(String(error));
    }
  }

  #nextValue(): number {
    return (this.#appended += 1);
  }

  async #open(name: string): Promise<EventStream> {
    const stream = await this.#run.cluster.node(name).streams.open('jobs');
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
      this.#run.cluster.disk(name).names.filePaths.some((path) => path.includes('jobs')),
    );
    if (holders.length > 2) return ['a third node still has records'];
    const events: StreamEvent[] = [];
    for await (const event of (await this.#open('a')).read({ untilNow: true })) events.push(event);
    return this.#checker.judge(events, this.#kind !== 'merging');
  }

  /** Lets time pass until `look` finds no fault. Throws with the faults that stay. */
  async #until(look: () => Promise<readonly string[]>): Promise<void> {
    const settled = (): Promise<readonly string[]> =>
      this.#run.cluster.settle(look().catch((error: unknown) => [String(error)]));
    const faults = await this.#run.untilRight(1000, calmMaxMs, settled);
    if (faults.length > 0) throw new ClusterError('deadline-exceeded', faults.join('; '));
  }
}
