import assert from 'node:assert/strict';
import { every } from '../../../src/base/time/every.ts';
import { findWillViolations } from '../../testing/scenarios/broker/sessions-checker.ts';
import { SimBrokers } from '../../testing/scenarios/broker/sim-brokers.ts';
import { type SimClientOptions, SimMqttClient } from '../../testing/scenarios/broker/sim-mqtt-client.ts';
import { withReplication } from '../../../src/testing/sim-cluster.ts';
import { connect, cutOff, heal, keyOf, nodes, numbers, otherNode, slowDown, startBrokers } from './cluster-fixture.ts';

/** The last payload of each topic. */
function lastValues({ messages }: SimMqttClient): string[] {
  return [...new Map(messages.map(({ topic, payload }) => [topic, payload.toString()])).values()];
}

/** Connects a device that says "online" right after its CONNACK. */
async function comeOnline({ cluster }: SimBrokers, node: string, options: SimClientOptions): Promise<SimMqttClient> {
  const device = new SimMqttClient(cluster, options);
  device.connect(node);
  await cluster.until(() => device.state === 'connected');
  device.publish(options.will?.topic ?? '', 'online', options.will?.qos ?? 0, { retain: true });
  return device;
}

function deviceOf(clientId: string, topic: string, qos: 0 | 1 = 1): SimClientOptions {
  return { clientId, clean: true, will: { topic, payload: 'offline', qos, retain: true } };
}

/** Its number decides its QoS, its session and its will delay. It never connects again by itself. */
class NumberedDevice {
  readonly client: SimMqttClient;
  count = 0;
  readonly #topic: string;
  readonly #admitted = new Set<number>();

  constructor(cluster: SimBrokers['cluster'], number: number) {
    const topic = `state/${number}`;
    const qos = ([0, 1, 2] as const)[number % 3] ?? 0;
    const properties = { willDelayInterval: number % 4 < 2 ? 0 : 1 };
    this.#topic = topic;
    this.client = new SimMqttClient(cluster, {
      clientId: `plug${number}`,
      clean: number % 2 === 0,
      createWill: () => ({ topic, payload: `offline ${(this.count += 1)}`, qos, retain: true, properties }),
      onAdmitted: (client) => {
        this.#admitted.add(this.count);
        client.publish(topic, `online ${this.count}`, 0, { retain: true });
      },
    });
  }

  findFaults({ messages }: SimMqttClient): string[] {
    const got = messages.filter(({ topic }) => topic === this.#topic).map(({ payload }) => payload.toString());
    const { clientId, state } = this.client;
    const isOnline = state === 'connected' && got.at(-1) === `online ${this.count}`;
    return [
      ...findWillViolations(got, this.#admitted),
      ...(isOnline ? [] : [`${clientId} is ${state}: ${got.at(-1)}`]),
    ];
  }
}

async function readRetained(brokers: SimBrokers, node: string): Promise<string[]> {
  const reader = await connect(brokers, node, { clientId: 'reader', clean: true, filters: ['state/#'] });
  await brokers.cluster.pass(1000);
  return lastValues(reader);
}

describe('a will in a cluster @slow', function wills() {
  this.timeout(120_000);

  for (const qos of [0, 1] as const) {
    for (const how of ['a takeover', 'a broken connection'] as const) {
      it(`is published before the next connection after ${how}, at QoS ${qos}`, async () => {
        const brokers = await startBrokers({ slots: 32 });
        const options = deviceOf(keyOf(brokers, 'a', 'plug', 'b'), keyOf(brokers, 'c', 'state/'), qos);
        const watcher = await connect(brokers, 'c', { clientId: 'watcher', clean: true, filters: ['state/#'] });
        const first = await comeOnline(brokers, 'a', options);
        await brokers.cluster.pass(100);
        slowDown(brokers, 'a', 'c', 50);
        if (how === 'a broken connection') first.drop();
        await comeOnline(brokers, 'b', options);
        await brokers.cluster.pass(1000);
        assert.deepEqual(watcher.payloads, ['online', 'offline', 'online']);
        assert.deepEqual(await readRetained(brokers, 'b'), ['online']);
      });
    }
  }

  it('reaches a subscriber on a slow node first, even if nobody stores it', async () => {
    const brokers = await startBrokers({ slots: 32 });
    const will = { topic: 'state', payload: 'offline', qos: 0, retain: false } as const;
    const options = { clientId: keyOf(brokers, 'a', 'plug', 'b'), clean: true, will };
    const watcher = await connect(brokers, 'c', { clientId: 'watcher', clean: true, filters: ['state'] });
    await connect(brokers, 'a', options);
    slowDown(brokers, 'a', 'c', 50);
    await comeOnline(brokers, 'b', options);
    await brokers.cluster.pass(1000);
    assert.deepEqual(watcher.payloads, ['offline', 'online']);
  });

  for (const how of ['reset', 'silent'] as const) {
    it(`is published before the next connection after its node dies (${how})`, async () => {
      const brokers = await startBrokers({ slots: 32 });
      const all = numbers(20).map((number) => deviceOf(`plug${number}`, `state/${number}`));
      const watcher = await connect(brokers, 'c', { clientId: 'watcher', clean: true, filters: ['state/#'] });
      for (const options of all) await comeOnline(brokers, 'a', options);
      await brokers.cluster.pass(100);
      brokers.cluster.kill('a', how);
      slowDown(brokers, 'c', 'b', 20);
      const away = new Map(all.map((options) => [new SimMqttClient(brokers.cluster, options), options.will?.topic]));
      while (away.size > 0) {
        for (const [device, topic = ''] of away) {
          if (device.state === 'away') device.connect('b');
          if (device.state !== 'connected') continue;
          device.publish(topic, 'online', 0, { retain: true });
          away.delete(device);
        }
        await brokers.cluster.until(
          () => away.size === 0 || [...away.keys()].some(({ state }) => state !== 'connecting'),
        );
      }
      await brokers.cluster.pass(15_000);
      const online = all.map(() => 'online');
      assert.deepEqual([lastValues(watcher), await readRetained(brokers, 'c')], [online, online]);
    });
  }

  it('is not overtaken at QoS 0 while it waits in the queue of a clean session', async () => {
    const brokers = await startBrokers();
    const properties = { receiveMaximum: 1 };
    const watcher = await connect(brokers, 'c', { clientId: 'watcher', clean: true, filters: ['state/#'], properties });
    await connect(brokers, 'a', deviceOf('plug', 'state/plug'));
    const busy = await connect(brokers, 'c', { clientId: 'busy', clean: true });
    slowDown(brokers, 'c', 'clients', 50);
    for (const number of numbers(10)) busy.publish('state/other', number, 1);
    const device = await connect(brokers, 'b', { clientId: 'plug', clean: true });
    device.publish('state/plug', 'online', 0, { retain: true });
    await brokers.cluster.pass(2000);
    const got = watcher.messages.filter(({ topic }) => topic === 'state/plug').map(({ payload }) => payload.toString());
    assert.deepEqual(got, ['offline', 'online']);
  });

  it('from an earlier connection on the other side of a partition makes the device announce itself again', async () => {
    const brokers = await startBrokers({ slots: 32 });
    const options = deviceOf(keyOf(brokers, 'a', 'plug', 'b'), 'state/plug');
    await comeOnline(brokers, 'a', options);
    await brokers.cluster.pass(100);
    await cutOff(brokers, 'a');
    const device = await comeOnline(brokers, 'a', options);
    await heal(brokers);
    assert.equal(device.state, 'away');
    await comeOnline(brokers, 'a', options);
    assert.deepEqual(await readRetained(brokers, 'c'), ['online']);
  });

  it('follows the end of the old connection, so offline is published before online', async () => {
    const brokers = await startBrokers({ slots: 32 });
    const clientId = keyOf(brokers, 'a', 'plug', 'b');
    const events: unknown[] = [];
    const { bus } = brokers.cluster.node('b');
    bus.subscribe(`/mqtt-client/${clientId}/{event}`, ({ captures }) => void events.push(captures['event']));
    await connect(brokers, 'c', { clientId });
    slowDown(brokers, 'a', 'c', 50);
    await connect(brokers, 'b', { clientId });
    assert.deepEqual(events, ['online', 'offline', 'online']);
  });

  for (const how of ['a takeover', 'a broken connection'] as const) {
    it(`has its offline event arrive before online at a subscriber behind a slow link, after ${how}`, async () => {
      const brokers = await startBrokers({ slots: 32 });
      const clientId = keyOf(brokers, 'a', 'plug', 'b');
      const events: unknown[] = [];
      const { bus } = brokers.cluster.node('b');
      bus.subscribe(`/mqtt-client/${clientId}/{event}`, ({ captures }) => void events.push(captures['event']));
      await brokers.cluster.pass(200);
      const first = await connect(brokers, 'c', { clientId });
      slowDown(brokers, 'c', 'b', 100);
      if (how === 'a broken connection') first.drop();
      await brokers.cluster.pass(20);
      await connect(brokers, 'a', { clientId });
      assert.deepEqual(events, ['online', 'offline', 'online']);
    });
  }

  it('is awaited for as long as the paused node of a subscriber is a member', async () => {
    const brokers = await startBrokers({ slots: 32 });
    const { cluster } = brokers;
    const will = { topic: 'state', payload: 'offline', qos: 0, retain: false } as const;
    const options = { clientId: keyOf(brokers, 'a', 'plug', 'b'), clean: true, will };
    await connect(brokers, 'c', { clientId: 'watcher', clean: true, filters: ['state'] });
    const device = await connect(brokers, 'a', options);
    cluster.network.machine('c').loop.pause(30_000);
    device.connect('b');
    await cluster.until(() => device.state !== 'connecting');
    assert.deepEqual([device.state, cluster.node('a').members().length], ['connected', 2]);
  });

  it('is not overtaken by a client that a stopping broker would admit', async () => {
    const brokers = await startBrokers({ slots: 32 });
    const options = deviceOf(keyOf(brokers, 'a', 'plug'), keyOf(brokers, 'c', 'state/'));
    await connect(brokers, 'a', options);
    slowDown(brokers, 'a', 'c', 200);
    const device = new SimMqttClient(brokers.cluster, { ...options, onAdmitted: () => admitted.push('b') });
    const admitted: string[] = [];
    device.connect('b');
    await brokers.cluster.until(() => brokers.broker('a').counters.wills === 1);
    await brokers.cluster.pass(20);
    await brokers.cluster.settle(brokers.cluster.stop('b'));
    assert.deepEqual([admitted, device.state], [[], 'away']);
  });

  it('does not block its client for long when the old node is unresponsive', async () => {
    const brokers = await startBrokers({ slots: 32 });
    const client = await connect(brokers, 'c', { clientId: keyOf(brokers, 'a', 'plug', 'b') });
    brokers.cluster.kill('c', 'silent');
    client.connect('b');
    await brokers.cluster.pass(1200);
    assert.equal(client.state, 'connected');
  });
});

describe('devices that reconnect while their slots move @slow', function moves() {
  this.timeout(120_000);

  const changes = [
    ['joins', false],
    ['stops', true],
    ['dies', false],
  ] as const;
  for (const [at, [change, hasCopies]] of changes.entries()) {
    it(`stay connected and end up online when a node ${change}${hasCopies ? ', with copies' : ''}`, async () => {
      const brokers = new SimBrokers(at + 1, nodes, { slots: 16 }, hasCopies ? withReplication(nodes) : {});
      const { cluster } = brokers;
      const { simulator } = cluster;
      const random = simulator.random.fork('moves');
      await brokers.startAll();
      await cluster.pass(6000);
      if (change === 'joins') await cluster.settle(cluster.stop('c'));
      const watcher = await connect(brokers, 'b', { clientId: 'watcher', clean: true, filters: ['state/#'] });
      const devices = numbers(24).map((number) => new NumberedDevice(cluster, Number(number)));
      for (const { client } of devices) client.connect('a');
      await cluster.until(() => devices.every(({ client }) => client.state === 'connected'));
      for (const from of nodes) {
        for (const to of nodes) if (from !== to) slowDown(brokers, from, to, 1 + random.below(15));
      }
      const stopMoving = every(simulator, 20, () => {
        for (const { client } of devices.filter((one) => one.client.state === 'connected' && random.below(8) === 0)) {
          if (random.below(2) === 0) client.drop();
          client.connect(client.node === 'a' ? 'b' : 'a');
        }
      });
      await cluster.pass(300);
      if (change === 'joins') {
        await brokers.startAll();
        await cluster.until(() => brokers.broker('c').counters.sessions > 0);
      } else if (change === 'stops') await cluster.settle(cluster.stop('c'));
      else cluster.kill('c', 'reset');
      await cluster.pass(2000);
      stopMoving();
      await cluster.pass(6000);
      assert.deepEqual(
        devices.flatMap((device) => device.findFaults(watcher)),
        [],
      );
      const online = devices.map(({ count }) => `online ${count}`);
      assert.deepEqual((await readRetained(brokers, 'a')).toSorted(), online.toSorted());
    });
  }
});

describe('a retained value in a cluster that changes while a client subscribes @slow', function changes() {
  this.timeout(120_000);

  for (const clean of [true, false]) {
    for (const filter of ['the topic', 'a wildcard'] as const) {
      it(`converges to the last value, for ${filter} with clean: ${clean}`, async () => {
        const brokers = await startBrokers({ slots: 32 });
        const { cluster } = brokers;
        const publisher = await connect(brokers, 'a', { clientId: 'publisher', clean: true });
        const got: string[] = [];
        slowDown(brokers, 'a', 'c', 8);
        for (const step of numbers(60).map(Number)) {
          const topic = keyOf(brokers, nodes[step % 3] ?? '', `door/${step}/`);
          const filters = [filter === 'the topic' ? topic : `door/${step}/+`];
          const subscriber = new SimMqttClient(cluster, { clientId: `subscriber${step}`, clean, filters });
          publisher.publish(topic, 'closed', 1, { retain: true });
          await cluster.until(() => publisher.openCount === 0);
          subscriber.connect(otherNode('a', step % 2 === 0 ? 'b' : 'c'));
          await cluster.pass(step / 2);
          for (const value of ['unlocked', 'opening', 'open']) {
            publisher.publish(topic, value, 1, { retain: true });
            await cluster.pass(1);
          }
          await cluster.pass(300);
          got.push(...lastValues(subscriber));
        }
        assert.deepEqual(
          got,
          numbers(60).map(() => 'open'),
        );
      });
    }
  }
});

describe('a will whose program hangs', function hangs() {
  this.timeout(120_000);

  it('does not lock its client out forever @slow', async () => {
    const brokers = await startBrokers({ confirm: 'handled' });
    const { cluster } = brokers;
    const device = await connect(brokers, 'a', deviceOf('plug', 'state/plug'));
    cluster.node('b').bus.subscribe('/mqtt/state/plug', () => new Promise(() => undefined));
    await cluster.pass(500);
    device.drop();
    for (let seconds = 0; seconds < 45 && device.state !== 'connected'; seconds += 1) {
      if (device.state === 'away') device.connect('a');
      await cluster.pass(1000);
    }
    assert.equal(device.state, 'connected');
  });
});
