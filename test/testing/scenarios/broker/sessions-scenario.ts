import { after } from '../../../../src/base/clock.ts';
import { isBytes } from '../../../../src/base/data.ts';
import { findRandom, type Random } from '../../../../src/base/random.ts';
import { bytesToText } from '../../../../src/base/text.ts';
import { type SimCluster, withReplication } from '../../../../src/testing/sim-cluster.ts';
import { type SimOutcome, type SimScenario, toOutcome } from '../../sim-scenario.ts';
import { mergedMs } from '../../../../src/features/broker/machine/slot/slot-gaps.ts';
import { OrderClients } from './order-clients.ts';
import {
  findClientViolations,
  findDeliveryViolations,
  findRetainedViolations,
  type SentMessage,
} from './sessions-checker.ts';
import { SimBrokers } from './sim-brokers.ts';
import { type SimClientOptions, SimMqttClient } from './sim-mqtt-client.ts';

/**
 * MQTT clients that roam between three brokers while these fail. One run in four uses replication, and then no failure
 * weakens the guarantees.
 */
export const sessionsScenario: SimScenario = {
  name: 'sessions',
  summary:
    'MQTT clients roam while brokers are killed, restarted and partitioned: nothing acknowledged is lost, QoS 2 arrives once, wills and retained values keep their order',
  run: (seed) => new SessionsRun(seed).run(),
};

/** The names of the nodes. */
const names = ['a', 'b', 'c'];
/**
 * The failures, one per seed. `silent-kill` resets no connections, `power` cuts the power of all nodes, and `staggered`
 * kills all nodes and restarts them one by one.
 */
const failures = [
  'kill',
  'stop',
  'two-kills',
  'kill',
  'power',
  'silent-kill',
  'pause',
  'partition',
  'staggered',
] as const;
const topics = ['data/plain', 'data/retained', 'work/item', '$p2p/direct/note'] as const;

interface Published extends Omit<SentMessage, 'mustArrive'> {
  readonly topic: string;
  readonly publisher: SimMqttClient;
}

/**
 * One run of the scenario. It starts three brokers, connects the clients, and injects one kind of failure, chosen by
 * the seed, in the middle of a burst of messages. The clients publish at QoS 1 and 2, and keep reconnecting to random
 * nodes.
 *
 * After the cluster has recovered and all exchanges are complete, it compares what each client received with what was
 * acknowledged. Without replication, a partition or a staggered restart of all nodes weakens the guarantees, as
 * `#findViolations` describes.
 */
class SessionsRun {
  readonly #failure: (typeof failures)[number];
  readonly #isReplicated: boolean;
  readonly #brokers: SimBrokers;
  readonly #cluster: SimCluster;
  readonly #random: Random;
  readonly #publishers: readonly SimMqttClient[];
  readonly #readers: readonly SimMqttClient[];
  /** The members of one shared subscription. */
  readonly #workers: readonly SimMqttClient[];
  /** The receiver of the point-to-point (`$p2p`) messages. */
  readonly #p2pReceiver: SimMqttClient;
  readonly #willReader: SimMqttClient;
  /** The clients with persistent sessions: publishers, readers, workers, `#p2pReceiver` and `#willReader`. */
  readonly #persistentClients: readonly SimMqttClient[];
  /** Two clients with one id. */
  readonly #sameIdClients: readonly SimMqttClient[];
  /** One client with a will on each node. These clients never reconnect. */
  readonly #devices: readonly SimMqttClient[];
  readonly #orderClients: OrderClients;
  readonly #published: Published[] = [];
  /**
   * Messages that were published before a partition ended, and were not acknowledged before it began. They may be lost
   * without replication.
   */
  readonly #uncertain = new Set<Published>();
  /** Number of times that a client was chosen to disconnect or reconnect. */
  #reconnectCount = 0;

  constructor(seed: number) {
    this.#failure = failures[seed % failures.length] ?? 'kill';
    const hasData = this.#failure === 'power' || this.#failure === 'staggered' || seed % 5 === 0;
    this.#isReplicated = seed % 4 === 2;
    const unreplicatedOptions = hasData ? { data: '/data' } : {};
    this.#brokers = new SimBrokers(
      seed,
      names,
      { slots: 4 },
      this.#isReplicated ? withReplication(names) : unreplicatedOptions,
    );
    this.#cluster = this.#brokers.cluster;
    this.#random = this.#cluster.simulator.random.fork('sessions');
    // Further clients with their own checks: a will precedes the messages of its client's next connection, and a new
    // subscriber misses no change of a retained message.
    this.#orderClients = new OrderClients(this.#cluster, seed);
    // The brokers hash client ids into slots, each owned by one node. With the seed in the ids, the owners differ
    // between runs.
    const create = (name: string, options: Partial<SimClientOptions> = {}): SimMqttClient =>
      new SimMqttClient(this.#cluster, {
        clientId: `${name}-${seed}`,
        properties: { receiveMaximum: 1 + this.#random.below(6) },
        ...options,
      });
    this.#publishers = [create('p1'), create('p2')];
    this.#readers = [create('r1', { filters: ['data/#'] }), create('r2', { filters: ['data/+', '+/plain'] })];
    this.#workers = ['w1', 'w2'].map((name) => create(name, { filters: ['$share/g/work/#'] }));
    this.#p2pReceiver = create('direct', { clientId: 'direct' });
    this.#willReader = create('wills', { filters: ['will'] });
    this.#persistentClients = [
      ...this.#publishers,
      ...this.#readers,
      ...this.#workers,
      this.#p2pReceiver,
      this.#willReader,
    ];
    this.#sameIdClients = [create('twin', { clean: true }), create('twin', { clean: seed % 3 > 0 })];
    this.#devices = names.map((name) =>
      create(`on-${name}`, { clean: true, will: { topic: 'will', payload: name, qos: 2, retain: false } }),
    );
  }

  async run(): Promise<SimOutcome> {
    const cluster = this.#cluster;
    await this.#brokers.startAll();
    if (this.#isReplicated) await this.#defineStream();
    for (const [at, device] of this.#devices.entries()) device.connect(names[at] ?? '');
    await this.#orderClients.connect();
    await this.#drainClients();
    await this.#injectFailure();
    await this.#brokers.untilStable();
    this.#scheduleActions(6, 20);
    await cluster.pass(1200);
    await this.#drainClients();
    // A new subscriber, which receives the retained message.
    const lateSubscriber = new SimMqttClient(cluster, { clientId: 'late', clean: true, filters: ['+/retained'] });
    lateSubscriber.connect(this.#anyNode());
    await cluster.pass(400);
    // Wait longer before reporting, in case delivery is only slow.
    if (this.#findViolations(lateSubscriber).length > 0) await cluster.pass(20_000);
    const violations = [...this.#findViolations(lateSubscriber), ...(await this.#orderClients.findViolations())];
    if (['stop', 'kill', 'two-kills'].includes(this.#failure)) {
      violations.push(...this.#orderClients.findWillViolations());
    }
    if (this.#isReplicated) violations.push(...(await cluster.settle(this.#findStreamViolations())));
    const counts = {
      [this.#failure]: 1,
      'with copies': Number(this.#isReplicated),
      published: this.#published.length,
      received: this.#persistentClients.reduce((sum, { messages }) => sum + messages.length, 0),
      wills: this.#willReader.messages.length,
      moves: this.#reconnectCount,
    };
    return toOutcome(cluster.simulator, violations, counts);
  }

  async #defineStream(): Promise<void> {
    const cluster = this.#cluster;
    for (const name of names) {
      await cluster.settle(cluster.node(name).streams.define('data', { topics: ['/mqtt/data/**'] }));
    }
    await cluster.pass(1000);
  }

  /**
   * Checks the stream that records `data/#`. Order is not checked, because a stream that was unavailable for long may
   * get messages out of order.
   */
  async #findStreamViolations(): Promise<string[]> {
    const stream = await this.#cluster.node(this.#anyNode()).streams.open('data');
    const received: string[] = [];
    for await (const { value } of stream.read({ untilNow: true })) {
      received.push(isBytes(value) ? bytesToText(value) : '');
    }
    const sent = this.#published
      .filter(({ topic }) => topic.startsWith('data/'))
      .map(({ payload, qos, orderingKey: line, publisher: by }) => ({
        payload,
        qos,
        orderingKey: line,
        mustArrive: by.acknowledged.has(payload),
      }));
    return findDeliveryViolations('the stream', sent, received, { isExactlyOnce: true, isOrdered: false });
  }

  async #injectFailure(): Promise<void> {
    const cluster = this.#cluster;
    const victim = await this.#beginLoad();
    switch (this.#failure) {
      case 'kill':
      case 'silent-kill':
        this.#kill(victim);
        break;
      case 'two-kills':
        this.#kill(victim);
        if (this.#isReplicated) cluster.disk(victim).erase();
        if (this.#random.below(2) === 0) await this.#brokers.untilStable();
        await this.#brokers.startAll();
        // A member of the registry's Raft group whose disk was erased counts as failed until it has caught up. A second
        // failure before that would stop the registry.
        if (this.#isReplicated) await cluster.pass(5000);
        this.#kill(await this.#beginLoad());
        break;
      case 'stop':
        await cluster.settle(cluster.stop(victim));
        await this.#brokers.startAll();
        break;
      case 'power':
        cluster.failPower(...names);
        for (const name of names) this.#dropClientsOf(name);
        await this.#brokers.startAll();
        break;
      case 'staggered':
        await this.#restartInTurn();
        break;
      case 'pause': {
        const pauseMs = 200 + this.#random.below(8000);
        cluster.network.machine(victim).loop.pause(pauseMs);
        this.#scheduleActions(10, pauseMs);
        await cluster.pass(pauseMs);
        break;
      }
      case 'partition':
        await this.#partition(victim);
    }
  }

  async #restartInTurn(): Promise<void> {
    const cluster = this.#cluster;
    for (const name of names) this.#kill(name);
    const first = this.#random.below(names.length);
    for (const name of [...names.slice(first), ...names.slice(0, first)]) {
      // `open` waits only until the node's ports are open, while `start` also waits until the brokers are stable.
      await (this.#isReplicated ? this.#brokers.open([name]) : this.#brokers.start([name]));
      const pauseMs = 100 + this.#random.below(15_000);
      this.#scheduleActions(15, pauseMs);
      await cluster.pass(pauseMs);
    }
    // When a node returns, its stored sessions are merged with those that the others have created meanwhile. The
    // brokers allow `mergedMs` for that, and work normally only afterwards.
    await cluster.pass(mergedMs);
  }

  async #partition(victim: string): Promise<void> {
    const { faults } = this.#cluster.network;
    const acknowledgedBefore = new Set(
      this.#published.filter(({ publisher: by, payload }) => by.acknowledged.has(payload)),
    );
    for (const other of names.filter((name) => name !== victim)) {
      faults.cut(victim, other);
      faults.cut(other, victim);
    }
    const cutMs = 1000 + this.#random.below(20_000);
    this.#scheduleActions(20, cutMs);
    await this.#cluster.pass(cutMs);
    faults.heal();
    await this.#brokers.untilStable();
    await this.#cluster.pass(3000);
    await this.#drainClients();
    for (const message of this.#published) if (!acknowledgedBefore.has(message)) this.#uncertain.add(message);
  }

  /**
   * Starts a burst of load, and returns a random node while messages are still in flight, so that a failure hits them.
   */
  async #beginLoad(): Promise<string> {
    this.#scheduleActions(22, 12);
    this.#scheduleActions(8, 1000);
    await this.#cluster.pass(3 + this.#random.below(90) / 10);
    return this.#anyNode();
  }

  /** Schedules `count` random publishes or reconnects, at random times within the next `overMs`. */
  #scheduleActions(count: number, overMs: number): void {
    const { simulator } = this.#cluster;
    for (let step = 0; step < count; step += 1) {
      simulator.setTimer(after(simulator.now(), this.#random.below(overMs * 10) / 10), () =>
        this.#publishOrReconnect(),
      );
    }
  }

  #publishOrReconnect(): void {
    const random = this.#random;
    this.#orderClients.maybeReconnect();
    const publisher = findRandom(random, this.#publishers);
    if (publisher?.state === 'away') publisher.connect(this.#anyNode());
    if (publisher?.state === 'connected' && random.below(10) < 7) {
      const topic = findRandom(random, topics) ?? '';
      const qos = random.below(2) === 0 ? 1 : 2;
      // The ordering key: messages with the same publisher, topic and QoS must arrive in order.
      const orderingKey = `${publisher.clientId} ${topic} QoS ${qos}`;
      const payload = `message ${this.#published.length} (${orderingKey})`;
      this.#published.push({ payload, qos, orderingKey, topic, publisher });
      publisher.publish(topic, payload, qos, { retain: topic === 'data/retained' });
      return;
    }
    const client = findRandom(random, [...this.#persistentClients, ...this.#sameIdClients]);
    this.#reconnectCount += 1;
    if (random.below(2) === 0) client?.drop();
    if (random.below(4) > 0) client?.connect(this.#anyNode());
  }

  #kill(name: string): void {
    this.#cluster.kill(name, this.#failure === 'silent-kill' ? 'silent' : 'reset');
    this.#dropClientsOf(name);
  }

  /** Disconnects the clients of a node, as their keep-alive timeout would. */
  #dropClientsOf(name: string): void {
    const clients = [
      ...this.#persistentClients,
      ...this.#sameIdClients,
      ...this.#devices,
      ...this.#orderClients.clients,
    ];
    for (const client of clients) if (client.node === name) client.drop();
  }

  /** Connects all persistent clients, and waits until their exchanges are complete. */
  async #drainClients(): Promise<void> {
    for (let step = 0; step < 600 && this.#findUnfinished().length > 0; step += 1) {
      for (const client of this.#persistentClients) if (client.state === 'away') client.connect(this.#anyNode());
      await this.#cluster.pass(100);
    }
  }

  #findUnfinished(): readonly SimMqttClient[] {
    return this.#persistentClients.filter(({ state, openCount }) => state !== 'connected' || openCount > 0);
  }

  #anyNode(): string {
    return findRandom(this.#random, this.#cluster.running) ?? 'a';
  }

  #findViolations(lateSubscriber: SimMqttClient): string[] {
    const hasFullGuarantees = this.#isReplicated || this.#failure !== 'partition';
    const sent = (prefix: string): SentMessage[] =>
      this.#published
        .filter(({ topic }) => topic.startsWith(prefix))
        .map((one) => ({
          payload: one.payload,
          qos: one.qos,
          orderingKey: one.orderingKey,
          // A client that was connected to both sides of a partition has packet identifiers from two sessions, so QoS 2
          // guarantees nothing then.
          mustArrive:
            one.publisher.acknowledged.has(one.payload) &&
            (hasFullGuarantees || (one.qos === 1 && !this.#uncertain.has(one))),
        }));
    // Without replication, a staggered restart can duplicate even a QoS 2 message: one that was in flight when all
    // nodes died may be queued again for a session that has already received it.
    const guarantees = {
      isExactlyOnce: this.#isReplicated || (hasFullGuarantees && this.#failure !== 'staggered'),
      isOrdered: hasFullGuarantees,
    };
    const clients = {
      sameIdClients: this.#sameIdClients,
      persistentClients: this.#persistentClients,
      devices: this.#devices,
      wills: this.#willReader.payloads,
    };
    return [
      ...this.#findUnfinished().map(({ clientId, state }) => `${clientId} is ${state} and cannot finish`),
      ...this.#readers.flatMap(({ clientId, payloads }) =>
        findDeliveryViolations(clientId, sent('data/'), payloads, guarantees),
      ),
      ...findDeliveryViolations('direct', sent('$p2p/'), this.#p2pReceiver.payloads, guarantees),
      ...findDeliveryViolations(
        'the group',
        sent('work/'),
        this.#workers.flatMap(({ payloads }) => payloads),
        { ...guarantees, isOrdered: false },
      ),
      ...findClientViolations(clients, hasFullGuarantees),
      ...findRetainedViolations(sent('data/retained'), lateSubscriber.payloads, hasFullGuarantees),
    ];
  }
}
