import { ClusterError } from '../../../../src/base/errors.ts';
import type { BridgeInfo } from '../../../../src/features/bridges/api.ts';
import { MemoryRegistry } from '../../../../src/testing/memory-registry.ts';
import type { SimOutcome, SimScenario } from '../../sim-scenario.ts';
import { addsUp, findArrivalViolations } from './bridge-checker.ts';
import { type Arrival, SimTarget, targetFaults } from './sim-target.ts';
import { ChaosRun } from '../../chaos-run.ts';
import { pickRandom } from '../../../../src/base/random.ts';
import { recoverReport } from '../../../../src/cluster/bus/unconfirmed.ts';

/**
 * Simulates a bridge that queues events on disk and forwards them to one of three external MQTT servers (the targets),
 * while both the servers and the nodes fail. Every event whose publish was confirmed must arrive. The seed selects one
 * of `variants`.
 */
export const bridgeScenario: SimScenario = {
  name: 'bridge',
  summary:
    'a bridge while its servers and nodes fail: nothing lost, stable ids, order for each key, counters that add up',
  run: (seed) => new BridgeRun(seed).run(),
};

/**
 * The variants of the scenario. `alone` is one node with power failures. `copies` is three nodes, of which one is
 * killed. `both` and `one` are three nodes with network partitions, and name the bridge's `when_split` option: whether
 * both sides of a partition keep sending, or only one.
 */
const variants = ['alone', 'copies', 'both', 'one'] as const;

class BridgeRun {
  readonly #variant: (typeof variants)[number];
  /** Whether the bridge has `when_split: both`. The variant `copies` has it in every second run. */
  readonly #sendsFromBothSides: boolean;
  readonly #names: readonly string[];
  readonly #chaos: ChaosRun;
  readonly #registry: MemoryRegistry;
  readonly #arrivals: Arrival[] = [];
  readonly #targets: readonly SimTarget[];
  /** The values whose publish was confirmed, and which must therefore arrive. */
  readonly #confirmed = new Set<number>();
  #published = 0;
  /**
   * Number of checks of the bridge's counters. A bridge reports one set of counters for each of its `parts`, and each
   * set counts as a check.
   */
  #counterChecks = 0;

  constructor(seed: number) {
    this.#variant = variants[seed % variants.length] ?? 'alone';
    const isSecondRun = Math.floor(seed / variants.length) % 2 === 1;
    this.#sendsFromBothSides = this.#variant === 'both' || (this.#variant === 'copies' && isSecondRun);
    this.#names = this.#variant === 'alone' ? ['a'] : ['a', 'b', 'c'];
    this.#chaos = new ChaosRun(seed, this.#names, ['nodeFaults']);
    this.#registry = new MemoryRegistry(this.#chaos.cluster.network.machine('registry').clock);
    this.#targets = ['t0', 't1', 't2'].map((name) => new SimTarget(this.#chaos.cluster, name, this.#arrivals));
  }

  async run(): Promise<SimOutcome> {
    const { cluster } = this.#chaos;
    try {
      for (const target of this.#targets) await cluster.settle(target.listen());
      await this.#healAndRestart();
      for (let step = 0; step < 2; step += 1) await this.#injectFaults();
      // `set` without an argument ends the fault of a server.
      for (const target of this.#targets) target.set();
      await this.#until(() => this.#findViolations());
      await this.#chaos.stopAll();
    } catch (error) {
      this.#chaos.violations.push(`${this.#variant}: ${String(error)}`);
    }
    const arrivals = this.#arrivals;
    const repeated = arrivals.length - new Set(arrivals.map(({ id }) => id)).size;
    return this.#chaos.outcome({
      published: this.#published,
      sums: this.#counterChecks,
      promised: this.#confirmed.size,
      repeated,
      atBackups: arrivals.filter(({ target }) => target !== 't0').length,
    });
  }

  /** Heals the network and starts the nodes that are down. Resolves when the queue can survive the next failure. */
  async #healAndRestart(): Promise<void> {
    const { cluster, missing: stoppedNodes } = this.#chaos;
    const fields = {
      server: this.#targets.map(({ name }) => `tcp://${name}`),
      connect_timeout: '1s',
      backoff_max: '2s',
      probe: { every: '1s', successes: 2, over: '1s' },
      batch: { messages: 3 },
      ...(this.#sendsFromBothSides && { when_split: 'both' }),
      forwards: ['/plant/**'],
    };
    cluster.network.faults.heal();
    const options = this.#variant === 'alone' ? {} : ({ registry: this.#registry, copies: 2 } as const);
    for (const name of stoppedNodes) await cluster.settle(cluster.start(name, { data: 'data', ...options }));
    await cluster.settle(Promise.all(stoppedNodes.map((name) => cluster.node(name).bridges.start('up', fields))));
    await this.#until(async () => {
      const queues = await Promise.all(
        this.#names.map(async (name) => (await cluster.node(name).streams.open('bridge.up')).info()),
      );
      // The queue is stored in a stream. All nodes must agree on its leader and, unless there is only one node, it must
      // have an in-sync follower.
      const isSafe = queues.every(
        ({ home: leader, copy: follower }) =>
          leader === queues[0]?.home && (this.#variant === 'alone' || follower !== undefined),
      );
      // The state is `away` while no node is running the bridge.
      return isSafe && (await this.#fetchInfoAndCheckCounters('a')).state !== 'away'
        ? []
        : ['the queue has no leader with a follower'];
    });
  }

  async #injectFaults(): Promise<void> {
    const { cluster, random } = this.#chaos;
    const leader = (await cluster.settle(this.#fetchInfoAndCheckCounters('a'))).parts[0]?.node ?? 'a';
    for (const target of this.#targets) {
      await this.#publishBurst();
      // An index beyond the list means no fault, which is rarer for the primary server `t0`.
      target.set(targetFaults[random.below(target.name === 't0' ? 6 : 10)]);
      await cluster.pass(random.below(1500));
    }
    await this.#publishBurst();
    await this.#injectNodeFault(pickRandom(random, [leader, leader, ...this.#names]));
    for (let round = 0; round < 2; round += 1) {
      await cluster.pass(random.below(this.#variant === 'both' || this.#variant === 'one' ? 12_000 : 2000));
      await this.#publishBurst();
    }
    await this.#healAndRestart();
  }

  async #injectNodeFault(name: string): Promise<void> {
    const { cluster } = this.#chaos;
    // 0 is a graceful stop in every variant. Otherwise the variant decides the fault. In the variant `copies`, 1 kills
    // the node without resetting its connections, and 2 also erases its disk.
    const fault = this.#chaos.random.below(4);
    this.#chaos.count('nodeFaults');
    if (fault === 0) await cluster.settle(cluster.stop(name));
    else if (this.#variant === 'alone') cluster.failPower(name);
    else if (this.#variant !== 'copies') {
      cluster.network.faults.partition(
        [name],
        this.#names.filter((other) => other !== name),
      );
    } else {
      cluster.kill(name, fault === 1 ? 'silent' : 'reset');
      if (fault === 2) cluster.disk(name).erase();
    }
  }

  /** Publishes a few messages, and returns while they may still be in flight. */
  async #publishBurst(): Promise<void> {
    const { cluster } = this.#chaos;
    for (const name of cluster.running) {
      for (let count = 0; count < 6 / this.#names.length; count += 1) void this.#publish(name);
    }
    await cluster.pass(this.#chaos.random.below(150) / 10);
    for (const name of cluster.running.slice(0, 1)) void this.#fetchInfoAndCheckCounters(name);
  }

  async #publish(name: string): Promise<void> {
    const { bus, epoch } = this.#chaos.cluster.node(name);
    const value = (this.#published += 1);
    const { missing: unconfirmedNodes, dropped } = await bus
      .publishConfirmed(`/plant/${name}/${epoch}`, value, {
        level: 'handled',
        timeoutMs: 120_000,
      })
      .catch(recoverReport);
    // The publish is confirmed if no node failed to handle the event, and none dropped it.
    if (unconfirmedNodes.length + dropped === 0) this.#confirmed.add(value);
  }

  async #fetchInfoAndCheckCounters(name: string): Promise<BridgeInfo> {
    const info = await this.#chaos.cluster.node(name).bridges.info('up');
    this.#counterChecks += info.parts.length;
    if (!info.parts.every(({ counters }) => addsUp(counters))) {
      this.#chaos.violations.push(`wrong sum: ${JSON.stringify(info.counters)}`);
    }
    return info;
  }

  async #findViolations(): Promise<readonly string[]> {
    const { state, counters, intake } = await this.#fetchInfoAndCheckCounters('a');
    // Wait until the bridge has delivered everything, and no event is still on its way into the queue.
    if (state !== 'connected' || counters.delivered < counters.taken || intake.arriving > 0) {
      return [`${state}: ${JSON.stringify(counters)}`];
    }
    // With `both`, the two sides of a partition send independently, so there is no common order.
    return findArrivalViolations(this.#arrivals, this.#confirmed, this.#variant !== 'both');
  }

  async #until(check: () => Promise<readonly string[]>): Promise<void> {
    const { cluster } = this.#chaos;
    for (let seconds = 0; ; seconds += 1) {
      await cluster.pass(1000);
      const violations = await cluster.settle(check().catch((error: unknown) => [String(error)]));
      if (violations.length === 0) return;
      if (seconds > 120) throw new ClusterError('deadline-exceeded', violations.join('; '));
    }
  }
}
