import assert from 'node:assert/strict';
import { SimBrokers } from '../../src/features/broker/sim/sim-brokers.js';
import { SimMqttClient } from '../../src/features/broker/sim/sim-mqtt-client.js';
import { SimFleet } from '../../src/features/devices/sim/sim-fleet.js';
import { clusterAlarms } from '../../src/features/rules/cluster/cluster-alarms.js';
import { type SimCluster, withCopies } from '../../src/testing/sim-cluster.js';

const names = ['a', 'b', 'c'];
/** That of the bench `plant`. */
const plant = `
kind: product
name: boiler
properties:
  temperature: { type: number, unit: Cel, min: -40, max: 150 }
  n: { type: integer }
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

async function startPlant(): Promise<SimCluster> {
  const brokers = new SimBrokers(1, names, {}, withCopies(names));
  const { cluster } = brokers;
  cluster.deviceSlots = 1024;
  const fleet = new SimFleet(cluster);
  brokers.openDevices = async (node) => {
    await fleet.open(node, true);
    return {
      accept: (client) => fleet.accept(node.name, client),
      findCommandsIn: () => undefined,
      reportUnwanted: () => undefined,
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

describe('three nodes with copies, brokers, devices, an alarm rule and a stream', function () {
  this.timeout(180_000);

  it('need few writes and syncs for a report at 500 a second, of which 2 % have an active alarm @slow', async () => {
    const cluster = await startPlant();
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
