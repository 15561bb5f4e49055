import { findRandom, type Random } from '../../../core/random.js';
import type { NodeOptions } from '../../../node/options/node-options.js';
import type { EventStream, StreamEvent, StreamRetention } from '../../../state/streams/api.js';
import { SimCluster } from '../../../testing/sim-cluster.js';
import type { SimOutcome, SimScenario } from '../../../testing/sim-scenario.js';
import { EdgeChecker } from './edge-checker.js';

/** Edges that record while hub, edges and network fail. In the end the hub must have every acknowledged record once, in order. */
export const edgeScenario: SimScenario = {
  name: 'edge',
  summary:
    'edges and their hub: kills, power failures, partitions, losses, clock jumps; then every acknowledged record once, in order',
  run: (seed) => new EdgeRun(seed).run(),
};

const edges = ['e1', 'e2'] as const;
const hubs = ['h1', 'h2'] as const;
const retentions: readonly StreamRetention[] = [{}, { untilAcknowledged: true }, { events: 5 }, { ageMs: 1000 }];
const chaosSteps = 8;
/** Longest time after the faults until the hub has everything. */
const calmMaxMs = 180_000;

class EdgeRun {
  readonly #cluster: SimCluster;
  readonly #random: Random;
  readonly #checkers = new Map<string, EdgeChecker>(edges.map((name) => [name, new EdgeChecker(name)]));
  readonly #retention: StreamRetention;
  readonly #faults: string[] = [];
  readonly #counts = {
    appended: 0,
    acknowledged: 0,
    kills: 0,
    powerFailures: 0,
    partitions: 0,
    losses: 0,
    stalls: 0,
    clockJumps: 0,
  };

  constructor(seed: number) {
    this.#retention = retentions[seed % retentions.length] ?? {};
    this.#cluster = new SimCluster(seed, [...hubs, ...edges]);
    this.#random = this.#cluster.simulator.random.fork('scenario');
  }

  async run(): Promise<SimOutcome> {
    for (const name of [...hubs, ...edges]) await this.#start(name);
    for (let step = 0; step < chaosSteps; step += 1) await this.#disturb();
    const { faults } = this.#cluster.network;
    faults.heal();
    faults.setEverywhere({ lossPercent: 0 });
    for (const name of [...hubs, ...edges]) if (!this.#cluster.running.includes(name)) await this.#start(name);
    await this.#check();
    for (const name of this.#cluster.running) await this.#settle(`stop of ${name}`, this.#cluster.stop(name), 60_000);
    for (const { acknowledged } of this.#checkers.values()) this.#counts.acknowledged += acknowledged;
    return {
      ok: this.#faults.length === 0,
      faults: this.#faults,
      fingerprint: this.#cluster.simulator.fingerprint,
      counts: this.#counts,
    };
  }

  async #start(name: string): Promise<void> {
    const isHub = name.startsWith('h');
    await this.#settle(`start of ${name}`, this.#cluster.start(name, isHub ? hubOptions : edgeOptions(name)), 60_000);
    if (name === 'h1') await this.#settle('the stream of the hub', this.#defineAll(), 60_000);
  }

  async #defineAll(): Promise<void> {
    await this.#cluster.node('h1').streams.define('all', { sources: [{ edge: '*', stream: 'readings' }] });
  }

  async #disturb(): Promise<void> {
    for (const edge of edges) this.#append(edge, this.#random.below(12));
    // The fault comes while records are on their way.
    await this.#cluster.pass(this.#random.below(80) / 10);
    const name = findRandom(this.#random, [...hubs, ...edges]) ?? 'h1';
    const isRunning = this.#cluster.running.includes(name);
    const { network } = this.#cluster;
    switch (this.#random.below(8)) {
      case 0:
      case 1:
        if (!isRunning) await this.#start(name);
        break;
      case 2:
        if (!isRunning) break;
        this.#counts.kills += 1;
        this.#cluster.kill(name, this.#random.below(2) === 0 ? 'reset' : 'silent');
        break;
      case 3:
        if (!isRunning) break;
        this.#counts.powerFailures += 1;
        this.#cluster.failPower(name);
        break;
      case 4:
        this.#counts.partitions += 1;
        network.faults.isolate(name);
        break;
      case 5:
        network.faults.heal();
        this.#counts.losses += 1;
        network.faults.setEverywhere({ lossPercent: this.#random.below(15) });
        break;
      case 6:
        this.#counts.clockJumps += 1;
        network.machine(name).loop.setWallClock((this.#random.below(49) - 24) * 3_600_000);
        break;
      default:
        this.#counts.stalls += 1;
        network.machine(name).loop.stall(this.#random.below(4000), 'timer');
    }
    await this.#cluster.pass(this.#random.below(this.#random.below(6) === 0 ? 12_000 : 1000));
  }

  /** Appends without waiting: what happens meanwhile decides which receipts come. */
  #append(edge: string, count: number): void {
    const checker = this.#checkers.get(edge);
    if (checker === undefined || !this.#cluster.running.includes(edge)) return;
    const { streams } = this.#cluster.node(edge);
    const appendAll = async (): Promise<void> => {
      const stream: EventStream = await streams.define('readings', { retention: this.#retention });
      for (let index = 0; index < count; index += 1) {
        const number = checker.next();
        this.#counts.appended += 1;
        // A refused record is one that the hub need not have.
        void stream.append(number).then(
          () => checker.acknowledge(number),
          () => undefined,
        );
      }
    };
    appendAll().catch(() => undefined);
  }

  async #check(): Promise<void> {
    const { simulator } = this.#cluster;
    const untilMs = simulator.now() + calmMaxMs;
    let faults: readonly string[] = ['the hub was not read'];
    while (faults.length > 0 && simulator.now() < untilMs) {
      await this.#cluster.pass(2000);
      const events = await this.#settle('reading the hub', this.#readHub(), 60_000);
      faults = [...this.#checkers.values()].flatMap((checker) => checker.judge(events ?? []));
    }
    this.#faults.push(...faults);
  }

  async #readHub(): Promise<readonly StreamEvent[]> {
    const stream = await this.#cluster.node('h1').streams.open('all');
    const events: StreamEvent[] = [];
    for await (const event of stream.read({ untilNow: true, onGap: () => undefined })) events.push(event);
    return events;
  }

  async #settle<T>(what: string, promise: Promise<T>, maxMs: number): Promise<T | undefined> {
    try {
      return await this.#cluster.settle(promise, maxMs);
    } catch (error) {
      this.#faults.push(`${what}: ${String(error)}`);
      return undefined;
    }
  }
}

const keyOf = (edge: string): string => `the secret key of ${edge}`;
const hubOptions: NodeOptions = {
  data: 'data',
  seeds: hubs.map((name) => `${name}:7700`),
  accounts: Object.fromEntries(edges.map((name) => [name, keyOf(name)])),
};

function edgeOptions(name: string): NodeOptions {
  const hub = hubs.map((one) => `${one}:7700`);
  return { data: 'data', label: name, seeds: [], edge: { hub, key: keyOf(name) } };
}
