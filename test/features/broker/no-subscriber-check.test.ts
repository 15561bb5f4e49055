import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { must } from '../../../src/base/assert.ts';
import { SimBrokers } from '../../testing/scenarios/broker/sim-brokers.ts';
import { type SimClientOptions, SimMqttClient } from '../../testing/scenarios/broker/sim-mqtt-client.ts';
import { SimFleet } from '../../testing/scenarios/devices/sim-fleet.ts';
import { hostOf } from '../../../src/host/host-of.ts';
import type { NodeHost } from '../../../src/node/node-host.ts';
import type { NodeOptions } from '../../../src/node/options/node-options.ts';
import { nodeSinksOf } from '../../../src/state/sinks/api/node-sinks-of.ts';
import { type SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';

const names = ['a', 'b', 'c'];
const raw = 'boiler/b1/report';
const onBus = { raw: `/mqtt/${raw}`, event: '/device/boiler/b1/message/property/report' };

describe('a report that only its sinks receive', () => {
  let cluster: SimCluster;
  let device: SimMqttClient;
  let count = 0;

  it('bypasses the bus, even while its device has a subscription', async () => {
    await start();
    const { bypass, forwarding } = hostOf(cluster.node('a')).clusterParts.bus;
    const refuse = mock.fn(() => assert.fail('the bus was used'));
    Object.assign(bypass, { publish: refuse });
    Object.assign(must(forwarding, 'forwarding'), { publish: refuse });
    await connect('b', { clientId: 'other', filters: ['boiler/b2/command/+'] });
    const routed = await report();
    assert.deepEqual([await countStored('reports'), refuse.mock.callCount()], [routed, 0]);
  });

  it('reaches each new bus subscriber, on this or another node, until it unsubscribes', async () => {
    await start();
    for (const topic of Object.values(onBus)) {
      for (const node of ['a', 'b']) {
        for (const options of [{}, { group: { name: 'g', strategy: 'random' } }, { overflow: 'block' }] as const) {
          let got = 0;
          const subscription = cluster.node(node).bus.subscribe('/other', () => void (got += 1), options);
          await report();
          subscription.update(topic);
          await cluster.settle(subscription.ready({ scope: 'cluster' }));
          await report(2);
          subscription.stop();
          await report();
          const late = cluster.node(node).bus.subscribe(topic, () => void (got += 1), options);
          await cluster.settle(late.ready({ scope: 'cluster' }));
          await report(1);
          late.stop();
          assert.equal(got, 3, `${topic} on ${node} with ${JSON.stringify(options)}`);
        }
      }
    }
  });

  it('reaches each new MQTT subscriber, including a shared and a stored one', async () => {
    await start();
    for (const node of ['a', 'b']) {
      for (const [filter, clean] of [
        ['boiler/+/report', true],
        [`$share/g/${raw}`, true],
        [raw, false],
      ] as const) {
        await report();
        const properties = { sessionExpiryInterval: clean ? 0 : 5 };
        const client = await connect(node, { clientId: `${node}${filter}`, filters: [filter], clean, properties });
        if (!clean) client.drop();
        await cluster.pass(300);
        await report(1);
        if (!clean) client.connect(node);
        await cluster.pass(300);
        assert.deepEqual(client.payloads, [JSON.stringify({ n: count })], `${filter} on ${node}`);
        client.drop();
        await cluster.pass(7000);
      }
    }
  });

  it('reaches a new sink, even one that has no subscription on the bus', async () => {
    await start();
    const sinks = nodeSinksOf(cluster.node('a'));
    const taken: string[] = [];
    const take = ({ topic }: { topic: string }): undefined => void taken.push(topic);
    const patterns = Object.values(onBus);
    const claim = sinks.claim({ kind: 'rule', name: 'r', group: 'rule/r', patterns, isLocalFirst: true, take });
    await cluster.settle(claim.known());
    await report(1);
    await cluster.settle(claim.withdraw());
    await report(1);
    assert.deepEqual(taken.toSorted(), patterns.toSorted());
  });

  it('gets no acknowledgement from a node that cannot know the sinks', async () => {
    await start();
    const client = await connect('c', { clientId: 'plain' });
    const send = async (): Promise<number> => {
      client.publish('plain', '', 1);
      await cluster.pass(500);
      return client.openCount;
    };
    assert.deepEqual([await send(), await send(), await send()], [0, 0, 0]);
    for (const other of ['a', 'b']) cluster.kill(other, 'reset');
    await cluster.pass(6000);
    assert.equal(await send(), 1);
  });

  it('is retained on request', async () => {
    await start();
    device.publish(raw, '{"n":0}', 1, { retain: true });
    await cluster.until(() => device.openCount === 0);
    assert.deepEqual((await connect('b', { clientId: 'late', filters: [raw] })).payloads, ['{"n":0}']);
  });

  it('is seen by a topic count and by traces that start later', async () => {
    await start();
    const { bus } = (hostOf(cluster.node('a')) as NodeHost<never>).running();
    const [counted, traced] = [new Set<string>(), new Set<string>()];
    bus.onPublished = (topic) => void counted.add(topic);
    await report(1);
    bus.onPublished = undefined;
    await report();
    bus.setTracing({ mayTrace: (topic) => !traced.add(topic), start: () => undefined });
    await report(1);
    for (const topic of Object.values(onBus)) assert.deepEqual([counted.has(topic), traced.has(topic)], [true, true]);
  });

  it('is seen by hooks each time', async () => {
    const topics: string[] = [];
    await start({ bus: { hooks: { allow: ({ topic }) => topics.push(topic) > 0 } } });
    topics.length = 0;
    await report(2);
    for (const topic of Object.values(onBus)) assert.ok(topics.filter((one) => one === topic).length >= 2, topic);
  });

  async function start(options: NodeOptions = {}): Promise<void> {
    const brokers = new SimBrokers(1, names, {}, { ...withReplication(names), ...options });
    cluster = brokers.cluster;
    count = 0;
    const fleet = new SimFleet(cluster);
    brokers.openDevices = async (node) => {
      await fleet.open(node, true);
      const accept = (client: Parameters<SimFleet['accept']>[1]): void => fleet.accept(node.name, client);
      return { accept, findCommandFilter: () => undefined, reportUnreceived: () => undefined };
    };
    await brokers.startAll();
    await cluster.settle(
      cluster.node('a').streams.define('reports', { topics: ['/device/*/*/message/property/report'] }),
    );
    device = await connect('a', { clientId: 'b1', filters: ['boiler/+/command/+'], clean: true });
    await report();
  }

  async function connect(node: string, options: SimClientOptions): Promise<SimMqttClient> {
    const client = new SimMqttClient(cluster, { clean: true, ...options });
    client.connect(node);
    await cluster.until(() => client.state === 'connected');
    await cluster.pass(500);
    return client;
  }

  /** By default so many that the last one finds its topics known. Returns the number of all reports so far. */
  async function report(reports = 3): Promise<number> {
    for (let left = reports; left > 0; left -= 1) {
      device.publish(raw, JSON.stringify({ n: (count += 1) }), 1);
      await cluster.until(() => device.openCount === 0);
      await cluster.pass(50);
    }
    return count;
  }

  async function countStored(name: string): Promise<number> {
    const stream = await cluster.settle(cluster.node('a').streams.open(name));
    return must((await cluster.settle(stream.info())).next, 'the end of a stream') - 1;
  }
});
