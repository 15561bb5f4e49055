import assert from 'node:assert/strict';
import { hostOf } from '../../../src/host/host-of.ts';
import { readinessOf } from '../../../src/host/readiness.ts';
import { withReplication } from '../../../src/testing/sim-cluster.ts';
import { SimBrokers } from '../../testing/scenarios/broker/sim-brokers.ts';
import type { SimMqttClient } from '../../testing/scenarios/broker/sim-mqtt-client.ts';
import { connect, nodes, numbers, publish, startBrokers } from './cluster-fixture.ts';

const options = withReplication(nodes);

/** Starts three voters, of which only `a` runs a broker. */
async function startOnlyBroker(): Promise<SimBrokers> {
  const brokers = new SimBrokers(1, nodes, {}, options);
  const { cluster } = brokers;
  await cluster.settle(Promise.all([brokers.launch('a'), cluster.start('b', options), cluster.start('c', options)]));
  await brokers.untilStable();
  return brokers;
}

/** Leaves persistent sessions that each have an acknowledged message. */
async function leaveMessages(brokers: SimBrokers, payload = 'kept'): Promise<SimMqttClient[]> {
  const clients: SimMqttClient[] = [];
  for (const clientId of numbers(24)) clients.push(await connect(brokers, 'a', { clientId, filters: ['t'] }));
  for (const client of clients) client.drop();
  await publish(brokers, 'a', 't', [payload]);
  return clients;
}

async function assertKept(brokers: SimBrokers, node: string, clients: readonly SimMqttClient[]): Promise<void> {
  for (const client of clients) {
    const { payloads, newSessionCount } = await connect(brokers, node, client);
    assert.deepEqual([payloads, newSessionCount], [['kept'], 1]);
  }
}

describe('the only MQTT broker of three voters', function onlyBroker() {
  this.timeout(120_000);

  it('loses nothing with its disk', async () => {
    const brokers = await startOnlyBroker();
    const clients = await leaveMessages(brokers);
    brokers.cluster.kill('a', 'reset');
    brokers.cluster.disk('a').erase();
    await brokers.start(['a']);
    await assertKept(brokers, 'a', clients);
  });

  it('serves and stays ready while another voter is down @slow', async () => {
    const brokers = await startOnlyBroker();
    brokers.cluster.kill('b', 'reset');
    await brokers.cluster.pass(15_000);
    await assertKept(brokers, 'a', await leaveMessages(brokers));
    assert.equal(readinessOf(brokers.cluster.node('a')).isReady, true);
  });

  it('is replaced by a broker on a node that has only held replicas @slow', async () => {
    const brokers = await startOnlyBroker();
    const clients = await leaveMessages(brokers);
    brokers.cluster.kill('a', 'reset');
    await brokers.cluster.settle(brokers.launchOn('b'));
    await brokers.untilStable();
    await assertKept(brokers, 'b', clients);
  });

  it('serves after the other brokers have stopped on nodes that keep running @slow', async () => {
    const brokers = await startBrokers({}, options);
    const clients = await leaveMessages(brokers);
    await brokers.cluster.settle(Promise.all(['b', 'c'].map((name) => brokers.stopBroker(name))));
    await brokers.cluster.pass(10_000);
    await assertKept(brokers, 'a', clients);
  });

  it('has a message for many sessions stored once on each replica @slow', async () => {
    const brokers = await startOnlyBroker();
    await leaveMessages(brokers, 'x'.repeat(1000));
    await brokers.cluster.pass(1000);
    const countShared = (name: string): number | undefined =>
      hostOf(brokers.cluster.node(name)).storage?.state.table('placement/shared/mqtt').size;
    assert.deepEqual(nodes.map(countShared), [1, 1, 1]);
  });
});

describe('the only MQTT broker of a cluster with one voter', () => {
  it('does not wait for a data node without a broker after a power cut', async () => {
    const oneVoter = withReplication(['a']);
    const brokers = new SimBrokers(1, ['a', 'b'], {}, oneVoter);
    const { cluster } = brokers;
    await cluster.settle(Promise.all([brokers.launch('a'), cluster.start('b', oneVoter)]));
    const clients = await leaveMessages(brokers);
    cluster.failPower('a', 'b');
    await brokers.open(['a']);
    await assertKept(brokers, 'a', clients);
    await connect(brokers, 'a', { clientId: 'new' });
  });
});
