import { call, channel, defineService, oneWay, stream } from '../../../../src/cluster/rpc/contract.ts';
import type { NodeRpc } from '../../../../src/cluster/rpc/node-rpc.ts';
import type { ServiceClient } from '../../../../src/cluster/rpc/service-types.ts';
import { after } from '../../../../src/base/clock.ts';
import { ClusterError } from '../../../../src/base/errors.ts';
import { findRandom, pickRandom, type Random } from '../../../../src/base/random.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';
import { createMsgpackCodec } from '../../../../src/io/codec/msgpack-codec.ts';
import { CallChecker } from './call-checker.ts';
import { MemoryRpc } from './memory-rpc.ts';
import { addCount, type SimOutcome, type SimScenario, toOutcome } from '../../sim-scenario.ts';

/**
 * Simulates RPC calls of all kinds over in-memory links that fail. Calls must settle in time, run at most once unless
 * they are idempotent, and leak nothing.
 */
export const callScenario: SimScenario = {
  name: 'calls',
  summary:
    'calls under lost links, delays, cuts, congestion and restarts: settled in time, run at most once, nothing leaks',
  run: (seed) => runRpcSeed(seed),
};

export interface RpcSeedOptions {
  /** @defaultValue 4 */
  readonly nodes?: number;
  /**
   * Total number of calls, of all kinds.
   * @defaultValue 200
   */
  readonly calls?: number;
  /**
   * Number of injected faults: lost links, delays, cuts, congestion, crashes and graceful stops.
   * @defaultValue 20
   */
  readonly faults?: number;
}

/** The service under test. `once` must run at most once for each call, while `again` may be retried. */
const worker = defineService('seed.worker', {
  version: '1.0.0',
  methods: {
    once: call<Job, string>(),
    again: call<Job, string>({ idempotent: true }),
    count: stream<Job, number>(),
    echo: channel<number, number>(),
    note: oneWay<Job>(),
  },
});

interface Job {
  readonly id: number;
  readonly workMs: number;
}

/**
 * Runs one seed of the calls scenario: calls of all kinds under lost links, delays, cuts, congestion and restarts,
 * followed by a fault-free period.
 *
 * Calls and faults are scheduled at random times within `runMs`. Each call must settle by its deadline, non-idempotent
 * methods must run at most once, and stream items must arrive in order. After all links are healed, no call or stream
 * may remain open, and every node must be able to call every other.
 */
export async function runRpcSeed(seed: number, options: RpcSeedOptions = {}): Promise<SimOutcome> {
  const run = new RpcRun(seed, { nodes: 4, calls: 200, faults: 20, ...options });
  return run.run();
}

/** Largest number of items in one stream. It spans several credit windows. */
const itemsMax = 64;

/** Period over which calls and faults are spread. It is short, so that they overlap. */
const runMs = 4000;

class RpcRun {
  readonly #simulator: Simulator;
  readonly #random: Random;
  readonly #cluster: MemoryRpc;
  readonly #options: Required<RpcSeedOptions>;
  readonly #names: readonly string[];
  readonly #clients = new Map<string, ServiceClient<typeof worker.methods>>();
  readonly #checker = new CallChecker(() => this.#simulator.now());
  readonly #outcomes: Record<string, number> = {};
  /** Number of calls that have not settled. */
  #pendingCalls = 0;
  #nextJob = 1;

  constructor(seed: number, options: Required<RpcSeedOptions>) {
    this.#simulator = new Simulator({ seed });
    this.#random = this.#simulator.random.fork('schedule');
    this.#options = options;
    this.#names = Array.from({ length: options.nodes }, (_, index) => `n${index + 1}`);
    // Use the codec of complete nodes. It keeps state for each link (the definitions of object shapes), which the
    // faults must not break.
    const clusterOptions = { links: { silentMs: 600 }, codec: createMsgpackCodec() };
    this.#cluster = new MemoryRpc(this.#simulator, this.#simulator.random, clusterOptions);
  }

  async run(): Promise<SimOutcome> {
    for (const name of this.#names) await this.#startNode(name);
    await this.#simulator.runAsync(200);
    this.#schedule(this.#options.calls, () => this.#makeRandomCall());
    this.#schedule(this.#options.faults, () => this.#injectRandomFault());
    await this.#simulator.runAsync(runMs);
    this.#healAll();
    await this.#simulator.runUntil(() => this.#pendingCalls === 0, 30_000);
    await this.#simulator.runAsync(5000);
    this.#checkNoLeaks();
    await this.#checkAllNodesReachable();
    await this.#cluster.stop();
    await this.#simulator.runAsync(100);
    return toOutcome(this.#simulator, this.#checker.faults, this.#outcomes);
  }

  #schedule(count: number, act: () => void): void {
    for (let index = 0; index < count; index += 1) this.#later(this.#random.below(runMs), act);
  }

  async #startNode(name: string): Promise<void> {
    const { rpc } = await this.#cluster.add(name);
    this.#serve(rpc);
    this.#clients.set(name, rpc.client(worker, { timeoutMs: 2000, select: 'random' }));
  }

  #serve(rpc: NodeRpc): void {
    rpc.register(worker, {
      once: async (job) => {
        this.#checker.recordRun(job.id);
        return this.#work(job);
      },
      again: (job) => this.#work(job),
      count: (job) => this.#streamNumbers(job),
      echo: (input) => input,
      note: () => undefined,
    });
  }

  #work(job: Job): Promise<string> {
    return new Promise((resolve) => this.#later(job.workMs, () => resolve(`done ${job.id}`)));
  }

  async *#streamNumbers(job: Job): AsyncGenerator<number, void, undefined> {
    const count = 1 + (job.workMs % itemsMax);
    for (let value = 1; value <= count; value += 1) {
      if (value % 8 === 0) await this.#work({ id: job.id, workMs: 20 });
      yield value;
    }
  }

  #makeRandomCall(): void {
    const name = findRandom(this.#random, [...this.#clients.keys()]);
    const client = name === undefined ? undefined : this.#clients.get(name);
    if (client === undefined) return;
    const job = { id: this.#nextJob, workMs: this.#random.below(this.#random.below(8) === 0 ? 3000 : 200) };
    this.#nextJob += 1;
    const timeoutMs = 50 + this.#random.below(3000);
    switch (this.#random.below(6)) {
      case 0:
      case 1:
        this.#trackCall('once', timeoutMs, client.once(job, { timeoutMs }));
        return;
      case 2:
        this.#trackCall('again', timeoutMs, client.again(job, { timeoutMs }));
        return;
      case 3:
        this.#trackCall(
          'count',
          timeoutMs,
          this.#read(client.count(job, { timeoutMs, credit: 1 + this.#random.below(20) })),
        );
        return;
      case 4: {
        const abort = new AbortController();
        const items = client.echo(this.#streamNumbers(job), { timeoutMs, signal: abort.signal });
        if (this.#random.below(3) === 0) this.#later(this.#random.below(500), () => abort.abort());
        this.#trackCall('echo', timeoutMs, this.#read(items));
        return;
      }
      default:
        this.#trackCall('note', timeoutMs, client.note(job, { timeoutMs }));
    }
  }

  async #read(items: AsyncIterable<number>): Promise<void> {
    let last = 0;
    const leaveAt = this.#random.below(4) === 0 ? 1 + this.#random.below(30) : Number.POSITIVE_INFINITY;
    for await (const item of items) {
      this.#checker.checkItemOrder(item, last);
      last = item;
      if (item >= leaveAt) return;
    }
  }

  #trackCall(kind: string, timeoutMs: number, promise: Promise<unknown>): void {
    const startedAt = this.#simulator.now();
    this.#pendingCalls += 1;
    const settle = (outcome: string): void => {
      this.#pendingCalls -= 1;
      const key = `${kind} ${outcome}`;
      addCount(this.#outcomes, key);
      // Mix the outcome into the fingerprint of the run, by which two runs of one seed are compared.
      this.#simulator.mark(key.length);
      this.#checker.checkDuration(kind, this.#simulator.now() - startedAt, timeoutMs);
    };
    promise.then(
      () => settle('ok'),
      (error: unknown) => {
        this.#checker.checkErrorType(kind, error);
        settle(error instanceof ClusterError ? error.code : 'other');
      },
    );
  }

  #injectRandomFault(): void {
    const [left, right] = [pickRandom(this.#random, this.#names), pickRandom(this.#random, this.#names)];
    if (left === right) return;
    const { hub } = this.#cluster;
    const laterMs = 50 + this.#random.below(1500);
    switch (this.#random.below(7)) {
      case 0:
      case 1:
        hub.drop(left, right);
        return;
      case 2:
        hub.delay(left, right, this.#random.below(300));
        return;
      case 3:
        hub.cut(left, right);
        this.#later(laterMs, () => hub.heal(left, right));
        return;
      case 4:
        hub.congest(left, right, true);
        this.#later(laterMs, () => hub.congest(left, right, false));
        return;
      case 5:
        void this.#restart(left, () => this.#cluster.crash(left));
        return;
      default:
        void this.#restart(left, () => this.#cluster.leave(left, 500));
    }
  }

  async #restart(name: string, end: () => Promise<void>): Promise<void> {
    if (!this.#clients.delete(name)) return;
    await end();
    this.#later(this.#random.below(1000), () => void this.#startNode(name));
  }

  #later(delayMs: number, act: () => void): void {
    this.#simulator.setTimer(after(this.#simulator.now(), delayMs), act);
  }

  #healAll(): void {
    const { hub } = this.#cluster;
    for (const left of this.#names) {
      for (const right of this.#names) {
        if (left === right) continue;
        hub.heal(left, right);
        hub.delay(left, right, 1);
        hub.congest(left, right, false);
      }
    }
  }

  #checkNoLeaks(): void {
    const { hub } = this.#cluster;
    const nodes = Array.from(this.#cluster.nodes, ([name, { rpc }]) => ({ name, ...rpc.inFlight }));
    this.#checker.checkLeftovers({
      open: this.#pendingCalls,
      nodes,
      streams: hub.streamCount(),
      itemsWithoutCredit: hub.violations,
    });
  }

  async #checkAllNodesReachable(): Promise<void> {
    for (const [name, client] of this.#clients) {
      for (const node of this.#names) {
        const job = { id: this.#nextJob, workMs: 1 };
        this.#nextJob += 1;
        try {
          await this.#simulator.settle(client.once(job, { node }), 10_000);
        } catch (error) {
          this.#checker.fail(`after all, ${name} cannot call ${node}: ${String(error)}`);
        }
      }
    }
  }
}
