import assert from 'node:assert/strict';
import { readField } from '../../../../src/base/errors.ts';
import { SimCluster, withReplication } from '../../../../src/testing/sim-cluster.ts';
import { createMqttBroker } from '../../../../src/features/broker/mqtt-broker.ts';
import { settleLoading } from '../../../settle-loading.ts';
import { SimMqttClient } from '../../../testing/scenarios/broker/sim-mqtt-client.ts';

const nodes = ['a', 'b', 'c'];
const options = { ...withReplication(nodes), logger: false } as const;
const topics = ['/device/*/*/message/property/report'];
const numbers = Array.from({ length: 12 }, (_, index) => index + 1);

async function startCluster(copies: 1 | 3): Promise<SimCluster> {
  const cluster = new SimCluster(1, nodes);
  await cluster.startAll(options);
  const brokers = nodes.map((name) =>
    createMqttBroker(cluster.node(name), { listen: `${name}:1883`, insecure: true, devices: true, slots: 4 }).start(),
  );
  await settleLoading(cluster.simulator, Promise.all(brokers));
  await settleLoading(cluster.simulator, cluster.node('a').streams.define('reports', { topics, copies }));
  await cluster.pass(3000);
  return cluster;
}

async function readStream(cluster: SimCluster): Promise<unknown[]> {
  const found: unknown[] = [];
  const stream = await cluster.node('c').streams.open('reports');
  for await (const { value } of stream.read({ untilNow: true, onGap: () => undefined })) {
    found.push(readField(readField(value, 'properties'), 'n'));
  }
  return found;
}

/** Sends one report each second at QoS 2, reconnects when it must, and asserts that the stream has them in order. */
async function assertOrder(cluster: SimCluster, onSecond: (second: number) => unknown): Promise<void> {
  const device = new SimMqttClient(cluster, { clientId: 'b1', protocolVersion: 4 });
  device.connect('c');
  await cluster.until(() => device.state === 'connected');
  let reconnectCount = 0;
  for (let second = 0; second < 45; second += 1) {
    await onSecond(second);
    if (second < numbers.length) device.publish('boiler/b1/report', JSON.stringify({ n: second + 1 }), 2);
    await cluster.pass(1000);
    if (device.state !== 'away') continue;
    reconnectCount += 1;
    device.connect('c');
  }
  assert.deepEqual([reconnectCount > 0, device.openCount], [true, 0]);
  assert.deepEqual(await cluster.settle(readStream(cluster)), numbers);
}

describe('the reports of a device after a refusal @slow', function suite() {
  this.timeout(120_000);

  it('are stored once and in order if they have waited at a stream whose disks hang', async () => {
    const cluster = await startCluster(3);
    let repairs: (() => void)[] = [];
    await assertOrder(cluster, (second) => {
      if (second === 3) repairs = ['a', 'b'].map((name) => cluster.disk(name).hang());
      if (second === 25) for (const repair of repairs) repair();
    });
  });

  // The first report of a connection waits for the directory, so the later ones queue in the gateway.
  it('are stored once and in order if they have waited behind the first report of their connection', async () => {
    const cluster = await startCluster(1);
    await cluster.settle(cluster.stop('a'));
    await assertOrder(cluster, async (second) => {
      if (second !== 23) return;
      const node = await cluster.settle(cluster.start('a', options));
      await cluster.settle(node.streams.define('reports', { topics, copies: 1 }));
    });
  });
});
