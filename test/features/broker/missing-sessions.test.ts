import assert from 'node:assert/strict';
import type { BrokerLimits } from '../../../src/features/broker/options.ts';
import type { SimBrokers } from '../../testing/scenarios/broker/sim-brokers.ts';
import { SimMqttClient } from '../../testing/scenarios/broker/sim-mqtt-client.ts';
import { healthOf } from '../../../src/host/node-health.ts';
import { lostNodePath } from '../../../src/state/registry/api/lost-nodes.ts';
import { connect, cutOff, heal, nodes, numbers, otherNode, publish, startBrokers } from './cluster-fixture.ts';
import { placementOf } from '../../../src/state/placement/feature.ts';

/** Absent clients with sessions in all slots. Then the power fails, and only some nodes come back. */
async function afterPowerCut(
  first: readonly string[],
  limits: BrokerLimits = {},
): Promise<{ brokers: SimBrokers; clients: SimMqttClient[] }> {
  const brokers = await startBrokers(limits, { data: '/data' });
  const clients = numbers(16).map((id) => new SimMqttClient(brokers.cluster, { clientId: id, filters: ['t'] }));
  await connectAll(brokers, 'b', clients);
  for (const client of clients) client.drop();
  await brokers.cluster.pass(500);
  brokers.cluster.failPower(...nodes);
  if (first.length > 0) await brokers.start(first);
  return { brokers, clients };
}

async function connectAll({ cluster }: SimBrokers, node: string, clients: readonly SimMqttClient[]): Promise<void> {
  for (const client of clients) client.connect(node);
  await cluster.until(() => clients.every(({ state }) => state !== 'connecting'));
  await cluster.pass(500);
}

async function startRest(brokers: SimBrokers): Promise<void> {
  await brokers.startAll();
  await brokers.cluster.pass(12_000);
}

async function assertWithheld(brokers: SimBrokers, node: string): Promise<void> {
  const publisher = await connect(brokers, node, { clientId: 'p', clean: true });
  publisher.publish('t', 'one more', 1);
  await brokers.cluster.pass(1000);
  assert.deepEqual([publisher.acknowledged.size, publisher.state], [0, 'away']);
}

function concernKinds({ cluster }: SimBrokers): string[] {
  const concerns = cluster.running.flatMap((node) => healthOf(cluster.node(node)).listRaisedWarnings());
  return concerns.filter(({ subject }) => subject === 'MQTT sessions').map(({ kind }) => kind);
}

describe('a broker with missing stored sessions', function missing() {
  this.timeout(120_000);

  it('queues their messages, even through another power cut, and delivers each once', async () => {
    const { brokers, clients } = await afterPowerCut(['a']);
    await publish(brokers, 'a', 't', ['1', '2']);
    await publish(brokers, 'a', 'other', ['unwanted']);
    assert.deepEqual(concernKinds(brokers), ['stopped']);
    brokers.cluster.failPower(...nodes);
    await brokers.start(['a']);
    await publish(brokers, 'a', 't', ['3']);
    await brokers.start(['b']);
    await publish(brokers, 'b', 't', ['4']);
    await startRest(brokers);
    await publish(brokers, 'c', 't', ['5']);
    await connectAll(brokers, 'c', clients);
    for (const { payloads, newSessionCount } of clients) {
      assert.deepEqual([payloads, newSessionCount], [['1', '2', '3', '4', '5'], 1]);
    }
    assert.deepEqual(concernKinds(brokers), []);
  });

  it('queues client-to-client messages, and those for shared subscriptions @slow', async () => {
    const { brokers, clients } = await afterPowerCut(['a'], { sessionCopies: 1 });
    for (const { clientId } of clients) await publish(brokers, 'a', `$p2p/${clientId}/note`, [clientId]);
    await startRest(brokers);
    await connectAll(brokers, 'c', clients);
    for (const { payloads, clientId } of clients) assert.deepEqual(payloads, [clientId]);

    const member = await connect(brokers, 'a', { clientId: 'member', filters: ['$share/g/work'] });
    member.drop();
    const other = otherNode(brokers.placeOf('member').owner);
    await cutOff(brokers, other);
    await publish(brokers, other, 'work', ['item']);
    await heal(brokers);
    assert.deepEqual((await connect(brokers, 'a', member)).payloads, ['item']);
  });

  it('does not deliver the queued messages to a later subscription @slow', async () => {
    const { brokers } = await afterPowerCut(['a'], { restoreWaitMs: 0 });
    await publish(brokers, 'a', 't', ['early']);
    const late = numbers(8).map((id) => new SimMqttClient(brokers.cluster, { clientId: `new ${id}`, filters: ['t'] }));
    await connectAll(brokers, 'a', late);
    await publish(brokers, 'a', 't', ['late']);
    await startRest(brokers);
    for (const { payloads } of late) assert.deepEqual(payloads, ['late']);
  });

  for (const first of [['a'], ['a', 'b']]) {
    it(`never reports a session as absent while only ${first.join(' and ')} is back @slow`, async () => {
      const { brokers, clients } = await afterPowerCut(first, { sessionCopies: 1 });
      await connectAll(brokers, 'a', clients);
      const waiting = clients.filter(({ state }) => state === 'away');
      assert.notEqual(waiting.length, 0);
      await publish(brokers, 'a', 't', ['kept']);
      await startRest(brokers);
      await connectAll(brokers, 'a', waiting);
      for (const { payloads, newSessionCount } of clients) assert.deepEqual([payloads, newSessionCount], [['kept'], 1]);
    });
  }

  it('withholds the acknowledgement when it can queue no more, even minutes later @slow', async () => {
    const { brokers, clients } = await afterPowerCut(['a'], { missingQueueMax: 3 });
    await publish(brokers, 'a', 't', numbers(3));
    await brokers.cluster.pass(360_000);
    const publisher = await connect(brokers, 'a', { clientId: 'p', clean: true });
    publisher.publish('t', 'one more', 1);
    await brokers.cluster.until(() => publisher.state === 'away');
    assert.equal(publisher.acknowledged.size, 0);
    await startRest(brokers);
    await publish(brokers, 'a', 't', ['3']);
    await connectAll(brokers, 'c', clients);
    for (const { payloads } of clients) assert.deepEqual(payloads, numbers(4));
    assert.deepEqual(concernKinds(brokers), []);
  });

  it('proceeds after restoreWait if the nodes are permanently gone, and reports what is lost @slow', async () => {
    const { brokers, clients } = await afterPowerCut(['a'], { missingQueueMax: 3, restoreWaitMs: 30_000 });
    await brokers.cluster.pass(30_000);
    assert.deepEqual(concernKinds(brokers), ['at-risk']);
    await connectAll(brokers, 'a', clients);
    await publish(brokers, 'a', 't', numbers(5));
    await brokers.cluster.pass(500);
    for (const { payloads } of clients) assert.deepEqual(payloads, numbers(5));
    assert.deepEqual(concernKinds(brokers), ['lost']);
  });

  for (const order of [[['a', 'b']], [['a'], ['b']]]) {
    it(`blocks no client once each slot has a replica again, after the start of ${order.join(' and then ')} @slow`, async () => {
      const [first = [], second = []] = order;
      const { brokers, clients } = await afterPowerCut(first, { missingQueueMax: 3 });
      await brokers.start(second);
      await brokers.cluster.pass(second.length * 11_000);
      await connect(brokers, 'a', { clientId: 'new' });
      await publish(brokers, 'a', 't', numbers(3));
      await publish(brokers, 'b', 't', ['3', '4']);
      await connectAll(brokers, 'b', clients);
      for (const { payloads, newSessionCount } of clients) {
        assert.deepEqual([payloads, newSessionCount], [numbers(5), 1]);
      }
      assert.deepEqual(new Set(concernKinds(brokers)), new Set(['at-risk']));
    });
  }

  it('queues their messages if it starts with an empty data directory and its seeds do not respond @slow', async () => {
    const { brokers, clients } = await afterPowerCut([]);
    brokers.cluster.disk('a').erase();
    await brokers.start(['a']);
    await publish(brokers, 'a', 't', ['kept']);
    assert.deepEqual(concernKinds(brokers), ['at-risk']);
    await startRest(brokers);
    await connectAll(brokers, 'c', clients);
    for (const { payloads } of clients) assert.deepEqual(payloads, ['kept']);
    assert.deepEqual(concernKinds(brokers), []);
  });

  it('withholds the acknowledgement with an empty data directory too, and admits new clients @slow', async () => {
    const { brokers, clients } = await afterPowerCut([], { missingQueueMax: 3 });
    brokers.cluster.disk('a').erase();
    await brokers.start(['a']);
    await connect(brokers, 'a', { clientId: 'new' });
    await publish(brokers, 'a', 't', numbers(3));
    await assertWithheld(brokers, 'a');
    assert.deepEqual(concernKinds(brokers), ['stopped']);
    await startRest(brokers);
    await publish(brokers, 'a', 't', ['3']);
    await connectAll(brokers, 'c', clients);
    for (const { payloads } of clients) assert.deepEqual(payloads, numbers(4));
  });

  it('withholds the acknowledgement even on a node that owns no slot', async () => {
    const brokers = await startBrokers({ slots: 1, sessionCopies: 1, missingQueueMax: 3 }, { data: '/data' });
    const away = brokers.placeOf('p').owner;
    brokers.cluster.failPower(...nodes);
    await brokers.start(nodes.filter((node) => node !== away));
    const other = otherNode(away, brokers.placeOf('p').owner);
    await publish(brokers, other, 't', numbers(3));
    await assertWithheld(brokers, other);
  });

  it('stops waiting for nodes that are declared lost, and reports what is lost @slow', async () => {
    const { brokers, clients } = await afterPowerCut([]);
    const { cluster } = brokers;
    await brokers.start(['a'], '', { registry: { voters: ['a:7700'] } });
    await publish(brokers, 'a', 't', ['1', '2']);
    for (const name of ['b', 'c']) await cluster.settle(cluster.node('a').registry.put(lostNodePath(name), ''));
    await cluster.pass(11_000);
    await connectAll(brokers, 'a', clients);
    assert.ok(clients.every(({ state }) => state === 'connected'));
    const concerns = healthOf(cluster.node('a'))
      .listRaisedWarnings()
      .filter(({ subject }) => subject.startsWith('MQTT'));
    assert.match(
      concerns.map(({ kind, message }) => `${kind}: ${message}`).join('\n'),
      /^lost: .* b, c .* up to 2 messages.*$/,
    );
  });

  for (const stopped of [nodes, ['a']]) {
    it(`does not wait for the old names after renaming ${stopped.join(', ')} @slow`, async () => {
      const brokers = await startBrokers({ missingQueueMax: 3 }, { data: '/data' });
      const known = await connect(brokers, 'a', { clientId: 'known', filters: ['t'] });
      known.drop();
      await brokers.cluster.pass(500);
      brokers.cluster.failPower(...stopped);
      await brokers.start(stopped, '-renamed');
      await brokers.cluster.pass(12_000);
      assert.deepEqual(concernKinds(brokers), []);
      await publish(brokers, 'a', 't', numbers(5));
      await connect(brokers, 'a', { clientId: 'new' });
      assert.deepEqual((await connect(brokers, 'a', known)).payloads, numbers(5));
    });
  }

  it('waits under a new name too, if fewer nodes are back than its data directory lists', async () => {
    const brokers = await startBrokers({}, { data: '/data' });
    brokers.cluster.failPower(...nodes);
    await brokers.start(['a'], '-renamed');
    await brokers.cluster.pass(1000);
    assert.deepEqual(concernKinds(brokers), ['stopped']);
  });

  it('does not wait for a node that has left the running cluster @slow', async () => {
    const brokers = await startBrokers({}, { data: '/data' });
    await brokers.cluster.settle(brokers.cluster.stop('a'));
    await brokers.cluster.settle(brokers.cluster.stop('c'));
    await brokers.start(['a']);
    await brokers.cluster.pass(6000);
    assert.deepEqual(concernKinds(brokers), []);
    await brokers.cluster.pass(30_000);
    brokers.cluster.failPower('a', 'b');
    await brokers.start(['a', 'b']);
    await brokers.cluster.pass(1000);
    assert.deepEqual(concernKinds(brokers), []);
  });

  it('admits clients immediately during a partition, and stops its extra work afterwards @slow', async () => {
    const brokers = await startBrokers();
    const client = await connect(brokers, 'a', { clientId: 'me', filters: ['t'] });
    client.drop();
    const { owner, copy } = brokers.placeOf('me');
    const third = otherNode(owner, copy);
    await cutOff(brokers, third);
    await publish(brokers, third, 't', ['kept']);
    assert.equal((await connect(brokers, third, client)).newSessionCount, 2);
    await heal(brokers);
    const before = await countRecords(brokers);
    await brokers.cluster.pass(65_000);
    const after = await countRecords(brokers);
    assert.ok(after < before);
    await publish(brokers, third, 'unwanted', numbers(50));
    assert.ok((await countRecords(brokers)) < after + 10);
  });
});

async function countRecords({ cluster }: SimBrokers): Promise<number> {
  const placements = await Promise.all(nodes.map((node) => placementOf(cluster.node(node))));
  return placements.flatMap((placement) => placement.info()).reduce((sum, { records }) => sum + records, 0);
}
