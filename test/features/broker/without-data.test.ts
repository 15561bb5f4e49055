import assert from 'node:assert/strict';
import { placementOf } from '../../../src/state/placement/feature.ts';
import { withReplication } from '../../../src/testing/sim-cluster.ts';
import { SimBrokers } from '../../testing/scenarios/broker/sim-brokers.ts';
import type { SimMqttClient } from '../../testing/scenarios/broker/sim-mqtt-client.ts';
import { connect, nodes, numbers, publish } from './cluster-fixture.ts';

const gateways = ['g1', 'g2'];
const createBrokers = (): SimBrokers => new SimBrokers(1, [...nodes, ...gateways], { slots: 32 });

/** Starts data nodes that run no broker. */
async function startPlain({ cluster }: SimBrokers, names: readonly string[]): Promise<void> {
  await cluster.settle(Promise.all(names.map((name) => cluster.start(name, withReplication(nodes)))));
}

async function settle(brokers: SimBrokers): Promise<void> {
  await brokers.cluster.pass(8000);
  await brokers.untilStable();
}

/** Leaves persistent sessions that each have an acknowledged message. */
async function leaveMessages(brokers: SimBrokers): Promise<SimMqttClient[]> {
  const clients: SimMqttClient[] = [];
  for (const clientId of numbers(24)) clients.push(await connect(brokers, 'g1', { clientId, filters: ['t'] }));
  for (const client of clients) client.drop();
  await publish(brokers, 'g2', 't', ['kept']);
  return clients;
}

async function assertKept(brokers: SimBrokers, node: string, clients: readonly SimMqttClient[]): Promise<void> {
  for (const client of clients) {
    const { payloads, newSessionCount } = await connect(brokers, node, client);
    assert.deepEqual([payloads, newSessionCount], [['kept'], 1]);
  }
}

async function isStrict({ cluster }: SimBrokers, node: string): Promise<boolean | undefined> {
  const infos = (await cluster.settle(placementOf(cluster.node(node)))).info();
  return infos.find(({ role }) => role === 'mqtt')?.kept.strict;
}

describe('MQTT brokers without a data directory', function withoutData() {
  this.timeout(120_000);

  for (const areFirst of [false, true]) {
    it(`leave strict sessions on the disks of three brokers that start ${areFirst ? 'later' : 'earlier'} @slow`, async () => {
      const brokers = createBrokers();
      if (areFirst) await brokers.start(gateways, '', { seeds: ['a:7700', 'g1:7700'] });
      await brokers.start(nodes, '', withReplication(nodes));
      await brokers.startAll();
      await settle(brokers);
      const clients = await leaveMessages(brokers);
      const wasStrict = await isStrict(brokers, 'a');
      brokers.cluster.failPower(...gateways, 'c');
      await settle(brokers);
      await assertKept(brokers, 'a', clients);
      assert.equal(wasStrict, true);
    });
  }

  it('lose nothing when one of them restarts, and then all brokers with data @slow', async () => {
    const brokers = createBrokers();
    const { cluster } = brokers;
    await brokers.start(nodes, '', withReplication(nodes));
    await brokers.startAll();
    await settle(brokers);
    const clients = await leaveMessages(brokers);
    await cluster.settle(cluster.stop('g2'));
    await brokers.startAll();
    await cluster.settle(Promise.all(nodes.map((name) => cluster.stop(name))));
    await cluster.pass(10_000);
    assert.equal(await isStrict(brokers, 'g1'), true);
    await brokers.start(nodes, '', withReplication(nodes));
    await assertKept(brokers, 'g2', clients);
  });

  for (const voters of [['a'], nodes]) {
    it(`store sessions on the only broker with data, with ${voters.length} voters @slow`, async () => {
      const brokers = createBrokers();
      await startPlain(brokers, voters.slice(1));
      await brokers.open(['a'], '', withReplication(voters));
      await brokers.start(gateways);
      await settle(brokers);
      const clients = await leaveMessages(brokers);
      brokers.cluster.failPower(...gateways);
      await brokers.start(gateways);
      await assertKept(brokers, 'g1', clients);
    });
  }

  it('serve immediately, and survive the loss of one, if no data node runs a broker @slow', async () => {
    const brokers = createBrokers();
    const { cluster } = brokers;
    await startPlain(brokers, nodes);
    await cluster.settle(Promise.all(gateways.map((name) => brokers.launch(name))), 8000);
    await settle(brokers);
    const clients = await leaveMessages(brokers);
    cluster.kill('g1', 'reset');
    await settle(brokers);
    await assertKept(brokers, 'g2', clients);
  });
});
