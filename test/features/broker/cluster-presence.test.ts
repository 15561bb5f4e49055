import assert from 'node:assert/strict';
import { every } from '../../../src/base/time/every.ts';
import type { SimBrokers } from '../../testing/scenarios/broker/sim-brokers.ts';
import { SimMqttClient } from '../../testing/scenarios/broker/sim-mqtt-client.ts';
import { withReplication } from '../../../src/testing/sim-cluster.ts';
import { connect, cutOff, heal, keyOf, nodes, slowDown, startBrokers } from './cluster-fixture.ts';

/** A device with a retained will that publishes "online" after each connect, and reconnects when it is disconnected. */
class Plug {
  readonly client: SimMqttClient;
  /** Called between the CONNACK and the publication of "online". */
  onAdmitted: (() => void) | undefined;
  readonly #brokers: SimBrokers;
  readonly #topic: string;
  #count = 0;

  constructor(brokers: SimBrokers, clientId: string, topic: string) {
    this.#brokers = brokers;
    this.#topic = topic;
    this.client = new SimMqttClient(brokers.cluster, {
      clientId,
      clean: true,
      createWill: () => ({ topic, payload: `offline ${(this.#count += 1)}`, qos: 0, retain: true }),
      onAdmitted: (client) => {
        this.onAdmitted?.();
        this.onAdmitted = undefined;
        client.publish(topic, `online ${this.#count}`, 0, { retain: true });
      },
    });
    every(brokers.cluster.simulator, 100, () => {
      if (this.#count > 0 && this.client.state === 'away') this.client.connect(this.client.node);
    });
  }

  /** Checks that a new subscriber, and the given ones, end with the value of the newest connection. */
  async assertOnline(...watchers: SimMqttClient[]): Promise<void> {
    await this.#brokers.cluster.pass(3000);
    const newcomer = await connect(this.#brokers, 'b', { clientId: 'new', clean: true, filters: [this.#topic] });
    await this.#brokers.cluster.pass(1000);
    for (const { payloads } of [newcomer, ...watchers]) assert.equal(payloads.at(-1), `online ${this.#count}`);
  }
}

describe('the retained presence of an MQTT client is that of its newest connection @slow', () => {
  it('if the node of its previous connection stores a message slowly, without another reconnect', async () => {
    const brokers = await startBrokers();
    const plug = new Plug(brokers, keyOf(brokers, 'b', 'plug'), keyOf(brokers, 'c', 'state/', 'b'));
    slowDown(brokers, 'a', 'c', 600);
    await connect(brokers, 'a', plug.client);
    await connect(brokers, 'b', plug.client);
    await plug.assertOnline();
    assert.equal(plug.client.newSessionCount, 2);
  });

  it('if a message of its previous connection arrives after a partition', async () => {
    const brokers = await startBrokers({}, withReplication(nodes));
    const plug = new Plug(brokers, keyOf(brokers, 'b', 'plug'), keyOf(brokers, 'b', 'state/'));
    plug.onAdmitted = () => {
      for (const other of ['b', 'c']) brokers.cluster.network.faults.cut('a', other);
    };
    await connect(brokers, 'a', plug.client);
    await cutOff(brokers, 'a');
    await connect(brokers, 'b', plug.client);
    await heal(brokers);
    await plug.assertOnline();
    // Some clients never reconnect after a DISCONNECT.
    assert.equal(plug.client.lastDisconnect, undefined);
  });

  it('if a late message of its previous connection has overwritten nothing, without another reconnect', async () => {
    const brokers = await startBrokers();
    const plug = new Plug(brokers, keyOf(brokers, 'b', 'plug'), keyOf(brokers, 'c', 'state/', 'b'));
    // The message is stored in time, and only its confirmation is late.
    slowDown(brokers, 'c', 'a', 1500);
    await connect(brokers, 'a', plug.client);
    await connect(brokers, 'b', plug.client);
    await plug.assertOnline();
    assert.equal(plug.client.newSessionCount, 2);
  });

  it('if a paused node reads a message of its previous connection late', async () => {
    const brokers = await startBrokers();
    const { cluster } = brokers;
    const plug = new Plug(brokers, keyOf(brokers, 'b', 'plug', 'c'), keyOf(brokers, 'b', 'state/', 'c'));
    plug.onAdmitted = () => cluster.network.machine('a').loop.pause(3000);
    await connect(brokers, 'a', plug.client);
    await connect(brokers, 'b', plug.client);
    await cluster.pass(3000);
    await plug.assertOnline();
  });

  it('if a merge restores a will that the other side has published', async () => {
    const brokers = await startBrokers();
    const plug = new Plug(brokers, keyOf(brokers, 'c', 'plug', 'b'), keyOf(brokers, 'b', 'state/', 'a'));
    await connect(brokers, 'a', plug.client);
    // Node c records the takeover, but its replica never gets that change.
    brokers.cluster.network.faults.cut('c', 'b');
    plug.client.connect('a');
    await brokers.cluster.pass(100);
    brokers.cluster.network.faults.partition(['c'], ['a', 'b']);
    await brokers.cluster.until(() => plug.client.state === 'connected');
    await brokers.cluster.pass(1000);
    await heal(brokers);
    await plug.assertOnline();
  });

  it('if it connects to a node that has only some of its links back after a pause', async () => {
    const brokers = await startBrokers({}, withReplication(nodes));
    const { cluster } = brokers;
    const topic = keyOf(brokers, 'a', 'state/');
    const plug = new Plug(brokers, keyOf(brokers, 'a', 'plug'), topic);
    cluster.network.machine('b').loop.pause(12_000);
    await cluster.pass(11_000);
    const watcher = await connect(brokers, 'c', { clientId: keyOf(brokers, 'a', 'w'), clean: true, filters: [topic] });
    slowDown(brokers, 'b', 'c', 50);
    await connect(brokers, 'b', plug.client);
    await plug.assertOnline(watcher);
  });

  it('if the links of its node return two seconds apart after a partition', async () => {
    const brokers = await startBrokers({}, withReplication(nodes));
    const { cluster } = brokers;
    await cutOff(brokers, 'b');
    await cluster.pass(15_000);
    const topic = keyOf(brokers, 'a', 'state/');
    const plug = new Plug(brokers, keyOf(brokers, 'a', 'plug'), topic);
    const watcher = await connect(brokers, 'c', { clientId: keyOf(brokers, 'a', 'w'), clean: true, filters: [topic] });
    slowDown(brokers, 'b', 'c', 400);
    cluster.network.faults.heal();
    await connect(brokers, 'b', plug.client);
    await plug.assertOnline(watcher);
  });

  it('if the others have removed its node, which has not noticed the partition', async () => {
    const brokers = await startBrokers();
    const { cluster } = brokers;
    const { faults } = cluster.network;
    const topic = keyOf(brokers, 'a', 'state/', 'c');
    const plug = new Plug(brokers, keyOf(brokers, 'a', 'plug', 'c'), topic);
    const watcher = await connect(brokers, 'c', { clientId: keyOf(brokers, 'a', 'w'), clean: true, filters: [topic] });
    faults.partition(['b'], ['a', 'c']);
    await cluster.until(() => ['a', 'c'].every((node) => cluster.node(node).members().length === 2));
    assert.equal(cluster.node('b').parts.links().links().length, 2);
    faults.partition(['b'], ['c']);
    await cluster.until(() => cluster.node('a').parts.links().findLink('b') !== undefined);
    plug.client.connect('b');
    await cluster.pass(500);
    await heal(brokers);
    await plug.assertOnline(watcher);
  });
});

describe('the CONNACK of an MQTT client does not wait @slow', () => {
  it('for retained messages that are not on the topic of a will', async () => {
    const brokers = await startBrokers();
    const client = await connect(brokers, 'a', { clientId: keyOf(brokers, 'b', 'meter', 'a'), clean: true });
    slowDown(brokers, 'a', 'c', 800);
    client.publish(keyOf(brokers, 'c', 'reading/', 'b'), '1', 0, { retain: true });
    await brokers.cluster.pass(10);
    client.connect('b');
    await brokers.cluster.pass(200);
    assert.equal(client.state, 'connected');
  });

  for (const how of ['stopped', 'crashed']) {
    it(`for nodes that have ${how}, when one of them starts again`, async () => {
      const brokers = await startBrokers();
      const { cluster } = brokers;
      for (const node of ['b', 'c']) {
        if (how === 'stopped') await cluster.settle(cluster.stop(node));
        else cluster.kill(node, 'reset');
      }
      await brokers.untilStable();
      await brokers.open(['b']);
      await cluster.until(() => cluster.node('a').members().length === 2);
      const client = new SimMqttClient(cluster, { clientId: 'meter', clean: true });
      client.connect('a');
      await cluster.pass(300);
      assert.equal(client.state, 'connected');
    });
  }
});
