import assert from 'node:assert/strict';
import { pickRandom, type Random } from '../../../src/base/random.ts';
import { sleep } from '../../../src/base/time/waiting.ts';
import { matchesFilter } from '../../../src/io/mqtt/machine/topic-filter.ts';
import { SimBrokers } from '../../testing/scenarios/broker/sim-brokers.ts';
import { SimMqttClient } from '../../testing/scenarios/broker/sim-mqtt-client.ts';
import { withReplication } from '../../../src/testing/sim-cluster.ts';
import { nodes, numbers } from './cluster-fixture.ts';

interface Publisher {
  readonly client: SimMqttClient;
  /** The topic and payload of each message. The payloads count up from 0. */
  readonly sent: { readonly topic: string; readonly payload: string }[];
  topic: string;
}

/** Retained publishes and new wildcard subscriptions on the brokers of `ports`, with slow links and short stalls. */
class Traffic {
  /** The nodes that accept new clients. */
  readonly ports = new Set<string>();
  readonly subscribers: { readonly client: SimMqttClient; readonly filter: string }[] = [];
  readonly #publishers: Publisher[] = [];
  readonly #brokers: SimBrokers;
  readonly #random: Random;
  readonly #subscribeEverySteps: number;

  constructor(brokers: SimBrokers) {
    this.#brokers = brokers;
    this.#random = brokers.cluster.simulator.random.fork('traffic');
    // With few subscribers, a node often has no filter yet. With many, their broadcasts wait for batches.
    this.#subscribeEverySteps = pickRandom(this.#random, [3, 10, 40]);
  }

  open(node: string): void {
    this.ports.add(node);
    for (const id of numbers(2)) {
      const client = new SimMqttClient(this.#brokers.cluster, { clientId: `${node}${id}`, clean: true });
      client.connect(node);
      this.#publishers.push({ client, sent: [], topic: '' });
    }
    if (this.#random.below(2) === 0) this.#subscribe(node);
  }

  async runUntil(work: Promise<unknown>): Promise<void> {
    const { cluster } = this.#brokers;
    let isDone = false;
    const ended = work.finally(() => (isDone = true));
    const run = async (): Promise<void> => {
      this.#step();
      await sleep(cluster.simulator, 1 + this.#random.below(60));
      if (!isDone) await run();
    };
    await cluster.settle(Promise.all([ended, run()]), 120_000);
  }

  /** The last acknowledged value of each topic. */
  findNewest(): Map<string, number> {
    return new Map(
      this.#publishers.flatMap(({ client, sent }) =>
        sent
          .filter(({ payload }) => client.acknowledged.has(payload))
          .map(({ topic, payload }) => [topic, Number(payload)] as const),
      ),
    );
  }

  #step(): void {
    const { network, running } = this.#brokers.cluster;
    const random = this.#random;
    // Pauses in the publishing let a search finish in one round.
    if (this.#brokers.cluster.simulator.now() % 3000 < 2000) this.#publish(pickRandom(random, this.#publishers));
    if (random.below(this.#subscribeEverySteps) === 0) this.#subscribe(pickRandom(random, [...this.ports]));
    if (random.below(40) === 0) network.machine(pickRandom(random, running)).loop.pause(random.below(800));
    if (random.below(10) === 0) {
      const delayMaxMs = pickRandom(random, [1, 1, 20, 100, 300]);
      network.faults.setEdge(pickRandom(random, running), pickRandom(random, running), { delayMaxMs });
    }
  }

  /** A topic gets only a few values, because a later one would hide the loss of an earlier one. */
  #publish(publisher: Publisher): void {
    const { client, sent } = publisher;
    if (client.state !== 'connected') return;
    const payload = String(sent.length);
    if (sent.length === 0 || this.#random.below(2) === 0) {
      publisher.topic = `st/g${this.#random.below(3)}/${client.clientId}-${payload}`;
    }
    sent.push({ topic: publisher.topic, payload });
    client.publish(publisher.topic, payload, 1, { retain: true });
  }

  #subscribe(node: string): void {
    const filter = pickRandom(this.#random, ['st/#', 'st/+/+', 'st/g0/+', '+/g1/#', 'st/g2/#']);
    const client = new SimMqttClient(this.#brokers.cluster, {
      clientId: `subscriber ${this.subscribers.length}`,
      clean: true,
      onAdmitted: (self) => self.subscribe([filter], 1),
    });
    client.connect(node);
    this.subscribers.push({ client, filter });
  }
}

/** Grows three brokers to five, and stops two of them. Returns the subscribers that end without a newest value. */
async function findOutdated(seed: number): Promise<string[]> {
  const brokers = new SimBrokers(seed, [...nodes, 'd', 'e'], { slots: 32 }, withReplication(nodes));
  const { cluster } = brokers;
  const random = cluster.simulator.random.fork('scaling');
  const wait = (msMax: number): Promise<void> => sleep(cluster.simulator, random.below(msMax));
  await brokers.start(nodes);
  const traffic = new Traffic(brokers);
  for (const node of nodes) traffic.open(node);
  await traffic.runUntil(sleep(cluster.simulator, 2000));
  const join = async (node: string): Promise<void> => {
    await wait(1000);
    await brokers.launch(node);
    traffic.open(node);
    await wait(8000);
  };
  await traffic.runUntil(Promise.all(['d', 'e'].map(join)));
  for (const node of [pickRandom(random, [...nodes, 'd']), 'e'].slice(0, random.below(3))) {
    traffic.ports.delete(node);
    await traffic.runUntil(cluster.stop(node).then(() => wait(2000)));
  }
  cluster.network.faults.clearEdges();
  await cluster.pass(15_000);
  const newest = [...traffic.findNewest()];
  const subscribers = traffic.subscribers.filter(({ client }) => traffic.ports.has(client.node));
  assert.ok(newest.length > 20 && subscribers.length > 0);
  return subscribers.flatMap(({ client, filter }) => {
    const last = new Map(client.messages.map(({ topic, payload }) => [topic, Number(payload.toString())]));
    const outdated = newest.filter(([topic, value]) => matchesFilter(filter, topic) && (last.get(topic) ?? -1) < value);
    return outdated.length === 0
      ? []
      : `${client.clientId} (${client.state}) on ${client.node}: ${outdated.slice(0, 5).join(' ')}`;
  });
}

describe('wildcard subscriptions while brokers join and leave @slow', function scaling() {
  this.timeout(120_000);

  for (const seed of [3, 9, 12]) {
    it(`end with the newest retained message of each topic, with seed ${seed}`, async () => {
      assert.deepEqual(await findOutdated(seed), []);
    });
  }
});
