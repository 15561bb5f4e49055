import assert from 'node:assert/strict';
import { silentLogger } from '../../../src/base/logger.ts';
import { SimBrokers } from '../../testing/scenarios/broker/sim-brokers.ts';
import { SimMqttClient } from '../../testing/scenarios/broker/sim-mqtt-client.ts';
import { healthOf } from '../../../src/host/node-health.ts';
import { withReplication } from '../../../src/testing/sim-cluster.ts';
import { connect, cutOff, heal, nodes, numbers, otherNode, publish, startBrokers } from './cluster-fixture.ts';

const options = withReplication(nodes);

/** A client of each id whose session waits for the topic `t`. */
async function leaveSessions(brokers: SimBrokers): Promise<SimMqttClient[]> {
  const clients: SimMqttClient[] = [];
  for (const clientId of numbers(6)) clients.push(await connect(brokers, 'a', { clientId, filters: ['t'] }));
  for (const client of clients) client.drop();
  return clients;
}

async function assertKept(brokers: SimBrokers, clients: SimMqttClient[], expected: readonly string[]): Promise<void> {
  for (const client of clients) {
    const { payloads, newSessionCount } = await connect(brokers, 'b', client);
    assert.deepEqual([payloads, newSessionCount], [expected, 1]);
  }
}

describe('MQTT brokers with replication', function copies() {
  this.timeout(120_000);

  it('acknowledge nothing and refuse nobody on the minority side of a partition @slow', async () => {
    const brokers = await startBrokers({}, options);
    const clients = await leaveSessions(brokers);
    const publisher = await connect(brokers, 'a', { clientId: 'p', clean: true });
    await cutOff(brokers, 'a');
    publisher.publish('t', 'alone', 1);
    const late = new SimMqttClient(brokers.cluster, { clientId: '0' });
    late.connect('a');
    await publish(brokers, 'b', 't', ['majority']);
    await brokers.cluster.pass(11_000);
    const { refused } = brokers.broker('a').counters;
    assert.deepEqual([publisher.acknowledged.size, late.state, refused], [0, 'away', 0]);
    await heal(brokers);
    for (const client of clients) assert.equal((await connect(brokers, 'a', client)).payloads[0], 'majority');
  });

  for (const how of ['wiped', 'restored'] as const) {
    it(`lose nothing if a node is ${how} @slow`, async () => {
      const brokers = await startBrokers({}, options);
      const { cluster } = brokers;
      const clients = await leaveSessions(brokers);
      const { owner } = brokers.placeOf('0');
      const backup = cluster.disk(owner).backUp();
      await publish(brokers, otherNode(owner), 't', ['kept']);
      cluster.kill(owner, 'reset');
      if (how === 'wiped') cluster.disk(owner).erase();
      else cluster.disk(owner).restore(backup);
      await brokers.startAll();
      await assertKept(brokers, clients, ['kept']);
    });
  }

  it('keep the sessions and retained messages from before replication @slow', async () => {
    const brokers = await startBrokers({}, { ...options, copies: 1 });
    const clients = await leaveSessions(brokers);
    (await connect(brokers, 'a', { clientId: 'p' })).publish('r', 'retained', 1, { retain: true });
    for (const node of nodes) {
      await publish(brokers, otherNode(node), 't', [node]);
      await brokers.cluster.settle(brokers.cluster.stop(node));
      await brokers.start([node], '', { copies: 3 });
    }
    await brokers.cluster.pass(10_000);
    await assertKept(brokers, clients, nodes);
    assert.deepEqual((await connect(brokers, 'c', { clientId: 'r', filters: ['r'] })).payloads, ['retained']);
  });

  it('start one by one, and report why the first one admits nobody', async () => {
    const brokers = new SimBrokers(1, nodes, {}, options);
    await brokers.open(['a']);
    const subjects = (): string[] =>
      healthOf(brokers.cluster.node('a'))
        .listRaisedWarnings()
        .map(({ subject }) => subject);
    assert.ok(subjects().includes('MQTT broker'));
    await brokers.open(['b']);
    await brokers.start(['c']);
    await brokers.cluster.pass(1000);
    await connect(brokers, 'a', { clientId: 'me' });
    assert.ok(!subjects().includes('MQTT broker'));
  });

  for (const [then, count] of [
    ['comes', 0],
    ['stays away', 1],
    ['is not needed after a stop', 0],
  ] as const) {
    it(`log ${count} warnings if the other nodes are late and ${then}`, async () => {
      const lines: string[] = [];
      const logger = { ...silentLogger, warn: (text: string) => void lines.push(text) };
      const brokers = new SimBrokers(1, nodes, {}, { ...options, logger });
      await brokers.open(['a']);
      if (then === 'comes') await brokers.start(['b', 'c']);
      if (then === 'is not needed after a stop') void brokers.broker('a').stop();
      await brokers.cluster.pass(20_000);
      assert.equal(lines.filter((line) => line.includes('admits no client')).length, count);
    });
  }
});
