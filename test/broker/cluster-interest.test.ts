import assert from 'node:assert/strict';
import type { SimBrokers } from '../../src/testing/broker/sim-brokers.js';
import { connect, numbers, publish, startBrokers, total } from './cluster-fixture.js';

/** The topics whose messages node b sends to other nodes. */
function leaving({ cluster }: SimBrokers, topics: readonly string[]): readonly string[] {
  return topics.filter((topic) => cluster.node('b').bus.publish(`/mqtt/${topic}`, topic).nodes > 0);
}

describe('brokers with many filters', () => {
  it('get only the messages that their clients want', async () => {
    const brokers = await startBrokers();
    const filters = numbers(100).flatMap((id) => [`car/${id}/command`, `car/${id}/set/#`]);
    const client = await connect(brokers, 'a', { clientId: 'me', clean: true, filters });
    await connect(brokers, 'a', { clientId: 'other', clean: true, filters: ['car/99/set'] });
    const wanted = ['car/0/command', 'car/99/command', 'car/0/set/a', 'car/99/set/a/b', 'car/99/set'];
    assert.deepEqual(leaving(brokers, [...wanted, 'car/7/report', 'car/100/command', 'car/100/set/a']), wanted);
    await brokers.cluster.pass(100);
    assert.deepEqual(client.payloads, wanted);
    client.drop();
    await brokers.cluster.pass(500);
    assert.deepEqual(leaving(brokers, wanted), ['car/99/set']);
  });

  it('get more while the filters are too different to be told', async () => {
    const brokers = await startBrokers();
    await connect(brokers, 'a', { clientId: 'other', clean: true, filters: ['car/stays'] });
    const filters = numbers(300).map((id) => `car/${id}/${id}/#`);
    const client = await connect(brokers, 'a', { clientId: 'me', clean: true, filters });
    const topics = ['car/299/299/a', 'car/unwanted', 'car/stays'];
    assert.deepEqual(leaving(brokers, topics), topics);
    await brokers.cluster.pass(100);
    assert.deepEqual(client.payloads, ['car/299/299/a']);
    client.drop();
    await brokers.cluster.pass(500);
    assert.deepEqual(leaving(brokers, topics), ['car/stays']);
  });

  it('take filters whose pattern would be too long for the bus', async () => {
    const brokers = await startBrokers();
    const [long, deep] = ['x'.repeat(1016), numbers(31).join('/')];
    const filters = ['*'.repeat(900), `${long}/#`, deep, 'short'];
    const client = await connect(brokers, 'a', { clientId: 'me', clean: true, filters });
    for (const topic of [long, deep, 'short']) await publish(brokers, 'b', topic, [topic]);
    await brokers.cluster.pass(100);
    assert.deepEqual(client.payloads, [long, deep, 'short']);
  });
});

describe('QoS 1 messages for other nodes', () => {
  it('are acknowledged after their own nodes have them, and counted if these do not answer', async () => {
    const brokers = await startBrokers();
    const { cluster } = brokers;
    const near = await connect(brokers, 'b', { clientId: 'near', clean: true, filters: ['near', 'both'] });
    await connect(brokers, 'c', { clientId: 'far', clean: true, filters: ['both'] });
    const quick = await connect(brokers, 'a', { clientId: 'quick', clean: true });
    const slow = await connect(brokers, 'a', { clientId: 'slow', clean: true });
    cluster.kill('c', 'silent');
    for (const payload of numbers(10)) {
      slow.publish('both', payload, 1);
      quick.publish('near', payload, 1);
    }
    await cluster.pass(50);
    assert.deepEqual([near.payloads.length, quick.acknowledged.size, slow.acknowledged.size], [20, 10, 0]);
    await cluster.pass(5000);
    assert.deepEqual([[...slow.acknowledged.keys()], total(brokers, 'unconfirmed')], [numbers(10), 10]);
  });
});
