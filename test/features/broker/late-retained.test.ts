import assert from 'node:assert/strict';
import { withReplication } from '../../../src/testing/sim-cluster.ts';
import type { SimBrokers } from '../../testing/scenarios/broker/sim-brokers.ts';
import type { SimMqttClient } from '../../testing/scenarios/broker/sim-mqtt-client.ts';
import { connect, keyOf, nodes, slowDown, startBrokers } from './cluster-fixture.ts';

/** All nodes die when only node a has stored two retained messages of a client. The other two nodes start again. */
async function restartWithoutOwner(): Promise<{ brokers: SimBrokers; client: SimMqttClient; topic: string }> {
  const brokers = await startBrokers({}, { ...withReplication(nodes), copies: 1 });
  const { cluster } = brokers;
  const topic = keyOf(brokers, 'c', 'state/');
  const client = await connect(brokers, 'a', { clientId: keyOf(brokers, 'a', 'client ', 'b') });
  client.publish(topic, 'before', 2, { retain: true });
  await cluster.until(() => client.openCount === 0);
  slowDown(brokers, 'a', 'b', 400);
  for (const payload of ['first', 'second']) client.publish(topic, payload, 2, { retain: true });
  await cluster.pass(50);
  for (const node of nodes) cluster.kill(node, 'reset');
  client.drop();
  slowDown(brokers, 'a', 'b', 1);
  await brokers.start(['b', 'c']);
  return { brokers, client, topic };
}

async function readWhenAllAreBack(brokers: SimBrokers, topic: string): Promise<string[]> {
  await brokers.startAll();
  await brokers.cluster.pass(12_000);
  return (await connect(brokers, 'a', { clientId: 'reader', clean: true, filters: [topic] })).payloads;
}

describe('retained QoS 2 messages that return with their node @slow', function late() {
  this.timeout(120_000);

  it('do not replace a later message', async () => {
    const { brokers, client, topic } = await restartWithoutOwner();
    await connect(brokers, 'b', client);
    client.publish(topic, 'later', 2, { retain: true });
    await brokers.cluster.until(() => client.openCount === 0);
    assert.deepEqual(await readWhenAllAreBack(brokers, topic), ['later']);
  });

  it('replace an earlier message, in their order', async () => {
    const { brokers, topic } = await restartWithoutOwner();
    assert.deepEqual(await readWhenAllAreBack(brokers, topic), ['second']);
  });
});
