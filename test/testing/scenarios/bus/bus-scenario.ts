import { silentLogger } from '../../../../src/base/logger.ts';
import { findRandom, pickRandom, type Random } from '../../../../src/base/random.ts';
import { sleep } from '../../../../src/base/time/waiting.ts';
import { createClusterBus, type ClusterBus } from '../../../../src/cluster/bus/cluster/create-cluster-bus.ts';
import { SharedTables } from '../../../../src/cluster/table/shared-tables.ts';
import { createMsgpackCodec } from '../../../../src/io/codec/msgpack-codec.ts';
import { noMetrics } from '../../../../src/io/metrics/no-metrics.ts';
import { MemoryLinks, type MemoryNode } from '../../memory-links.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';
import { BusChecker } from './bus-checker.ts';
import { everyTopic, knownLanes, linkedGenerations } from './event-views.ts';
import { findInterestErrors } from './interest-checker.ts';
import { RandomSubscriptions } from './random-subscriptions.ts';
import { type SimOutcome, type SimScenario, toOutcome } from '../../sim-scenario.ts';
import { must } from '../../../../src/base/assert.ts';

/**
 * The buses of several nodes on in-memory links, with a random workload and random faults: publishing, subscribing,
 * updating, stopping, slow handlers, lost links, partitions, congestion and restarts. Then all faults end, and
 * `BusChecker` verifies the run. The scenario `events` covers the faults that need whole nodes.
 */
export const busScenario: SimScenario = {
  name: 'bus',
  summary: 'publish, subscribe and lose links, nodes and patience; every event is accounted for',
  run: (seed) => new BusRun(seed).run(),
};

const names = ['n0', 'n1', 'n2', 'n3'];
const steps = 150;

/** One process of a node, from its start to its restart. `generation` identifies it as `NODE@EPOCH`. */
interface BusHost {
  readonly generation: string;
  readonly bus: ClusterBus;
  readonly tables: SharedTables;
  readonly subscriptions: RandomSubscriptions;
  published: number;
}

class BusRun {
  readonly #sim: Simulator;
  readonly #checker = new BusChecker();
  readonly #counts = { restarts: 0, cuts: 0, drops: 0 };
  readonly #links: MemoryLinks;
  readonly #random: Random;
  readonly #hosts = new Map<string, BusHost>();
  readonly #cuts = new Set<string>();

  constructor(seed: number) {
    this.#sim = new Simulator({ seed });
    this.#random = this.#sim.random.fork('bus');
    this.#links = new MemoryLinks(this.#sim, { delayMs: 2, silentMs: 300, reconnectMs: 40 });
  }

  async run(): Promise<SimOutcome> {
    for (const name of names) await this.#start(name, this.#links.add(name));
    await this.#sim.runAsync(200);
    for (let step = 0; step < steps; step += 1) await this.#step();
    await this.#heal();
    const { violations: faults, publishedCount: published, deliveries: delivered } = this.#checker;
    return toOutcome(this.#sim, faults, { published, delivered, ...this.#counts });
  }

  async #step(): Promise<void> {
    const draw = this.#random.below(100);
    const name = pickRandom(this.#random, names);
    const { subscriptions } = this.#host(name);
    if (draw < 45) this.#publishBurst(name);
    else if (draw < 65) subscriptions.add();
    else if (draw < 72) subscriptions.update(findRandom(this.#random, subscriptions.entries));
    else if (draw < 80) subscriptions.stopOne();
    else if (draw < 88) this.#dropLink(name);
    else if (draw < 92) this.#toggleCut(name);
    else if (draw < 96) this.#congest(name);
    else if (draw < 98) await this.#restart(name);
    // Newly linked nodes learn of the subscriptions, after which the checker expects their events too.
    for (const host of this.#hosts.values()) host.subscriptions.reconfirm();
    await this.#sim.runAsync(this.#random.below(60));
  }

  /** Ends all faults, lets everything arrive, and checks that all nodes know all subscriptions. */
  async #heal(): Promise<void> {
    for (const cut of this.#cuts) this.#links.heal(...toPair(cut));
    for (const left of names) {
      for (const right of names) this.#links.congest(left, right, false);
    }
    await this.#sim.runAsync(healMs);
    // A slow lossless subscription handles the events of all peers one by one, which takes long. A deadlocked one never
    // becomes idle.
    const isQuiet = (): boolean => [...this.#hosts.values()].every(isIdle);
    const hasSettled = await this.#sim.runUntil(isQuiet, quietMaxMs);
    if (!hasSettled) this.#checker.violations.push(`not quiet ${quietMaxMs} ms after all healed`);
    this.#checker.checkLosses();
    this.#compareInterest();
    for (const name of names) await this.#end(name);
    this.#links.stop();
  }

  /** Checks that each node routes every topic to exactly the nodes that subscribe to it. */
  #compareInterest(): void {
    const interests = everyTopic.flatMap((topic) =>
      Array.from(this.#hosts, ([node, { bus, subscriptions }]) => ({
        node,
        topic,
        wants: subscriptions.isSubscribedTo(topic),
        sendsTo: [...new Set(bus.explain(topic).nodes.map((one) => one.node))],
      })),
    );
    this.#checker.violations.push(...findInterestErrors(interests));
  }

  #publishBurst(name: string): void {
    const host = this.#host(name);
    const count = this.#random.below(10) === 0 ? 600 : 1 + this.#random.below(20);
    // The lanes (the channels to the nodes that subscribe to a topic) can be cached, because a burst runs
    // synchronously, so the node learns nothing new about its peers.
    const lanes = new Map<string, ReadonlySet<string>>();
    for (let index = 0; index < count; index += 1) {
      const topic = pickRandom(this.#random, everyTopic);
      const topicLanes = lanes.get(topic) ?? knownLanes(host.bus, topic);
      lanes.set(topic, topicLanes);
      const value = { life: host.generation, number: (host.published += 1) };
      this.#checker.willPublish(value, topic, topicLanes);
      const receipt = host.bus.publish(topic, value);
      this.#checker.published(value, receipt);
      // Mix the result into the fingerprint of the run, by which two runs of one seed are compared.
      this.#sim.mark(receipt.nodes);
    }
  }

  #dropLink(name: string): void {
    this.#counts.drops += 1;
    this.#links.drop(name, pickRandom(this.#random, names));
  }

  #toggleCut(name: string): void {
    const other = pickRandom(this.#random, names);
    if (other === name) return;
    const cut = [name, other].toSorted().join(' ');
    if (this.#cuts.delete(cut)) {
      this.#links.heal(...toPair(cut));
      return;
    }
    this.#counts.cuts += 1;
    this.#cuts.add(cut);
    this.#links.cut(...toPair(cut));
  }

  #congest(name: string): void {
    const other = pickRandom(this.#random, names);
    if (other !== name) this.#links.congest(name, other, this.#random.below(2) === 0);
  }

  async #restart(name: string): Promise<void> {
    this.#counts.restarts += 1;
    await this.#end(name);
    await this.#start(name, this.#links.restart(name));
  }

  async #end(name: string): Promise<void> {
    const host = this.#host(name);
    this.#checker.generationEnded(host.generation);
    await host.bus.stop();
    await host.tables.stop();
  }

  async #start(name: string, node: MemoryNode): Promise<void> {
    const { links, membership, id } = node;
    const generation = `${id.name}@${id.epoch}`;
    const shared = { links, membership, clock: this.#sim, logger: silentLogger, metrics: noMetrics };
    const tables = new SharedTables(shared);
    const random = this.#sim.random.fork(generation);
    const deps = { ...shared, tables, random, self: id, codec: createMsgpackCodec() };
    // Small limits, so that the bursts of the scenario reach them.
    const bus = createClusterBus(deps, { windowEventsMax: 400, ownLaneEventsMax: 200, exactRowsMax: 2 });
    const subscriptions = new RandomSubscriptions(
      { ...subscriptionRules, checker: this.#checker, random: this.#random, handled: () => this.#sim.mark(1) },
      {
        generation,
        bus,
        linked: () => linkedGenerations(bus.links()),
        pause: (ms) => sleep(this.#sim, ms),
      },
    );
    this.#hosts.set(name, { generation, bus, tables, subscriptions, published: 0 });
    bus.onUndelivered(({ node: peer, count }) => this.#checker.senderLost(generation, peer, count));
    await tables.start();
    await bus.start();
  }

  #host(name: string): BusHost {
    return must(this.#hosts.get(name), `a node ${name}`);
  }
}

/** Checks that no event is in the node's queues or in flight to a peer. */
function isIdle({ bus, subscriptions }: BusHost): boolean {
  return subscriptions.isIdle && bus.links().every(({ inFlight }) => inFlight === 0);
}

/** Time within which the links are back, and the peers know the subscriptions again. */
const healMs = 10_000;

/** Twice the time that a subscription needs for 200 events from each of three peers, at 20 ms each. */
const quietMaxMs = 24_000;

const subscriptionRules = {
  patterns: [...everyTopic, '/a/*', '/**', '/*/a', '/b/**', '/**/a', '/c/**/a', '/{x}'],
  slowEvery: 3,
  slowMaxMs: 20,
  queueMax: 1024,
};

function toPair(cut: string): [string, string] {
  const [left = '', right = ''] = cut.split(' ');
  return [left, right];
}
