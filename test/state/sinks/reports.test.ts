import assert from 'node:assert/strict';
import { readField } from '../../../src/base/errors.ts';
import { healthOf } from '../../../src/host/node-health.ts';
import { SimBrokers } from '../../testing/scenarios/broker/sim-brokers.ts';
import { SimMqttClient } from '../../testing/scenarios/broker/sim-mqtt-client.ts';
import { SimFleet } from '../../testing/scenarios/devices/sim-fleet.ts';
import { clusterAlarms } from '../../../src/features/rules/cluster/cluster-alarms.ts';
import { nodeRunners, startRunner } from '../../../src/features/rules/cluster/node-runners.ts';
import { yamlToRules } from '../../testing/scenarios/rules/sim-rules.ts';
import type { NodeOptions } from '../../../src/node/options/node-options.ts';
import { nodeSinksOf } from '../../../src/state/sinks/api/node-sinks-of.ts';
import { SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';

const names = ['a', 'b', 'c'];

function startGateways(options: NodeOptions = withReplication(names)): Promise<SimBrokers> {
  const brokers = new SimBrokers(1, names, { slots: 2 }, options);
  const fleet = new SimFleet(brokers.cluster);
  brokers.openDevices = async (node) => {
    await fleet.open(node, true);
    return {
      accept: (client) => fleet.accept(node.name, client),
      findCommandFilter: () => undefined,
      reportUnreceived: () => undefined,
    };
  };
  return brokers.startAll();
}

describe('acknowledged reports', function () {
  this.timeout(180_000);

  it('keep their order at QoS 2 while a stream rejects them for a long time @slow', async () => {
    const brokers = new SimBrokers(1, names, { slots: 2 }, withReplication(names));
    const { cluster } = await brokers.startAll();
    const { streams, bus } = cluster.node('a');
    const topics = ['/mqtt/in/**'];
    const stream = await cluster.settle(streams.define('s', { topics, whenFull: 'refuse', retention: { events: 1 } }));
    let heardCount = 0;
    bus.subscribe(topics, () => void (heardCount += 1));
    const client = new SimMqttClient(cluster, { clientId: 'one' });
    client.connect('b');
    await cluster.until(() => client.state === 'connected');
    for (const name of ['0', '1', '2']) {
      client.publish(`in/${name}`, name, 2);
      await cluster.pass(name === '0' ? 500 : 11_000);
    }
    await cluster.settle(streams.update('s', { topics, retention: { events: 10 } }));
    await cluster.until(() => client.acknowledged.size === 3);
    const read = async (): Promise<string[]> => {
      const found = [];
      for await (const { topic } of stream.read({ untilNow: true, onGap: () => undefined })) found.push(topic.at(-1));
      return found.map(String);
    };
    assert.deepEqual([await cluster.settle(read()), heardCount], [['0', '1', '2'], 3]);
  });

  it('reach alarm rules and subscribers while a full stream, which has warned before, holds their device back @slow', async () => {
    const { cluster } = await startGateways();
    const node = cluster.node('a');
    const topics = ['/device/meter/*/message/property/report'];
    await cluster.settle(node.streams.define('s', { topics, whenFull: 'refuse', retention: { events: 4 } }));
    const text = `{ name: r, from: '${topics.join()}', each: topic, alarm: { raise: value.properties.level == 99 } }`;
    await cluster.settle(startRunner(node, yamlToRules(text, node.parts.clock)));
    const changes: unknown[] = [];
    node.bus.subscribe('/alarm/**', ({ value }) => void changes.push(readField(value, 'change')));
    let rawCount = 0;
    node.bus.subscribe('/mqtt/meter/**', () => void (rawCount += 1));
    const client = new SimMqttClient(cluster, { clientId: 'one' });
    const report = (level: number): void => client.publish('meter/m/report', JSON.stringify({ level }), 1);
    client.connect('b');
    await cluster.until(() => client.state === 'connected');
    for (let count = 1; count <= 4; count += 1) {
      report(-count);
      await cluster.until(() => client.acknowledged.size === count);
      const warnings = names.flatMap((name) => healthOf(cluster.node(name)).listAllWarnings());
      const warning = warnings.find(({ subject }) => subject === 'the size of stream s');
      assert.equal(/at (\d+) %/.exec(warning?.message ?? '')?.[1], count < 2 ? undefined : String(25 * count));
    }
    // After its reconnect, the device resends more reports than the broker's in-flight limit, and then the new one.
    for (let count = 0; count < 100; count += 1) report(1);
    await cluster.until(() => client.state !== 'connected');
    report(99);
    await cluster.pass(3000);
    rawCount = 0;
    client.connect('c');
    await cluster.pass(10_000);
    assert.deepEqual([changes, rawCount, client.acknowledged.size], [['raised'], 101, 4]);
  });

  it('are stored once at QoS 2 behind the gateway, also with a reused packet identifier @slow', async () => {
    const brokers = await startGateways();
    const { cluster } = brokers;
    const stream = await cluster.settle(cluster.node('a').streams.define('s', { topics: ['/device/*/*/message/**'] }));
    const countRecords = async (): Promise<number> => ((await cluster.settle(stream.info())).next ?? 1) - 1;
    const client = new SimMqttClient(cluster, { clientId: 'one' });
    const report = (more = {}): void => client.publish('meter/m/report', '{"level":1}', 2, more);
    client.connect('b');
    await cluster.until(() => client.state === 'connected');
    let isHeard = false;
    cluster.node('b').bus.subscribe('/device/*/*/message/**', () => void (isHeard = true));
    report();
    await cluster.until(() => isHeard);
    client.drop();
    await cluster.pass(1000);
    assert.deepEqual([await countRecords(), client.acknowledged.size], [1, 0]);
    client.connect('c');
    await cluster.until(() => client.openCount === 0);
    assert.equal(await countRecords(), 1);
    for (const [at, node] of ['', 'a'].entries()) {
      if (node !== '') client.connect(node);
      await cluster.until(() => client.state === 'connected');
      report({ messageId: 1 });
      await cluster.until(() => client.openCount === 0);
      assert.equal(await countRecords(), 2 + at);
    }
  });

  it('remain the latest values of their device after its node dies @slow', async () => {
    const { cluster } = await startGateways();
    const client = new SimMqttClient(cluster, { clientId: 'one', clean: true });
    client.connect('b');
    await cluster.until(() => client.state === 'connected');
    for (const level of [1, 2]) {
      await cluster.pass(3000);
      client.publish('meter/m/report', JSON.stringify({ level }), 1);
      await cluster.until(() => client.acknowledged.size === level);
    }
    cluster.kill('b', 'reset');
    await cluster.pass(5000);
    assert.deepEqual((await cluster.settle(cluster.node('a').devices.read('meter/m'))).properties, { level: 2 });
  });

  it('wait only during the first partition of the node that stores their backup @slow', async () => {
    const { cluster } = await startGateways();
    const client = new SimMqttClient(cluster, { clientId: 'one', clean: true });
    client.connect('b');
    await cluster.until(() => client.state === 'connected');
    for (let turn = 0; turn < 64; turn += 1) {
      if (turn % 16 === 1) cluster.network.faults.isolate('c');
      if (turn % 16 === 9) cluster.network.faults.heal();
      client.publish('meter/m/report', JSON.stringify({ turn }), 1);
      await cluster.pass(500);
      if (turn >= 16) assert.equal(client.openCount, 0);
    }
  });

  for (const { when, stopped, paused, pauseMs } of [
    { when: 'the only other node stalls during a rolling restart', stopped: ['c'], paused: ['a'], pauseMs: 2500 },
    { when: 'both other nodes stall', stopped: [], paused: ['a', 'c'], pauseMs: 6000 },
    { when: 'their own node stalls', stopped: [], paused: ['b'], pauseMs: 6000 },
  ]) {
    it(`wait on their connections while ${when} @slow`, async () => {
      const { cluster } = await startGateways();
      const stream = await cluster.settle(
        cluster.node('a').streams.define('s', { topics: ['/device/*/*/message/**'] }),
      );
      const client = new SimMqttClient(cluster, { clientId: 'one', clean: true });
      client.connect('b');
      await cluster.until(() => client.state === 'connected');
      for (const name of stopped) await cluster.settle(cluster.stop(name));
      const count = 60;
      for (let level = 1; level <= count; level += 1) {
        if (level === 20) for (const name of paused) cluster.network.machine(name).loop.pause(pauseMs);
        client.publish('meter/m/report', JSON.stringify({ level }), 1);
        await cluster.pass(250);
      }
      await cluster.until(() => client.state !== 'connected' || client.acknowledged.size === count);
      assert.equal(client.state, 'connected');
      assert.equal((await cluster.settle(stream.info())).next, count + 1);
    });
  }

  it('are not acknowledged when the other nodes are lost while they wait for a backup @slow', async () => {
    const { cluster } = await startGateways();
    const client = new SimMqttClient(cluster, { clientId: 'one', clean: true });
    client.connect('b');
    await cluster.until(() => client.state === 'connected');
    client.publish('meter/m/report', '{"level":1}', 1);
    await cluster.until(() => client.acknowledged.size === 1);
    for (const name of ['a', 'c']) cluster.kill(name, 'reset');
    client.publish('meter/m/report', '{"level":2}', 1);
    await cluster.pass(11_000);
    assert.deepEqual([client.state, client.acknowledged.size], ['away', 1]);
  });

  it('do not restore the values of a removed device from a former backup @slow', async () => {
    const { cluster } = await startGateways();
    const { devices } = cluster.node('a');
    const client = new SimMqttClient(cluster, { clientId: 'one', clean: true });
    client.connect('b');
    await cluster.until(() => client.state === 'connected');
    client.publish('meter/m/report', '{"level":1}', 1);
    await cluster.pass(3000);
    cluster.network.machine('c').loop.pause(1500);
    client.publish('meter/m/report', '{"level":2}', 1);
    await cluster.pass(5000);
    assert.equal(await cluster.settle(devices.remove('meter/m')), true);
    await cluster.settle(devices.put('meter/m'));
    await cluster.pass(3000);
    cluster.kill('b', 'reset');
    await cluster.pass(8000);
    assert.deepEqual((await cluster.settle(devices.read('meter/m'))).properties, {});
  });

  it('find the alarms and devices of one replica when their number is raised node by node @slow', async () => {
    const cluster = new SimCluster(1, names);
    const fleet = new SimFleet(cluster);
    const rule = "{ name: hot, from: '/in/{device}', each: device, alarm: { raise: value } }";
    const start = async (name: string, options: NodeOptions): Promise<void> => {
      await fleet.start(name, options);
      const node = cluster.node(name);
      const ruleCluster = { ...(await nodeRunners(node).host.cluster()), slots: 4 };
      const started = await startRunner(
        node,
        yamlToRules(rule, node.parts.clock),
        {},
        { cluster: async () => ruleCluster },
      );
      node.parts.onStop('rule', () => started.stop());
    };
    const plain = { ...withReplication(names), copies: 1 } as const;
    await cluster.settle(Promise.all(names.map((name) => start(name, plain))));
    await cluster.pass(4000);
    const ids = ['0', '1', '2', '3', '4', '5'];
    for (const id of ids) {
      await cluster.settle(cluster.node('a').devices.put(`meter/${id}`, { labels: { id } }));
      cluster.node('a').bus.publish(`/in/${id}`, true);
    }
    await cluster.pass(1000);
    const keys = [...ids];
    for (const name of names) {
      await cluster.settle(cluster.stop(name));
      await cluster.settle(start(name, withReplication(names)));
      await cluster.pass(5000);
      const node = cluster.node(name);
      assert.equal((await cluster.settle(nodeSinksOf(node).keep(`/in/${name}`, true))).kind, 'kept');
      keys.push(name);
      const { alarms } = await cluster.settle(clusterAlarms(node).list({}));
      assert.deepEqual(
        alarms.map(({ key }) => key),
        keys,
      );
      for (const id of ids) assert.deepEqual((await cluster.settle(node.devices.get(`meter/${id}`))).labels, { id });
    }
  });
});
