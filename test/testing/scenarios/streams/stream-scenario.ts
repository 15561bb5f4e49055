import { pickRandom } from '../../../../src/base/random.ts';
import type { EventStream } from '../../../../src/state/streams/api.ts';
import { withReplication } from '../../../../src/testing/sim-cluster.ts';
import type { SimOutcome, SimScenario } from '../../sim-scenario.ts';
import { StreamChecker } from './stream-checker.ts';
import { ChaosRun } from '../../chaos-run.ts';
import { beginGrayFailure, grayFailures } from '../../gray-failures.ts';

/**
 * Nodes define the same unreplicated stream, append to it and share a consumer, while nodes and the network fail. Each side of a
 * partition may have its own leader of the stream. At the end there must be one leader, with every acknowledged record
 * exactly once, and each record must have been handled.
 */
export const streamScenario: SimScenario = {
  name: 'streams',
  summary:
    'a stream and its consumer: kills, power failures, slow disks, flapping, two leaders; then one leader with every record, all handled',
  run: (seed) => new StreamRun(seed).run(),
};

const names = ['a', 'b', 'c'] as const;
const twoLeaders = 'two nodes defined the same stream';
const injectedFaultKinds = ['kills', 'powerFailures', 'partitions', 'losses', 'stalls'] as const;
const chaosSteps = 14;
/** Longest time after the last fault until all records are handled. It allows for the backoff between deliveries. */
const recoveryMaxMs = 300_000;
const consumerOptions = { ackWaitMs: 5000, retry: { attempts: 1000, backoffMs: 100, backoffMaxMs: 2000 } } as const;

/**
 * One run of the scenario. Besides outright failures, it injects gray failures: a slow disk or a flapping network on a
 * node that keeps running.
 */
class StreamRun {
  readonly #run: ChaosRun;
  readonly #checker = new StreamChecker();
  readonly #consuming = new WeakSet<EventStream>();

  constructor(seed: number) {
    this.#run = new ChaosRun(seed, names, [...injectedFaultKinds, ...grayFailures, 'twoLeaders', 'failedHandlers']);
  }

  async run(): Promise<SimOutcome> {
    for (const name of names) await this.#start(name);
    // In some runs, the stream is defined on both sides of a partition.
    if (this.#run.random.below(2) === 0) this.#run.inject('partitions', 'b');
    await this.#run.cluster.pass(this.#run.random.below(30_000));
    for (let step = 0; step < chaosSteps; step += 1) await this.#injectFault();
    await this.#run.heal((name) => this.#start(name));
    for (const name of names) this.#consumeAndAppend(name, 1);
    this.#run.violations.push(...(await this.#run.untilNoViolations(5000, recoveryMaxMs, () => this.#check())));
    await this.#run.stopAll();
    const { appended, acknowledged } = this.#checker;
    return this.#run.outcome({ appended, acknowledged });
  }

  async #start(name: string): Promise<void> {
    const count = (message: string): void => {
      if (message.startsWith(twoLeaders)) this.#run.count('twoLeaders');
    };
    const logger = { error: count, warn: count, info: count, debug: () => undefined };
    const options = { ...withReplication(names), copies: 1, logger } as const;
    await this.#run.attempt(`start of ${name}`, this.#run.cluster.start(name, options));
  }

  async #injectFault(): Promise<void> {
    const { cluster, random } = this.#run;
    for (const name of cluster.running) this.#consumeAndAppend(name, random.below(20));
    await cluster.pass(random.below(3000));
    const name = pickRandom(random, names);
    const kind = pickRandom(random, ['start', 'start', ...injectedFaultKinds, ...grayFailures] as const);
    let repair: (() => void) | undefined;
    if (kind === 'slowDisk' || kind === 'flapping') {
      this.#run.count(kind);
      repair = beginGrayFailure(cluster, name, kind, random);
      for (const running of cluster.running) this.#consumeAndAppend(running, random.below(20));
    } else if (kind !== 'start') this.#run.inject(kind, name);
    else if (!cluster.running.includes(name)) await this.#start(name);
    await cluster.pass(200 + random.below(20_000));
    repair?.();
  }

  /**
   * Joins the consumer and appends without waiting, so that concurrent faults decide which appends are acknowledged.
   */
  #consumeAndAppend(name: string, count: number): void {
    if (!this.#run.cluster.running.includes(name)) return;
    const { streams } = this.#run.cluster.node(name);
    const consumeAndAppend = async (): Promise<void> => {
      const stream: EventStream = await streams.define('jobs');
      this.#consume(stream);
      for (let index = 0; index < count; index += 1) {
        const number = this.#checker.next();
        // A rejected append is ignored, because its record may or may not end up in the stream.
        void stream.append(number, { key: `${number % 5}` }).then(
          () => this.#checker.acknowledge(number),
          () => undefined,
        );
      }
    };
    consumeAndAppend().catch(() => undefined);
  }

  #consume(stream: EventStream): void {
    // A node returns the same stream object each time, so this starts one consumer per process.
    if (this.#consuming.has(stream)) return;
    this.#consuming.add(stream);
    stream.consumer('worker', consumerOptions).handle(({ value }) => {
      if (this.#run.random.below(10) === 0) {
        this.#run.count('failedHandlers');
        throw new Error('a simulated fault of a handler');
      }
      this.#checker.handle(value);
    });
  }

  async #check(): Promise<readonly string[]> {
    const results = Promise.all(names.map((name) => this.#checkNode(name)));
    return (await this.#run.attempt('reading the stream', results))?.flat() ?? ['the stream cannot be read'];
  }

  /** Reads the stream through one node, and checks its contents. */
  async #checkNode(name: string): Promise<readonly string[]> {
    const values: unknown[] = [];
    try {
      const { streams } = this.#run.cluster.node(name);
      const stream = await streams.open('jobs');
      for await (const { value } of stream.read({ untilNow: true, onGap: () => undefined })) values.push(value);
    } catch (error) {
      return [`${name} cannot read the stream: ${String(error)}`];
    }
    return this.#checker.findViolations(values).map((fault) => `${name}: ${fault}`);
  }
}
