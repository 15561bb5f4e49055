import { findRandom, type Random } from '../../../../src/base/random.ts';
import type { SimCluster } from '../../../../src/testing/sim-cluster.ts';
import { findWillViolations } from './sessions-checker.ts';
import { SimMqttClient } from './sim-mqtt-client.ts';

/**
 * The MQTT clients with which the `sessions` simulation scenario checks two orderings of the broker. A device's will,
 * which the broker publishes when its connection breaks, must precede the messages of its next connection. And a new
 * subscriber must not miss a change of a retained message.
 */
export class OrderClients {
  /** A device that publishes its state on a retained topic, and a subscriber of that topic. */
  readonly clients: readonly [device: SimMqttClient, watcher: SimMqttClient];
  readonly #cluster: SimCluster;
  readonly #random: Random;
  readonly #seed: number;
  /** The numbers of the device's connections that got a CONNACK. */
  readonly #admitted = new Set<number>();
  /** Number of CONNECT packets that the device has sent, which is also the number of its latest connection. */
  #connectCount = 0;

  constructor(cluster: SimCluster, seed: number) {
    this.#cluster = cluster;
    this.#random = cluster.simulator.random.fork('order');
    this.#seed = seed;
    const topic = `order/${seed}/state`;
    const qos = this.#random.below(2) === 0 ? 0 : 1;
    const device = new SimMqttClient(cluster, {
      clientId: `plug-${seed}`,
      clean: true,
      createWill: () => ({ topic, payload: `offline ${(this.#connectCount += 1)}`, qos, retain: true }),
      onAdmitted: (client) => {
        this.#admitted.add(this.#connectCount);
        client.publish(topic, `online ${this.#connectCount}`, qos, { retain: true });
      },
    });
    this.clients = [device, new SimMqttClient(cluster, { clientId: `watcher-${seed}`, clean: true, filters: [topic] })];
  }

  /** Connects the clients that are disconnected. */
  async connect(): Promise<void> {
    for (let step = 0; step < 600 && this.clients.some(({ state }) => state !== 'connected'); step += 1) {
      for (const client of this.clients) if (client.state === 'away') client.connect(this.#anyNode());
      await this.#cluster.pass(100);
    }
  }

  /** With a chance of 1 in 6, reconnects one of the clients to a random node. */
  maybeReconnect(): void {
    const client = this.clients[this.#random.below(12)];
    if (client === undefined || client.state === 'connecting') return;
    if (this.#random.below(2) === 0) client.drop();
    client.connect(this.#anyNode());
  }

  /**
   * Checks the order of the wills that the subscriber has received. Call it only if no node was unresponsive for long,
   * because such a node may receive the messages of two others in any order.
   */
  findWillViolations(): string[] {
    const live = this.clients[1].messages.filter(({ retain }) => !retain);
    return findWillViolations(
      live.map(({ payload }) => payload.toString()),
      this.#admitted,
    );
  }

  /**
   * Changes a retained value while new clients subscribe, and checks that all subscribers end with the latest values.
   * The cluster must be stable.
   */
  async findViolations(): Promise<string[]> {
    await this.connect();
    const [device, watcher] = this.clients;
    const topic = `order/${this.#seed}/door`;
    const newcomers = [true, false, true, false].map(
      (clean, at) =>
        new SimMqttClient(this.#cluster, {
          clientId: `new-${at}`,
          clean,
          filters: at < 2 ? ['order/#'] : [topic, `order/${this.#seed}/state`],
        }),
    );
    // A slow link lets a subscription overtake the changes on their way to the node that stores the retained message.
    const slowNode =
      findRandom(
        this.#random,
        this.#cluster.running.filter((node) => node !== device.node),
      ) ?? '';
    this.#cluster.network.faults.setEdge(slowNode, device.node, { delayMinMs: 20, delayMaxMs: 20 });
    for (const client of newcomers) client.connect(this.#anyNode());
    const last = 2 + this.#random.below(8);
    for (let value = 0; value <= last; value += 1) {
      device.publish(topic, String(value), 1, { retain: true });
      await this.#cluster.pass(1);
    }
    const findStaleValues = (): string[] => [
      ...[watcher, ...newcomers].flatMap((client) =>
        findStaleValue(client, `order/${this.#seed}/state`, `online ${this.#connectCount}`),
      ),
      ...newcomers.flatMap((client) => findStaleValue(client, topic, String(last))),
    ];
    await this.#cluster.pass(400);
    // Wait longer before reporting, in case delivery is only slow.
    if (findStaleValues().length > 0) await this.#cluster.pass(20_000);
    return findStaleValues();
  }

  #anyNode(): string {
    return findRandom(this.#random, this.#cluster.running) ?? '';
  }
}

function findStaleValue({ clientId, messages }: SimMqttClient, topic: string, expected: string): string[] {
  const lastPayload = messages.findLast((message) => message.topic === topic)?.payload.toString();
  return lastPayload === expected
    ? []
    : [`${clientId} ends with ${lastPayload ?? 'nothing'} on ${topic}, and not with ${expected}`];
}
