import { findRandom, type Random } from '../../../core/random.js';
import type { EventStream } from '../api.js';
import { SimCluster } from '../../../testing/sim-cluster.js';
import type { SimOutcome, SimScenario } from '../../../testing/sim-scenario.js';
import { StreamChecker } from './stream-checker.js';

/**
 * Nodes that define the same stream, append to it and share the work of a consumer, while nodes and network fail. Both halves of a partition may have
 * a home of the stream. In the end there is one, with every acknowledged record once, and each was handled.
 */
export const streamScenario: SimScenario = {
  name: 'streams',
  summary: 'a stream and its consumer: kills, power failures, two homes; then one home with every record, all handled',
  run: (seed) => new StreamRun(seed).run(),
};

const names = ['a', 'b', 'c'] as const;
const twoHomes = 'two nodes defined the same stream';
const chaosSteps = 14;
/** Longest time after the faults until everything was handled: pauses between deliveries grow. */
const calmMaxMs = 300_000;
const consumerOptions = { ackWaitMs: 5000, retryMs: 100, retryMaxMs: 2000, attemptsMax: 1000 } as const;

class StreamRun {
  readonly #cluster: SimCluster;
  readonly #random: Random;
  readonly #checker = new StreamChecker();
  readonly #faults: string[] = [];
  readonly #counts = {
    kills: 0,
    powerFailures: 0,
    partitions: 0,
    losses: 0,
    stalls: 0,
    twoHomes: 0,
    failedHandlers: 0,
  };

  constructor(seed: number) {
    this.#cluster = new SimCluster(seed, names);
    this.#random = this.#cluster.simulator.random.fork('scenario');
  }

  async run(): Promise<SimOutcome> {
    for (const name of names) await this.#start(name);
    // In some runs the stream is defined in both halves of a cluster.
    if (this.#random.below(2) === 0) this.#isolate('b');
    await this.#cluster.pass(this.#random.below(30_000));
    for (let step = 0; step < chaosSteps; step += 1) await this.#disturb();
    const { faults } = this.#cluster.network;
    faults.heal();
    faults.setEverywhere({ lossPercent: 0 });
    for (const name of names) if (!this.#cluster.running.includes(name)) await this.#start(name);
    await this.#check();
    for (const name of this.#cluster.running) await this.#settle(`stop of ${name}`, this.#cluster.stop(name), 60_000);
    const { appended, acknowledged } = this.#checker;
    return {
      ok: this.#faults.length === 0,
      faults: this.#faults,
      fingerprint: this.#cluster.simulator.fingerprint,
      counts: { appended, acknowledged, ...this.#counts },
    };
  }

  async #start(name: string): Promise<void> {
    const count = (text: string): void => {
      if (text.startsWith(twoHomes)) this.#counts.twoHomes += 1;
    };
    const options = { data: 'data', logger: { error: count, warn: count, info: count, debug: () => undefined } };
    await this.#settle(`start of ${name}`, this.#cluster.start(name, options), 60_000);
  }

  async #disturb(): Promise<void> {
    for (const name of this.#cluster.running) this.#use(name, this.#random.below(20));
    await this.#cluster.pass(this.#random.below(3000));
    const name = findRandom(this.#random, names) ?? 'a';
    const isRunning = this.#cluster.running.includes(name);
    const { network } = this.#cluster;
    switch (this.#random.below(7)) {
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
        this.#isolate(name);
        break;
      case 5:
        network.faults.heal();
        this.#counts.losses += 1;
        network.faults.setEverywhere({ lossPercent: this.#random.below(15) });
        break;
      default:
        this.#counts.stalls += 1;
        network.machine(name).loop.stall(this.#random.below(4000), 'timer');
    }
    await this.#cluster.pass(200 + this.#random.below(20_000));
  }

  #isolate(name: string): void {
    this.#counts.partitions += 1;
    this.#cluster.network.faults.isolate(name);
  }

  /** Appends without waiting, and takes part in the consumer: what happens meanwhile decides which receipts come. */
  #use(name: string, count: number): void {
    if (!this.#cluster.running.includes(name)) return;
    const { streams } = this.#cluster.node(name);
    const use = async (): Promise<void> => {
      const stream: EventStream = await streams.define('jobs');
      this.#consume(stream);
      for (let index = 0; index < count; index += 1) {
        const number = this.#checker.next();
        // A refused record is one that the stream need not have.
        void stream.append(number, { key: `${number % 5}` }).then(
          () => this.#checker.acknowledge(number),
          () => undefined,
        );
      }
    };
    use().catch(() => undefined);
  }

  readonly #consuming = new WeakSet<EventStream>();

  #consume(stream: EventStream): void {
    // A node has the same object each time.
    if (this.#consuming.has(stream)) return;
    this.#consuming.add(stream);
    stream.consumer('worker', consumerOptions).handle(({ value }) => {
      if (this.#random.below(10) === 0) {
        this.#counts.failedHandlers += 1;
        throw new Error('a simulated fault of a handler');
      }
      this.#checker.handle(value);
    });
  }

  async #check(): Promise<void> {
    const { simulator } = this.#cluster;
    for (const name of names) this.#use(name, 1);
    const untilMs = simulator.now() + calmMaxMs;
    let faults: readonly string[] = ['the stream was not read'];
    while (faults.length > 0 && simulator.now() < untilMs) {
      await this.#cluster.pass(5000);
      const looks = Promise.all(names.map((name) => this.#look(name)));
      faults = (await this.#settle('reading the stream', looks, 60_000))?.flat() ?? ['the stream cannot be read'];
    }
    this.#faults.push(...faults);
  }

  /** What a node sees of the stream. */
  async #look(name: string): Promise<readonly string[]> {
    const values: unknown[] = [];
    try {
      const { streams } = this.#cluster.node(name);
      const stream = await streams.open('jobs');
      for await (const { value } of stream.read({ untilNow: true, onGap: () => undefined })) values.push(value);
    } catch (error) {
      return [`${name} cannot read the stream: ${String(error)}`];
    }
    return this.#checker.judge(values).map((fault) => `${name}: ${fault}`);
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
