import { must } from '../../../../src/base/assert.ts';
import { ClusterError } from '../../../../src/base/errors.ts';
import { pickRandom } from '../../../../src/base/random.ts';
import { beginDiskOutage, diskOutages } from '../storage/disk-outages.ts';
import type { NodeOptions } from '../../../../src/node/options/node-options.ts';
import type { EventStream, StreamEvent, StreamInfo, StreamSettings } from '../../../../src/state/streams/api.ts';
import { MemoryRegistry } from '../../../../src/testing/memory-registry.ts';
import type { SimOutcome, SimScenario } from '../../sim-scenario.ts';
import { ReplicationChecker } from './replication-checker.ts';
import { ChaosRun } from '../../chaos-run.ts';
import { beginGrayFailure, type GrayFailure, grayFailures } from '../../gray-failures.ts';

/**
 * Tests that a replicated stream loses no acknowledged record. The nodes and an edge (a remote node that forwards its
 * own stream to the cluster) write to it, and faults are injected while records are in flight. Consecutive seeds cycle
 * through `plans`.
 *
 * In the public API, `copies` is the number of replicas, `home` the leader and `copy` a follower. A `strict` stream
 * refuses appends rather than risk a second leader.
 */
export const replicationScenario: SimScenario = {
  name: 'copies',
  weight: 3,
  summary:
    'a stream with two or three replicas: lost, full, slow and hanging disks, lost files, kills, pauses, partitions, flapping, new settings; then every confirmed record once',
  run: (seed) => new ReplicationRun(seed).run(),
};

/** One kind of run. */
interface Plan {
  readonly name: string;
  readonly nodes: 3 | 5;
  /**
   * Settings of the stream. If undefined, the nodes get the option `copies: 3`, which makes the stream strict and gives
   * it three replicas.
   */
  readonly settings?: StreamSettings;
  /**
   * How many nodes are lost at a time, possibly with their disks. The run then ends by flipping a bit in one replica.
   * If undefined, random faults overlap, including partitions.
   */
  readonly concurrentLosses?: 1 | 2;
  /** Before each fault, the stream is updated to one of these settings. */
  readonly changes?: readonly StreamSettings[];
  /**
   * True if every record must keep its sequence. It is false where a non-strict stream may get a leader on each side of
   * a partition, because merging their records renumbers some.
   */
  readonly keepsSequences: boolean;
}

const strictSettings = ([2, 3] as const).map((copies) => ({ copies, strict: true }));
const allSettings = [...strictSettings, ...([1, 2, 3] as const).map((copies) => ({ copies, strict: false }))];
const plans: readonly Plan[] = [
  { name: 'single', nodes: 3, settings: { copies: 2, strict: false }, concurrentLosses: 1, keepsSequences: true },
  { name: 'merging', nodes: 3, settings: { copies: 2, strict: false }, keepsSequences: false },
  { name: 'strict', nodes: 3, settings: { strict: true }, keepsSequences: true },
  { name: 'one of three', nodes: 3, concurrentLosses: 1, keepsSequences: true },
  { name: 'two of five', nodes: 5, concurrentLosses: 2, keepsSequences: true },
  { name: 'three merging', nodes: 3, settings: { copies: 3, strict: false }, keepsSequences: false },
  { name: 'three strict', nodes: 3, keepsSequences: true },
  { name: 'strict changes', nodes: 5, changes: strictSettings, keepsSequences: true },
  { name: 'all changes', nodes: 3, settings: {}, changes: allSettings, keepsSequences: false },
];
const edgeKey = 'the secret key of the edge';
/** Makes the cluster's stream receive the records of the stream `jobs` of every edge. */
const sources = [{ edge: '*', stream: 'jobs' }];
const recoveryMaxMs = 180_000;
const consumerOptions = { ackWaitMs: 3000, retry: { attempts: 1000, backoffMs: 100, backoffMaxMs: 1000 } } as const;

/**
 * One run of the replication scenario. All nodes and an edge append to the stream `jobs`, and the nodes share one
 * consumer.
 *
 * A plan with `concurrentLosses` runs three rounds. Each waits for complete replicas, and then kills that many of them,
 * sometimes wiping or restoring their disks. Other plans inject six random faults that may overlap.
 *
 * After all faults are repaired, the nodes must agree on one leader with all its replicas, and no other node may still
 * have records. The stream must contain every acknowledged record exactly once, and the consumer must have handled
 * each.
 */
class ReplicationRun {
  readonly #plan: Plan;
  readonly #names: readonly string[];
  readonly #chaos: ChaosRun;
  readonly #registry: MemoryRegistry;
  readonly #checker = new ReplicationChecker();
  /** The stream objects whose consumer has been started. A restarted node has a new object. */
  readonly #consuming = new WeakSet<EventStream>();
  #appended = 0;
  /** Ends the most recent gray failure, which is a slow disk or a flapping network on a node that keeps running. */
  #endGrayFailure: (() => void) | undefined;

  constructor(seed: number) {
    this.#plan = must(plans[seed % plans.length], 'a plan');
    this.#names = ['a', 'b', 'c', 'd', 'e'].slice(0, this.#plan.nodes);
    this.#chaos = new ChaosRun(
      seed,
      [...this.#names, 'edge'],
      // Names of the run's counters. `takenBack` counts discards of unreplicated records, `wrongBits` flipped bits, and
      // `linkless` nodes whose TCP connections were cut.
      [
        'refused',
        'takeOvers',
        'merges',
        'takenBack',
        'lostDisks',
        'restores',
        'wrongBits',
        'changes',
        'removals',
        'linkless',
        'degraded',
        'gracefulStops',
        ...diskOutages,
        ...grayFailures,
      ],
    );
    this.#registry = new MemoryRegistry(this.#chaos.cluster.network.machine('registry').clock);
  }

  async run(): Promise<SimOutcome> {
    try {
      await this.#setUp();
      const { concurrentLosses } = this.#plan;
      if (concurrentLosses !== undefined) {
        for (let step = 0; step < 3; step += 1) await this.#loseReplicas(concurrentLosses);
      } else for (let step = 0; step < 6; step += 1) await this.#injectFault();
      await this.#healAndStartNodes();
      await this.#waitForNoViolations(() => this.#check());
      if (concurrentLosses !== undefined) await this.#flipBit();
      await this.#chaos.stopAll();
    } catch (error) {
      this.#chaos.violations.push(`${this.#plan.name}: ${String(error)}`);
    }
    return this.#chaos.outcome({ appended: this.#appended, confirmed: this.#checker.promised });
  }

  async #setUp(): Promise<void> {
    const { cluster } = this.#chaos;
    await this.#healAndStartNodes();
    const { settings } = this.#plan;
    await cluster.settle(cluster.node('a').streams.define('jobs', { ...settings, sources }));
    const edge = { hub: this.#names.map((name) => `${name}:7700`), key: edgeKey };
    await cluster.settle(cluster.start('edge', { data: 'data', label: 'edge', seeds: [], edge }));
    await cluster.settle(cluster.node('edge').streams.define('jobs', { retention: { untilAcknowledged: true } }));
    await cluster.pass(1000);
  }

  async #healAndStartNodes(): Promise<void> {
    const { cluster } = this.#chaos;
    cluster.network.faults.heal();
    this.#endGrayFailure?.();
    for (const name of this.#names) {
      this.#registry.reconnect(name);
      if (!cluster.running.includes(name)) await cluster.settle(cluster.start(name, this.#options()));
    }
  }

  #options(): NodeOptions {
    const countLogMessage = (message: string): void => {
      if (message.startsWith('this node is the leader')) this.#chaos.count('takeOvers');
      if (message.startsWith('a stream had two leaders')) this.#chaos.count('merges');
      if (message.startsWith('records that never got')) this.#chaos.count('takenBack');
      if (message.startsWith('this node is degraded')) this.#chaos.count('degraded');
    };
    const logger = { error: countLogMessage, warn: countLogMessage, info: countLogMessage, debug: () => undefined };
    const copies = this.#plan.settings === undefined ? 3 : 1;
    return { data: 'data', accounts: { edge: edgeKey }, logger, registry: this.#registry, copies };
  }

  /**
   * Waits until the stream has all its replicas, takes `count` of them down while records are in flight, and restarts
   * them.
   */
  async #loseReplicas(count: number): Promise<void> {
    const { cluster, random } = this.#chaos;
    let replicas: readonly string[] = [];
    this.#endGrayFailure?.();
    await this.#waitForNoViolations(async () => {
      await (await cluster.node('a').streams.open('jobs')).append(this.#nextValue());
      const info = await this.#info();
      replicas = replicasOf(info);
      return replicas.length === info.definition.copies ? [] : ['the replicas are not complete'];
    });
    const backups = new Map(replicas.map((name) => [name, cluster.disk(name).backUp()]));
    // A flapping node, whose network keeps going off and on, counts as failed at times. So flapping is used only with a
    // single loss and a strict stream. With two losses, three of the five nodes would be down. A non-strict stream
    // could get a second leader, and the merge would renumber its records.
    const grayKinds = count === 1 && this.#plan.settings === undefined ? grayFailures : (['slowDisk'] as const);
    if (random.below(2) === 0) await this.#degrade(pickRandom(random, replicas), pickRandom(random, grayKinds));
    for (let lost = 0; lost < count; lost += 1) {
      await this.#appendOnAllNodes();
      const runningReplicas = replicas.filter((name) => cluster.running.includes(name));
      // The first replica, normally the leader, is listed twice so that it is picked more often.
      const name = pickRandom(random, [...runningReplicas.slice(0, 1), ...runningReplicas]);
      if (count === 1 && random.below(4) === 0) {
        await this.#blockDisk(name);
        return;
      }
      if (random.below(4) === 0) await this.#removeFiles(name);
      cluster.kill(name, random.below(3) === 0 ? 'silent' : 'reset');
      const diskOutcome = random.below(3);
      if (diskOutcome === 0) {
        this.#chaos.count('lostDisks');
        cluster.disk(name).erase();
      } else if (diskOutcome === 1 && this.#plan.settings === undefined) {
        this.#chaos.count('restores');
        cluster.disk(name).restore(must(backups.get(name), 'a backup'));
      }
      await this.#appendOnAllNodes();
      await cluster.pass(random.below(3000));
    }
    if (this.#plan.settings === undefined && random.below(2) === 0) await this.#restartSlowly();
    await this.#healAndStartNodes();
  }

  /**
   * Starts a gray failure. A node that notices such a failure hands its leadership over to another node. After a random
   * time, this method returns while the failure lasts, so the next fault can hit before, during or after that handover.
   */
  async #degrade(name: string, kind: GrayFailure): Promise<void> {
    const { cluster, random } = this.#chaos;
    this.#chaos.count(kind);
    this.#endGrayFailure?.();
    this.#endGrayFailure = beginGrayFailure(cluster, name, kind, random);
    for (let rounds = random.below(30); rounds > 0; rounds -= 1) {
      await this.#appendOnAllNodes();
      await cluster.pass(random.below(800));
    }
  }

  /** Deletes files of a running node. */
  async #removeFiles(name: string): Promise<void> {
    const { cluster, random } = this.#chaos;
    this.#chaos.count('removals');
    // Deletes all files, those of the stream, or those of the state store (`$state`, URL-encoded).
    cluster.disk(name).remove(pickRandom(random, [/./, /jobs/, /%24state/]));
    for (let round = 0; round < 3; round += 1) {
      await this.#appendOnAllNodes();
      await cluster.pass(random.below(4000));
    }
  }

  /**
   * Makes the disk of a running node fill up, hang or fail to open files. The outage often lasts so long that the other
   * replicas stop waiting for this one.
   */
  async #blockDisk(name: string): Promise<void> {
    const { cluster, random } = this.#chaos;
    const outage = pickRandom(random, diskOutages);
    this.#chaos.count(outage);
    const repair = beginDiskOutage(cluster.disk(name), outage, random);
    for (let round = 0; round < 3; round += 1) {
      await this.#appendOnAllNodes();
      await cluster.pass(random.below(5000));
    }
    await this.#appendOnAllNodes();
    repair();
  }

  /** Takes all nodes down, by a power failure or by graceful stops in turn, and restarts them one at a time. */
  async #restartSlowly(): Promise<void> {
    const { cluster, random } = this.#chaos;
    await this.#appendOnAllNodes();
    const findRunning = (): readonly string[] => this.#names.filter((name) => cluster.running.includes(name));
    if (random.below(2) === 0) cluster.failPower(...findRunning());
    while (findRunning().length > 0) {
      this.#chaos.count('gracefulStops');
      await cluster.settle(cluster.stop(pickRandom(random, findRunning())));
      await this.#appendOnAllNodes();
    }
    for (
      let { missing: stoppedNodes } = this.#chaos;
      stoppedNodes.length > 0;
      { missing: stoppedNodes } = this.#chaos
    ) {
      await cluster.settle(cluster.start(pickRandom(random, stoppedNodes), this.#options()));
      await this.#appendOnAllNodes();
      await cluster.pass(random.below(13_000));
    }
  }

  /** Updates the settings of the stream. Returns while the update may still be in progress. */
  async #updateSettings(settings: StreamSettings): Promise<void> {
    const { cluster, random } = this.#chaos;
    const name = pickRandom(random, this.#names);
    if (!cluster.running.includes(name)) return;
    cluster
      .node(name)
      .streams.update('jobs', { ...settings, sources })
      .then(
        () => this.#chaos.count('changes'),
        (error: unknown) => this.#recordFailure(error),
      );
    await cluster.pass(random.below(3) === 0 ? 1000 : random.below(20));
  }

  /** Flips a bit in one replica, and stops the intact one for long enough that a third node gets a replica. */
  async #flipBit(): Promise<void> {
    const { cluster, random } = this.#chaos;
    const { home: leader, copy: follower = leader } = await cluster.settle(this.#info());
    const [corrupt, intact] = random.below(2) === 0 ? [leader, follower] : [follower, leader];
    const disk = cluster.disk(corrupt).names;
    const [path = ''] = disk.filePaths.filter((one) => /jobs.*\.segment$/.test(one)).toSorted();
    const file = disk.file(path);
    const [byte, at] = [new Uint8Array(1), random.below(file.size)];
    file.read(byte, at);
    file.write(
      byte.map((bits) => bits ^ 1),
      at,
    );
    // Syncs the write, so that the corruption is durable.
    file.makeSafe(file.takeDirty());
    this.#chaos.count('wrongBits');
    await cluster.settle(cluster.stop(intact));
    await cluster.pass(3000);
    await this.#healAndStartNodes();
    await this.#waitForNoViolations(() => this.#check());
  }

  /**
   * Injects one random fault on a random node, or restarts that node if it is down. The values of `fault` are:
   * - 0 to 3: a kill, a power failure, a stall and a graceful stop.
   * - 4: no fault, but a repair of the earlier ones.
   * - 5 to 7: a partition from the other nodes, and with 5 also from the registry.
   * - 8: a cut of the node's TCP connections, while gossip still passes.
   * - 9 and 10: a disk outage. 11 and 12: a gray failure.
   */
  async #injectFault(): Promise<void> {
    const { cluster, random } = this.#chaos;
    const names = this.#names;
    if (this.#plan.changes !== undefined) await this.#updateSettings(pickRandom(random, this.#plan.changes));
    await this.#appendOnAllNodes();
    const name = pickRandom(random, names);
    const fault = random.below(13);
    if (!cluster.running.includes(name)) await cluster.settle(cluster.start(name, this.#options()));
    else if (fault > 10) {
      await this.#degrade(name, pickRandom(random, grayFailures));
      return;
    } else if (fault > 8) {
      await this.#blockDisk(name);
      return;
    } else if (fault === 0) cluster.kill(name, random.below(2) === 0 ? 'reset' : 'silent');
    else if (fault === 1) cluster.failPower(...(random.below(3) === 0 ? names : [name]));
    else if (fault === 2) cluster.network.machine(name).loop.stall(random.below(12_000), 'timer');
    else if (fault === 3) await cluster.settle(cluster.stop(name));
    else if (fault === 4) await this.#healAndStartNodes();
    else if (fault === 8) {
      this.#chaos.count('linkless');
      cluster.network.faults.cutStreams(name);
    } else {
      // The edge can reach both sides.
      cluster.network.faults.partition(
        [name],
        names.filter((other) => other !== name),
      );
      if (fault === 5) this.#registry.cutOff(name);
    }
    await cluster.pass(random.below(fault > 4 ? 25_000 : 4000));
  }

  /** Makes every node append, and returns while the last records are in flight. */
  async #appendOnAllNodes(): Promise<void> {
    for (let round = 0; round < 2; round += 1) {
      for (const name of this.#chaos.cluster.running) void this.#append(name);
      await this.#chaos.cluster.pass(this.#chaos.random.below(60) / 10);
    }
  }

  async #append(name: string): Promise<void> {
    try {
      const stream = await this.#open(name);
      const value = this.#nextValue();
      const { sequence } = await stream.append(value, value % 2 === 0 ? { id: `${value}` } : { key: `${value}` });
      this.#checker.acknowledge(value, name === 'edge' ? undefined : sequence);
    } catch (error) {
      this.#recordFailure(error);
    }
  }

  #recordFailure(error: unknown): void {
    if (error instanceof ClusterError) this.#chaos.count('refused');
    else this.#chaos.violations.push(String(error));
  }

  #nextValue(): number {
    return (this.#appended += 1);
  }

  async #open(name: string): Promise<EventStream> {
    const stream = await this.#chaos.cluster.node(name).streams.open('jobs');
    if (name === 'edge' || this.#consuming.has(stream)) return stream;
    this.#consuming.add(stream);
    stream.consumer('worker', consumerOptions).handle((event) => this.#checker.handle(event));
    return stream;
  }

  async #info(): Promise<StreamInfo> {
    return (await this.#open('a')).info();
  }

  /** Returns the violations of the expected final state, or none if the stream has recovered. */
  async #check(): Promise<readonly string[]> {
    const names = this.#names;
    const infos = await Promise.all(names.map(async (name) => (await this.#open(name)).info()));
    const first = await this.#info();
    const { copies = 1 } = first.definition;
    if (infos.some(({ home: leader }) => leader !== first.home)) return ['there is not one leader'];
    if (replicasOf(first).length !== copies) return ['the leader does not have all its replicas'];
    const replicas = names.filter((name) =>
      this.#chaos.cluster.disk(name).names.filePaths.some((path) => path.includes('jobs')),
    );
    if (replicas.length > copies) return ['a further node still has records'];
    const events: StreamEvent[] = [];
    for await (const event of (await this.#open('a')).read({ untilNow: true })) events.push(event);
    return this.#checker.findViolations(events, this.#plan.keepsSequences);
  }

  /**
   * Advances simulated time until `check` finds no violation. Throws with the remaining violations after
   * `recoveryMaxMs`.
   */
  async #waitForNoViolations(check: () => Promise<readonly string[]>): Promise<void> {
    const runCheck = (): Promise<readonly string[]> =>
      this.#chaos.cluster.settle(check().catch((error: unknown) => [String(error)]));
    const violations = await this.#chaos.untilNoViolations(1000, recoveryMaxMs, runCheck);
    if (violations.length > 0) throw new ClusterError('deadline-exceeded', violations.join('; '));
  }
}

/** Returns the names of a stream's replicas, with the leader (`home`) first. */
function replicasOf({
  home: leader,
  copy,
  copyNodes = copy === undefined ? [] : [copy],
}: StreamInfo): readonly string[] {
  return [leader, ...copyNodes];
}
