import assert from 'node:assert/strict';
import { offlineMsMax } from '../../../src/features/broker/cluster/offline-events.ts';
import type { SimBrokers } from '../../testing/scenarios/broker/sim-brokers.ts';
import { SimMqttClient } from '../../testing/scenarios/broker/sim-mqtt-client.ts';
import { connect, numbers, otherNode, publish, startBrokers, total } from './cluster-fixture.ts';

/** The topics whose messages node b sends to other nodes. */
function leaving({ cluster }: SimBrokers, topics: readonly string[]): readonly string[] {
  return topics.filter((topic) => cluster.node('b').bus.publish(`/mqtt/${topic}`, topic).nodes > 0);
}

describe('brokers with many filters', () => {
  it('receive only the messages that their clients subscribe to @slow', async () => {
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

  it('receive extra messages while the filters are too diverse to advertise @slow', async () => {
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

  it('accept filters with any character @slow', async () => {
    const brokers = await startBrokers();
    const levels = ['\u2028', '\u2029', ' ', '', '{}', '{a}', 'a,b', '**', '%41', '..', '\u{1F697}', '\uFEFF'];
    const topics = levels.flatMap((level) => numbers(4).map((id) => `car/${id}/${level}/${level}`));
    const filters = topics.flatMap((topic) => [topic, `${topic}/+`]);
    const client = await connect(brokers, 'a', { clientId: 'me', clean: true, filters });
    const wanted = topics.flatMap((topic) => [topic, `${topic}/x`]);
    for (const topic of wanted) await publish(brokers, 'b', topic, [topic]);
    await brokers.cluster.pass(100);
    assert.deepEqual(client.payloads, wanted);
  });

  it('accept filters whose pattern would be too long for the bus', async () => {
    const brokers = await startBrokers();
    const [long, deep] = ['x'.repeat(1016), numbers(31).join('/')];
    const filters = ['*'.repeat(900), `${long}/#`, deep, 'short'];
    const client = await connect(brokers, 'a', { clientId: 'me', clean: true, filters });
    for (const topic of [long, deep, 'short']) await publish(brokers, 'b', topic, [topic]);
    await brokers.cluster.pass(100);
    assert.deepEqual(client.payloads, [long, deep, 'short']);
  });
});

describe('the subscribed event', () => {
  for (const clean of [true, false]) {
    it(`is published once other nodes can reach the subscription, with clean: ${clean}`, async () => {
      const brokers = await startBrokers();
      const { bus } = brokers.cluster.node('b');
      bus.subscribe('/mqtt-client/me/subscribed', () => {
        for (const qos of ['0', '1']) bus.publish('/mqtt/car/me/set', qos, { headers: { 'mqtt-qos': qos } });
      });
      await brokers.cluster.pass(100);
      const client = await connect(brokers, 'a', { clientId: 'me', clean, filters: ['car/me/set'] });
      assert.deepEqual(client.payloads, ['0', '1']);
    });
  }

  it('may be forbidden by a hook without harm to the client', async () => {
    const brokers = await startBrokers(
      {},
      { bus: { hooks: { allow: ({ topic }) => !topic.startsWith('/mqtt-client/') } } },
    );
    const client = await connect(brokers, 'a', { clientId: 'me', filters: ['car'] });
    await publish(brokers, 'b', 'car', ['1']);
    await brokers.cluster.pass(100);
    assert.deepEqual(client.payloads, ['1']);
  });

  it('precedes offline if the client does not wait for its SUBACK', async () => {
    const brokers = await startBrokers();
    const { cluster } = brokers;
    const { owner, copy } = brokers.placeOf('me');
    const events: unknown[] = [];
    cluster.node(owner).bus.subscribe('/mqtt-client/me/{event}', ({ captures }) => void events.push(captures['event']));
    cluster.kill(otherNode(owner, copy), 'silent');
    const client = new SimMqttClient(cluster, { clientId: 'me', clean: true, filters: ['car/me/set'] });
    client.connect(owner);
    await cluster.pass(100);
    client.drop();
    await cluster.pass(3000);
    assert.deepEqual(events, ['online', 'subscribed', 'offline']);
  });
});

describe('a resumed session', () => {
  async function leave(): Promise<{ brokers: SimBrokers; client: SimMqttClient }> {
    const brokers = await startBrokers();
    await connect(brokers, 'a', { clientId: 'fleet', clean: true, filters: numbers(100).map((id) => `car/${id}/set`) });
    const client = await connect(brokers, 'a', { clientId: 'me', filters: ['car/me/set'] });
    client.drop();
    await brokers.cluster.pass(500);
    return { brokers, client };
  }

  it('gets the QoS 0 message with which a program on another node greets it', async () => {
    const { brokers, client } = await leave();
    const { bus } = brokers.cluster.node('b');
    bus.subscribe('/mqtt-client/me/online', () => void bus.publish('/mqtt/car/me/set', 'hello'));
    await brokers.cluster.pass(100);
    await connect(brokers, 'a', client);
    assert.deepEqual(client.payloads, ['hello']);
    client.drop();
    await brokers.cluster.pass(500);
    assert.deepEqual(leaving(brokers, ['car/me/set']), []);
  });

  it('does not wait long for an unresponsive node, and gets its stored messages', async () => {
    const { brokers, client } = await leave();
    const { cluster } = brokers;
    await publish(brokers, 'a', 'car/me/set', ['stored']);
    // Until then a new connection also waits for the event `offline` of the old one.
    await cluster.pass(offlineMsMax);
    const { owner, copy } = brokers.placeOf('me');
    cluster.kill(otherNode(owner, copy), 'silent');
    client.connect(owner);
    await cluster.pass(150);
    assert.deepEqual([client.state, client.payloads], ['connected', ['stored']]);
  });
});

describe('QoS 1 messages for other nodes', () => {
  it('are acknowledged once their target nodes have them, and counted if those do not respond', async () => {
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
