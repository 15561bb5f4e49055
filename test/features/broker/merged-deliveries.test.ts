import assert from 'node:assert/strict';
import { SimBrokers } from '../../testing/scenarios/broker/sim-brokers.ts';
import { SimMqttClient } from '../../testing/scenarios/broker/sim-mqtt-client.ts';

const names = ['a', 'b', 'c'];

/** Connects a reader that takes one message at a time to a node that does not own its session. */
async function start(): Promise<{ brokers: SimBrokers; reader: SimMqttClient; owner: string; other: string }> {
  const brokers = await new SimBrokers(1, names, { slots: 4 }).startAll();
  const { owner, copy: other } = brokers.placeOf('reader');
  const options = { clientId: 'reader', filters: ['data'], properties: { receiveMaximum: 1 } };
  const reader = new SimMqttClient(brokers.cluster, options);
  reader.connect(other);
  await brokers.cluster.pass(3000);
  return { brokers, reader, owner, other };
}

async function connectWriter({ cluster }: SimBrokers, node: string): Promise<SimMqttClient> {
  const writer = new SimMqttClient(cluster, { clientId: `writer-${node}`, clean: true });
  writer.connect(node);
  await cluster.pass(500);
  return writer;
}

describe('messages in flight when the slot of a stored session changes its owner', () => {
  it('arrive if an owner has sent them into a partition, and do not block later ones', async () => {
    const { brokers, reader, owner, other } = await start();
    const { cluster } = brokers;
    const cutOffWriter = await connectWriter(brokers, owner);
    for (const name of names.filter((one) => one !== owner)) {
      cluster.network.faults.cut(owner, name);
      cluster.network.faults.cut(name, owner);
    }
    // The second message waits behind the notice of the first, which may still arrive when the partition heals.
    for (const payload of ['first', 'second']) cutOffWriter.publish('data', payload, 1);
    await cluster.pass(15_000);
    const writer = await connectWriter(brokers, other);
    writer.publish('data', 'during', 1);
    await cluster.pass(2000);
    cluster.network.faults.heal();
    await brokers.untilStable();
    await cluster.pass(5000);
    for (const client of [reader, writer]) if (client.state === 'away') client.connect(other);
    await cluster.pass(500);
    writer.publish('data', 'after', 1);
    await cluster.pass(2000);
    assert.deepEqual(new Set(reader.payloads), new Set(['first', 'second', 'during', 'after']));
  });

  it('arrive once on the same connection if their acknowledgements cross a handover', async () => {
    const { brokers, reader, owner, other } = await start();
    const writer = await connectWriter(brokers, other);
    const payloads = Array.from({ length: 300 }, (_, index) => String(index));
    for (const payload of payloads) writer.publish('data', payload, 1);
    await brokers.cluster.pass(10);
    await brokers.cluster.settle(brokers.cluster.stop(owner));
    await brokers.startAll();
    await brokers.cluster.pass(3000);
    assert.equal(reader.state, 'connected');
    assert.deepEqual(reader.payloads, payloads);
  });
});
