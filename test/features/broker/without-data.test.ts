import assert from 'node:assert/strict';
import { healthOf } from '../../../src/host/node-health.ts';
import { placementOf } from '../../../src/state/placement/feature.ts';
import { withReplication } from '../../../src/testing/sim-cluster.ts';
import { SimBrokers } from '../../testing/scenarios/broker/sim-brokers.ts';
import { SimMqttClient } from '../../testing/scenarios/broker/sim-mqtt-client.ts';
import { connect, nodes, numbers, publish } from './cluster-fixture.ts';

const gateways = ['g1', 'g2'];
const createBrokers = (): SimBrokers => new SimBrokers(1, [...nodes, ...gateways], { slots: 32 });

/** Starts data nodes that run no broker. */
async function startPlain(
  { cluster }: SimBrokers,
  names: readonly string[],
  voters: readonly string[] = nodes,
): Promise<void> {
  await cluster.settle(Promise.all(names.map((name) => cluster.start(name, withReplication(voters)))));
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

  for (const voters of [['a'], nodes]) {
    const seeds = voters.map((name) => `${name}:7700`);

    it(`store sessions on ${voters.length} data nodes that run no broker @slow`, async () => {
      const brokers = createBrokers();
      await startPlain(brokers, voters, voters);
      await brokers.start(gateways, '', { seeds });
      const clients = await leaveMessages(brokers);
      brokers.cluster.failPower(...voters, ...gateways);
      await startPlain(brokers, voters, voters);
      await brokers.start(['g2'], '', { seeds });
      await assertKept(brokers, 'g2', clients);
    });

    it(`disconnect and refuse nobody while the other one restarts, beside ${voters.length} data nodes @slow`, async () => {
      const brokers = createBrokers();
      const { cluster } = brokers;
      await startPlain(brokers, voters, voters);
      await brokers.start(gateways, '', { seeds });
      await settle(brokers);
      const reader = await connect(brokers, 'g1', { clientId: 'reader', filters: ['t'] });
      const writer = await connect(brokers, 'g1', { clientId: 'writer', clean: true });
      const restart = cluster.stop('g2').then(() => brokers.launch('g2', { seeds }));
      for (const payload of numbers(100)) {
        writer.publish('t', payload, 1);
        await cluster.pass(100);
      }
      await cluster.settle(restart);
      await settle(brokers);
      assert.deepEqual([reader.state, writer.state, writer.acknowledged.size], ['connected', 'connected', 100]);
      assert.deepEqual([...new Set(reader.payloads)], numbers(100));
    });

    it(`acknowledge nothing from memory right after all ${voters.length} data nodes have stopped @slow`, async () => {
      const brokers = createBrokers();
      const { cluster } = brokers;
      await startPlain(brokers, voters, voters);
      await brokers.start(gateways, '', { seeds });
      const clients = await leaveMessages(brokers);
      const writer = await connect(brokers, 'g1', { clientId: 'writer', clean: true });
      for (const name of voters) cluster.kill(name, 'reset');
      for (const payload of numbers(15)) {
        writer.publish('t', payload, 1);
        await cluster.pass(300);
      }
      assert.equal(writer.acknowledged.size, 0);
      cluster.failPower(...gateways);
      await startPlain(brokers, voters, voters);
      await brokers.start(['g2'], '', { seeds });
      await assertKept(brokers, 'g2', clients);
    });

    it(`admit nobody if they start while all ${voters.length} data nodes are down @slow`, async () => {
      const brokers = createBrokers();
      const { cluster } = brokers;
      await startPlain(brokers, voters, voters);
      await brokers.start(gateways, '', { seeds });
      const clients = await leaveMessages(brokers);
      cluster.failPower(...cluster.running);
      await brokers.open(['g1'], '', { seeds });
      await cluster.pass(400_000);
      const early = new SimMqttClient(cluster, { clientId: '0' });
      early.connect('g1');
      await cluster.pass(11_000);
      assert.equal(early.state, 'away');
      await startPlain(brokers, voters, voters);
      await settle(brokers);
      await assertKept(brokers, 'g1', clients);
      assert.deepEqual(healthOf(cluster.node('g1')).listRaisedWarnings(), []);
    });
  }

  it('stop waiting for a data node without a broker when it has returned @slow', async () => {
    const brokers = createBrokers();
    const { cluster } = brokers;
    const options = { ...withReplication(nodes), copies: 1 } as const;
    await cluster.settle(
      Promise.all([brokers.launch('a', options), ...['b', 'c'].map((name) => cluster.start(name, options))]),
    );
    await brokers.start(gateways);
    await settle(brokers);
    const clients = await leaveMessages(brokers);
    cluster.failPower(...cluster.running);
    await brokers.open(['a'], '', options);
    await cluster.pass(15_000);
    await cluster.settle(Promise.all(['b', 'c'].map((name) => cluster.start(name, options))));
    await cluster.pass(30_000);
    await assertKept(brokers, 'a', clients);
    await connect(brokers, 'a', { clientId: 'new' });
    assert.deepEqual(healthOf(cluster.node('a')).listRaisedWarnings(), []);
  });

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
