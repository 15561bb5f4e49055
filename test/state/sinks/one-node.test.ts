import assert from 'node:assert/strict';
import { type Arrival, SimTarget } from '../../testing/scenarios/bridges/sim-target.ts';
import { SimBrokers } from '../../testing/scenarios/broker/sim-brokers.ts';
import { SimMqttClient } from '../../testing/scenarios/broker/sim-mqtt-client.ts';
import { SimFleet } from '../../testing/scenarios/devices/sim-fleet.ts';
import { invokeOnNode } from '../../../src/host/operations-service/operations-contract.ts';
import { clusterAlarms } from '../../../src/features/rules/cluster/cluster-alarms.ts';
import type { NodeOptions } from '../../../src/node/options/node-options.ts';
import { type SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';

const names = ['a', 'b', 'c'];
const alone: NodeOptions = { copies: 1, registry: true, seeds: [] };
const plant = `
kind: rule
name: hot
from: /device/meter/{device}/message/property/report
each: device
alarm: { raise: value.properties.level > 0 }
---
kind: rule
name: ticket
from: /alarm/hot/{device}
to: /ticket/{device}
---
kind: stream
name: all
topics: [/device/*/*/message/property/report, /ticket/*]
---
kind: bridge
name: up
server: tcp://cloud
forwards: [/device/*/*/message/property/report]
`;

describe('one node with copies: 1', function () {
  this.timeout(180_000);

  let brokers: SimBrokers;
  let cluster: SimCluster;
  /** Each device reports once. */
  let acknowledged: string[];
  let sent: number;

  async function begin(seed: number): Promise<void> {
    brokers = new SimBrokers(seed, names, { slots: 2 }, { data: '/data', history: true });
    ({ cluster } = brokers);
    [acknowledged, sent] = [[], 0];
    const fleet = new SimFleet(cluster);
    brokers.openDevices = async (node) => {
      await fleet.open(node, true);
      return {
        accept: (client) => fleet.accept(node.name, client),
        findCommandFilter: () => undefined,
        reportUnreceived: () => undefined,
      };
    };
    await brokers.open(['a'], '', alone);
    const { resources } = cluster.node('a');
    const { revision } = await cluster.settle(resources.apply([{ file: 'plant.yaml', text: plant }]));
    await cluster.settle(resources.wait(revision));
  }

  /** Returns while further reports are on their way, at the moment of an acknowledgement. */
  async function report(node: string, count: number): Promise<SimMqttClient> {
    const client = new SimMqttClient(cluster, { clientId: `c${sent}`, clean: true });
    client.connect(node);
    await cluster.until(() => client.state === 'connected');
    while (client.acknowledged.size < count) {
      sent += 1;
      if (client.openCount < 8) client.publish(`meter/d${sent}/report`, JSON.stringify({ level: sent }), 1);
      assert.equal(client.state, 'connected');
      await cluster.simulator.runUntil(() => client.acknowledged.size >= count, 7);
    }
    for (const payload of client.acknowledged) acknowledged.push(`d${/\d+/.exec(payload)?.[0]}`);
    return client;
  }

  /** The server of the bridge comes only now, so its queue has had to keep everything. */
  async function assertAllKept(name: string): Promise<void> {
    const arrivals: Arrival[] = [];
    await cluster.settle(new SimTarget(cluster, 'cloud', arrivals).listen());
    await cluster.pass(45_000);
    const node = cluster.node(name);
    const readAll = async (): Promise<Record<string, readonly string[]>> => {
      const topics: string[] = [];
      const stream = await node.streams.open('all');
      for await (const { topic } of stream.read({ untilNow: true, onGap: () => undefined })) topics.push(topic);
      const { items } = await node.history.points({ product: 'meter', from: '1h', limit: 1000 });
      const values = await Promise.all(acknowledged.map((id) => node.devices.read(`meter/${id}`)));
      return {
        stream: topics.filter((topic) => topic.startsWith('/device/')),
        outputs: topics.filter((topic) => topic.startsWith('/ticket/')),
        alarms: (await clusterAlarms(node).list({ rule: 'hot', limit: 1000 })).alarms.map(({ key }) => key),
        history: items.map(({ properties }) => `d${Number(properties['level'])}`),
        bridge: arrivals.map(({ text }) => text),
        latest: values.map(({ properties }) => `d${Number(properties['level'])}`),
      };
    };
    for (const [place, texts] of Object.entries(await cluster.settle(readAll()))) {
      const found = new Set(texts.map((text) => /\bd\d+\b/.exec(text)?.[0]));
      assert.deepEqual([place, acknowledged.filter((id) => !found.has(id))], [place, []]);
    }
  }

  for (const seed of [1, 2]) {
    it(`loses no acknowledged report in power cuts and crashes, with seed ${seed} @slow`, async () => {
      await begin(seed);
      for (const [round, count] of [1, 20, 7, 1, 12].entries()) {
        const client = await report('a', count);
        if (round === 2) cluster.kill('a', 'reset');
        else cluster.failPower('a');
        client.drop();
        await brokers.open(['a'], '', alone);
      }
      await assertAllKept('a');
    });
  }

  it('acknowledges nothing while its disk hangs, and resumes afterwards @slow', async () => {
    await begin(1);
    const client = await report('a', 1);
    await cluster.until(() => client.openCount === 0);
    const repair = cluster.disk('a').hang();
    client.publish('meter/d1/report', '{"level":1000}', 1);
    await cluster.pass(3000);
    assert.equal(client.openCount, 1);
    repair();
    await cluster.until(() => client.openCount === 0);
  });

  it('raises no warning, and reports its only disk as a single point of failure @slow', async () => {
    await begin(1);
    await cluster.settle(new SimTarget(cluster, 'cloud', []).listen());
    await report('a', 1);
    await cluster.pass(40_000);
    const [{ concerns = [], weakPoints = [] } = {}] = await cluster.settle(cluster.node('a').resources.status());
    assert.deepEqual(concerns, []);
    const subjects = weakPoints.map(({ subject }) => subject);
    assert.ok(subjects.includes('all stored data') && !subjects.includes('reports of devices'), subjects.join());
  });

  it('grows to three nodes with copies: 3, which then survive the loss of its disk @slow', async () => {
    await begin(1);
    await report('a', 5);
    await brokers.start(['b', 'c'], '', { ...alone, registry: { voters: [] }, seeds: ['a:7700'] });
    for (const name of ['b', 'c']) {
      await cluster.settle(invokeOnNode(cluster.node('a').rpc, { node: 'a', timeoutMs: 30_000 }, 'addVoter', name));
    }
    for (const name of names) {
      const client = await report(name, 5);
      client.drop();
      await cluster.settle(cluster.stop(name));
      await brokers.start([name], '', withReplication(names));
      await cluster.pass(10_000);
    }
    await report('a', 5);
    cluster.kill('a', 'reset');
    await assertAllKept('b');
  });
});
