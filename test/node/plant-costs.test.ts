import assert from 'node:assert/strict';
import { every } from '../../src/base/time/every.ts';
import { SimBrokers } from '../testing/scenarios/broker/sim-brokers.ts';
import { SimMqttClient } from '../testing/scenarios/broker/sim-mqtt-client.ts';
import { SimFleet } from '../testing/scenarios/devices/sim-fleet.ts';
import { clusterAlarms } from '../../src/features/rules/cluster/cluster-alarms.ts';
import type { NodeOptions } from '../../src/node/options/node-options.ts';
import { beatMs } from '../../src/state/sinks/beat.ts';
import { type SimCluster, withReplication } from '../../src/testing/sim-cluster.ts';

const names = ['a', 'b', 'c'];
/** That of the bench `plant`. */
const plant = `
kind: product
name: boiler
properties:
  temperature: { type: number, unit: Cel, min: -40, max: 150 }
  n: { type: integer }
commands: { open: {} }
---
kind: rule
name: hot
from: /device/boiler/{device}/message/property/report
each: device
alarm: { raise: value.properties.temperature > 80 }
---
kind: stream
name: reports
topics: [/device/*/*/message/property/report]
`;
/** More slots wait on each node than have their turn in a second. */
const deviceCount = 500;
const hotEvery = 50;
const gapMs = 2;

async function startPlant(options: NodeOptions = {}): Promise<SimCluster> {
  const brokers = new SimBrokers(1, names, {}, { ...withReplication(names), ...options });
  const { cluster } = brokers;
  cluster.deviceSlots = 1024;
  const fleet = new SimFleet(cluster);
  brokers.openDevices = async (node) => {
    await fleet.open(node, true);
    return {
      accept: (client) => fleet.accept(node.name, client),
      findCommandFilter: () => undefined,
      reportUnreceived: () => undefined,
    };
  };
  await brokers.startAll();
  const { resources } = cluster.node('a');
  const { revision } = await cluster.settle(resources.apply([{ file: 'plant.yaml', text: plant }]));
  await cluster.settle(resources.wait(revision));
  await cluster.pass(8000);
  return cluster;
}

/** Returns what lets each device report, some times in a row. */
async function connectBoilers(cluster: SimCluster): Promise<(rounds: number) => Promise<void>> {
  const clients = Array.from({ length: deviceCount }, (_, at) => {
    const client = new SimMqttClient(cluster, { clientId: `b${at}`, clean: true });
    client.connect(names[at % names.length] ?? '');
    return client;
  });
  await cluster.until(() => clients.every(({ state }) => state === 'connected'));
  let n = 0;
  return async (rounds) => {
    for (let round = 0; round < rounds; round += 1) {
      for (const [at, client] of clients.entries()) {
        const temperature = (at % hotEvery === 0 ? 90 : 20) + (n % 47) / 10;
        client.publish(`boiler/b${at}/report`, JSON.stringify({ temperature, n: (n += 1) }), 1);
        await cluster.pass(gapMs);
      }
    }
    await cluster.until(() => clients.every(({ openCount }) => openCount === 0));
  };
}

/** Of all nodes and devices. Each write to a connection is one piece on the simulated network. */
function count(cluster: SimCluster): readonly [writes: number, syncs: number] {
  return [cluster.network.faults.counts.pieces, names.reduce((sum, name) => sum + cluster.disk(name).counts.syncs, 0)];
}

describe('three nodes with replication, brokers, devices, an alarm rule and a stream', function () {
  this.timeout(180_000);

  it('need few writes and syncs per report at 500 a second with the beat alone, when 2 % have an active alarm @slow', async () => {
    const cluster = await startPlant({ lingerMaxMs: beatMs });
    const report = await connectBoilers(cluster);
    await report(2);
    const [before, rounds] = [count(cluster), 4];
    await report(rounds);
    const [all = NaN, syncs = NaN] = count(cluster).map((now, at) => (now - (before[at] ?? 0)) / rounds / deviceCount);
    // Two writes are the report and its PUBACK.
    const writes = all - 2;
    // They are 2.19 and 0.62, of which the logs of latest values take 0.25 and 0.30. Storing each report with an alarm adds 0.09 and 0.06,
    // and writing the records of devices at each tick 0.29 and 0.09.
    assert.ok(writes < 2.26 && syncs < 0.64, `${writes} writes to peers and ${syncs} syncs for a report`);
    const node = cluster.node('a');
    const stream = await cluster.settle(node.streams.open('reports'));
    const { next } = await cluster.settle(stream.info());
    const { alarms } = await cluster.settle(clusterAlarms(node).list({ rule: 'hot' }));
    assert.deepEqual([next, alarms.length], [1 + (2 + rounds) * deviceCount, deviceCount / hotEvery]);
  });
});

/** Returns the simulated time that the work takes. */
async function time(cluster: SimCluster, isDone: () => boolean): Promise<number> {
  const startMs = cluster.simulator.now();
  while (!isDone() && cluster.simulator.now() - startMs < 5000) await cluster.pass(1);
  return cluster.simulator.now() - startMs;
}

describe('the same nodes with a fleet of slow devices, at 167 reports a second @slow', function () {
  this.timeout(180_000);
  let cluster: SimCluster;

  const connect = async (clientId: string): Promise<SimMqttClient> => {
    const client = new SimMqttClient(cluster, { clientId, clean: true, protocolVersion: 5 });
    client.connect('a');
    await cluster.until(() => client.state === 'connected');
    return client;
  };
  const report = (client: SimMqttClient, topic = `boiler/${client.clientId}/report`): Promise<number> => {
    client.publish(topic, '{"temperature":20}', 1);
    return time(cluster, () => client.openCount === 0);
  };
  /** Ends just after a batch, when each client has been quiet for a while. */
  const rest = (): Promise<unknown> => cluster.pass(1220 - (cluster.simulator.wallMs() % 200));

  before(async () => {
    cluster = await startPlant();
    const clients = Array.from(
      { length: 300 },
      (_, at) => new SimMqttClient(cluster, { clientId: `b${at}`, clean: true }),
    );
    for (const [at, client] of clients.entries()) client.connect(names[at % names.length] ?? '');
    await cluster.until(() => clients.every(({ state }) => state === 'connected'));
    let sent = 0;
    every(cluster.network.machine('clients').clock, 6, () => {
      const at = (sent += 1) % clients.length;
      clients[at]?.publish(`boiler/b${at}/report`, '{"temperature":20}', 1);
    });
    await cluster.pass(6000);
  });

  it('need few writes and syncs per report', async () => {
    const before = count(cluster);
    await cluster.pass(6000);
    const [all = NaN, syncs = NaN] = count(cluster).map((now, at) => (now - (before[at] ?? 0)) / 1000);
    // With the beat alone, they are 8.9 and 4.1.
    assert.ok(all - 2 < 1.9 && syncs < 0.33, `${all - 2} writes to peers and ${syncs} syncs for a report`);
  });

  it('delay the acknowledgement of a quiet device, but not a live subscriber on another node', async () => {
    const client = await connect('quiet');
    await report(client);
    const heardMs: number[] = [];
    cluster
      .node('b')
      .bus.subscribe('/device/boiler/quiet/message/**', () => void heardMs.push(cluster.simulator.now()));
    await rest();
    const startMs = cluster.simulator.now();
    const waitMs = await report(client);
    assert.ok(waitMs > 150 && waitMs < 220, `${waitMs} ms for the acknowledgement`);
    assert.deepEqual(
      heardMs.map((atMs) => atMs - startMs < beatMs + 5),
      [true],
    );
  });

  it('treat a message on a plain MQTT topic like a report', async () => {
    await cluster.settle(cluster.node('a').streams.define('raw', { topics: ['/mqtt/raw'] }));
    const client = await connect('raw');
    await rest();
    assert.deepEqual([(await report(client, 'raw')) > 150, (await report(client, 'raw')) < 2 * beatMs], [true, true]);
  });

  for (const [name, topic, busTopic] of [
    ['device', 'boiler/device/report', '/device/boiler/device/message/**'],
    ['plain', 'plain', '/mqtt/plain'],
  ] as const) {
    it(`record a message at QoS 0 after the lingering one before it (${name})`, async () => {
      const stream = await cluster.settle(cluster.node('a').streams.define(name, { topics: [busTopic] }));
      const client = await connect(name);
      await report(client, topic);
      await rest();
      client.publish(topic, '{"n":1}', 1);
      await cluster.pass(50);
      assert.equal(client.openCount, 1);
      client.publish(topic, '{"n":2}', 0);
      // Nor does it hold up what the client sends next.
      let heard = 0;
      cluster.node('a').bus.subscribe(`/mqtt/after/${name}`, () => void (heard += 1));
      client.publish(`after/${name}`, 'live', 0);
      assert.ok((await time(cluster, () => heard === 1)) < beatMs);
      await cluster.pass(500);
      const read = async (): Promise<string> => {
        let all = '';
        for await (const { value } of stream.read({ untilNow: true })) {
          all += value instanceof Uint8Array ? new TextDecoder().decode(value) : JSON.stringify(value);
        }
        return all;
      };
      assert.deepEqual((await cluster.settle(read())).match(/"n":\d/g), ['"n":1', '"n":2']);
    });
  }

  it('do not delay an event of a device, or a request of MQTT 5', async () => {
    const topics = ['/mqtt/ask', '/device/bell/*/message/**'];
    await cluster.settle(cluster.node('a').streams.define('urgent', { topics }));
    const client = await connect('door');
    await report(client, 'bell/door/event/pressed');
    await rest();
    const eventMs = await report(client, 'bell/door/event/pressed');
    await rest();
    client.publish('ask', 'time', 1, { properties: { responseTopic: 'answer' } });
    const requestMs = await time(cluster, () => client.openCount === 0);
    assert.ok(eventMs < 2 * beatMs && requestMs < 2 * beatMs, `${eventMs} and ${requestMs} ms`);
  });

  it('keep the rate of a sender that waits for each acknowledgement, from its connect on', async () => {
    await rest();
    const client = await connect('fast');
    const waitsMs: number[] = [];
    while (waitsMs.length < 50) waitsMs.push(await report(client));
    assert.ok(
      Math.max(...waitsMs) < 3 * beatMs && waitsMs.reduce((sum, one) => sum + one) < 50 * beatMs,
      waitsMs.join(),
    );
  });

  it('keep batching reports on the other nodes beside a fast sender', async () => {
    const [fast, slow] = [await connect('paced'), await connect('slow')];
    slow.connect('b');
    const stop = every(cluster.network.machine('clients').clock, beatMs, () =>
      fast.publish('boiler/paced/report', '{"temperature":20}', 1),
    );
    await rest();
    await report(slow);
    await rest();
    const waitMs = await report(slow);
    const [, before] = count(cluster);
    await cluster.pass(2000);
    const syncs = (count(cluster)[1] - before) / 2;
    stop();
    // Each of its 50 reports a second needs four syncs. Without linger, the fleet alone needs about 690.
    assert.ok(waitMs > 150 && syncs < 280, `${waitMs} ms, ${syncs} syncs a second`);
  });

  it('acknowledge immediately when the device gets a command, because it may block until then', async () => {
    const client = await connect('valve');
    client.subscribe(['boiler/valve/command/#'], 1);
    await report(client);
    await rest();
    client.publish('boiler/valve/report', '{"temperature":20}', 1);
    await cluster.pass(5);
    const unanswered = assert.rejects(
      cluster.node('b').devices.command('boiler/valve', 'open', {}, { timeoutMs: 500 }),
    );
    const waitMs = await time(cluster, () => client.openCount === 0 && client.messages.length > 0);
    await cluster.settle(unanswered);
    assert.ok(waitMs < 3 * beatMs, `${waitMs} ms`);
  });
});
