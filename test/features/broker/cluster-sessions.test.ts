import assert from 'node:assert/strict';
import { withReplication } from '../../../src/testing/sim-cluster.ts';
import { findDeliveryViolations } from '../../testing/scenarios/broker/sessions-checker.ts';
import { sessionsScenario } from '../../testing/scenarios/broker/sessions-scenario.ts';
import { SimMqttClient } from '../../testing/scenarios/broker/sim-mqtt-client.ts';
import {
  beginStop,
  connect,
  cutOff,
  heal,
  nodes,
  numbers,
  otherNode,
  publish,
  startBrokers,
  total,
} from './cluster-fixture.ts';

const me = { clientId: 'me', filters: ['t'] };
const will = { topic: 'will', payload: 'gone', qos: 1, retain: false } as const;

describe('MQTT sessions in a cluster', function sessions() {
  this.timeout(120_000);

  it('have one connection, and resend in-flight messages on the next node', async () => {
    const brokers = await startBrokers();
    const first = await connect(brokers, 'a', me);
    first.acknowledges = false;
    await publish(brokers, 'c', 't', numbers(100));
    const second = await connect(brokers, 'b', me);
    assert.equal(first.lastDisconnect?.reasonCode, 0x8e);
    assert.deepEqual(second.payloads, numbers(100));
    const repeated = second.messages.filter(({ dup }) => dup).map(({ messageId }) => messageId);
    assert.deepEqual(
      repeated,
      first.messages.map(({ messageId }) => messageId),
    );
    assert.equal(repeated.length, 64);
  });

  it('keep what was acknowledged just before their owner died, and before its failure was detected', async () => {
    const brokers = await startBrokers();
    const client = await connect(brokers, 'a', me);
    client.drop();
    const { owner } = brokers.placeOf('me');
    const publisher = await connect(brokers, otherNode(owner), { clientId: 'p', clean: true });
    await publish(brokers, owner, 't', ['before']);
    brokers.cluster.kill(owner, 'silent');
    publisher.publish('t', 'meanwhile', 1);
    await brokers.cluster.pass(1000);
    assert.equal(publisher.acknowledged.size, 0);
    await brokers.cluster.until(() => publisher.acknowledged.size === 1);
    assert.deepEqual((await connect(brokers, otherNode(owner), client)).payloads, ['before', 'meanwhile']);
  });

  it('are lost with their owner if there is one replica, and the client is informed', async () => {
    const brokers = await startBrokers({ sessionCopies: 1 });
    const { owner } = brokers.placeOf('me');
    const client = await connect(brokers, otherNode(owner), me);
    brokers.cluster.kill(owner, 'reset');
    await brokers.cluster.until(() => client.state === 'away');
    assert.equal((await connect(brokers, otherNode(owner), client)).newSessionCount, 2);
  });

  it('are restored from the data directory of their owner if there is one replica @slow', async () => {
    const brokers = await startBrokers({ sessionCopies: 1 }, { data: '/data' });
    const client = await connect(brokers, 'a', me);
    client.drop();
    await publish(brokers, 'a', 't', ['kept']);
    brokers.cluster.kill(brokers.placeOf('me').owner, 'reset');
    await brokers.untilStable();
    await brokers.startAll();
    await brokers.cluster.pass(10_000);
    assert.deepEqual((await connect(brokers, 'a', client)).payloads, ['kept']);
  });

  it('survive if all nodes stop at the same moment, which takes no longer than four seconds @slow', async () => {
    const brokers = await startBrokers({}, withReplication(nodes));
    const client = await connect(brokers, 'a', me);
    client.acknowledges = false;
    await publish(brokers, 'b', 't', ['kept']);
    // The registry's voters take one of these seconds.
    await brokers.cluster.settle(Promise.all(nodes.map((node) => brokers.cluster.stop(node))), 4000);
    await brokers.startAll();
    assert.deepEqual((await connect(brokers, 'c', me)).payloads, ['kept']);
  });

  it('count writes without a second replica, and survive a stop of all nodes @slow', async () => {
    const brokers = await startBrokers({}, { data: '/data' });
    const { cluster } = brokers;
    const client = await connect(brokers, 'a', me);
    client.drop();
    await publish(brokers, 'a', 't', ['two']);
    assert.equal(total(brokers, 'storedOnOneNode'), 0);
    for (const node of ['b', 'c']) await cluster.settle(cluster.stop(node));
    await publish(brokers, 'a', 't', ['one']);
    assert.ok(total(brokers, 'storedOnOneNode') > 0);
    await cluster.settle(cluster.stop('a'));
    await brokers.startAll();
    assert.deepEqual((await connect(brokers, 'c', client)).payloads, ['two', 'one']);
  });

  it('store a message once on each node, even if 10,000 offline clients wait for it @slow', async () => {
    const brokers = await startBrokers({ slots: 32 }, { data: '/data' });
    const clients = numbers(10_000).map((clientId) => new SimMqttClient(brokers.cluster, { ...me, clientId }));
    while (clients.length > 0) {
      const some = clients.splice(0, 500);
      for (const client of some) client.connect('a');
      await brokers.cluster.until(() => some.every(({ state }) => state === 'connected'));
      for (const client of some) client.drop();
    }
    await publish(brokers, 'a', 't', ['x'.repeat(1_000_000)]);
    await brokers.cluster.pass(500);
    for (const node of nodes) {
      const state = brokers.cluster.node(node).parts.storage?.state;
      assert.ok(state);
      const entries = [...state.tables()].flatMap((name) => Array.from(state.table(name).entries()));
      assert.equal(entries.filter(([, value]) => value.length > 1000).length, 1);
    }
  });

  it('drop and count messages that have waited too long', async () => {
    const brokers = await startBrokers({ queueAgeMaxMs: 2000 });
    const client = await connect(brokers, 'a', me);
    client.drop();
    await publish(brokers, 'b', 't', ['old']);
    await brokers.cluster.pass(2000);
    await publish(brokers, 'b', 't', ['new']);
    assert.deepEqual((await connect(brokers, 'c', client)).payloads, ['new']);
    assert.equal(total(brokers, 'droppedExpired'), 1);
  });

  it('publish the will and the offline event once when their node dies, with the connection id', async () => {
    const brokers = await startBrokers();
    const { bus } = brokers.cluster.node('b');
    const events: string[] = [];
    bus.subscribe(['/mqtt-client/me/*', '/mqtt/will'], ({ topic, value, headers }) => {
      events.push(`${topic} ${headers['mqtt-id'] ?? (value as { connection: string }).connection}`);
    });
    const reader = await connect(brokers, 'c', { clientId: 'reader', clean: true, filters: ['will'] });
    await connect(brokers, 'a', { ...me, clean: true, will });
    brokers.cluster.kill('a', 'reset');
    await brokers.cluster.pass(15_000);
    const id = String(reader.messages[0]?.properties?.userProperties?.['will-id']);
    const topics = ['/mqtt-client/me/online', '/mqtt-client/me/subscribed', '/mqtt-client/me/offline', '/mqtt/will'];
    assert.deepEqual(
      events,
      topics.map((topic) => `${topic} ${id}`),
    );
  });

  it('merge their queues after a partition @slow', async () => {
    const brokers = await startBrokers();
    const client = await connect(brokers, 'a', me);
    client.drop();
    const { owner, copy } = brokers.placeOf('me');
    await publish(brokers, owner, 't', ['both']);
    await cutOff(brokers, owner);
    await publish(brokers, owner, 't', ['left']);
    await publish(brokers, copy, 't', ['right']);
    await heal(brokers);
    assert.deepEqual((await connect(brokers, 'a', client)).payloads, ['both', 'left', 'right']);
  });

  it('get the messages from the side of a partition without their replicas, once it heals @slow', async () => {
    const brokers = await startBrokers();
    const client = await connect(brokers, 'a', me);
    client.drop();
    const { owner, copy } = brokers.placeOf('me');
    const third = otherNode(owner, copy);
    await cutOff(brokers, third);
    await publish(brokers, third, 't', ['unknown there']);
    await heal(brokers);
    await publish(brokers, third, 't', ['after']);
    assert.deepEqual((await connect(brokers, 'a', client)).payloads, ['unknown there', 'after']);
  });

  for (const node of nodes) {
    it(`keep the later connection after ${node} was cut off, and disconnect a client whose will was published @slow`, async () => {
      const brokers = await startBrokers();
      const other = otherNode(node);
      const reader = await connect(brokers, other, { clientId: 'reader', clean: true, filters: ['will'] });
      const device = await connect(brokers, node, { clientId: 'device', clean: true, will });
      await cutOff(brokers, node);
      const earlier = await connect(brokers, other, me);
      const later = await connect(brokers, node, me);
      assert.deepEqual([reader.payloads, device.state, earlier.state], [['gone'], 'connected', 'connected']);
      await heal(brokers);
      assert.deepEqual(
        [reader.payloads, device.state, earlier.state, later.state],
        [['gone'], 'away', 'away', 'connected'],
      );
    });
  }

  it('move off a stopping node before its clients, which are disconnected in batches and redirected', async () => {
    const { brokers, clients, counters, stopped } = await beginStop();
    const { cluster } = brokers;
    assert.deepEqual([counters.sessions, counters.clients], [0, 70]);
    await cluster.settle(stopped);
    await cluster.pass(3000);
    const references = clients.map(({ lastDisconnect }) => lastDisconnect?.properties?.serverReference);
    assert.deepEqual(new Set(references), new Set(['b:1883', 'c:1883']));
    assert.deepEqual([total(brokers, 'sessionsAway'), total(brokers, 'clientsLost')], [120, 0]);
  });

  it('have a deterministic simulation scenario @slow', async () => {
    assert.deepEqual(await sessionsScenario.run(8), await sessionsScenario.run(8));
  });

  it('have a checker that finds lost, duplicated, reordered and misdelivered messages', () => {
    const sent = numbers(3).map((payload) => ({ payload, qos: 2, orderingKey: '', mustArrive: true }) as const);
    assert.deepEqual(
      findDeliveryViolations('r', sent, ['1', '0', '0', 'x'], { isExactlyOnce: true, isOrdered: true }),
      ['r got x, which was not for it', 'r got 0 twice', 'r got 1 too early', 'r did not get 2'],
    );
  });
});
