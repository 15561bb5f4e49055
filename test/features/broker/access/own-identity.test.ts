import assert from 'node:assert/strict';
import { SimBrokers } from '../../../testing/scenarios/broker/sim-brokers.ts';
import type { SimMqttClient } from '../../../testing/scenarios/broker/sim-mqtt-client.ts';
import { BrokerFixture, leave, message, subscribed } from '../broker-fixture.ts';
import { connect, nodes, numbers, publish } from '../cluster-fixture.ts';

const authenticate = () => ({ kind: 'admitted' }) as const;
const stored = { clean: false, properties: { sessionExpiryInterval: 600 } };
const receivedBy = (...clients: SimMqttClient[]): string[] => clients.flatMap(({ payloads }) => payloads).toSorted();

describe('a login of the broker, without any option', function suite() {
  this.timeout(120_000);

  for (const isConnected of [true, false]) {
    it(`gets its client id from a user that is ${isConnected ? 'connected' : 'away'}, without that user's session`, async () => {
      const fixture = await new BrokerFixture({ authenticate }).start();
      const [b1, b2] = ['boiler/b1', 'boiler/b2'].map((username) => ({ ...stored, username }));
      const thief = await subscribed(fixture, 'boiler/b1', { topic: 'of/b2', qos: 1 }, b2);
      if (!isConnected) await leave(thief);
      const sender = await fixture.connect('sender', { username: 'sender' });
      await sender.say(message('of/b2', 'queued', 1));
      const owner = await fixture.greet('boiler/b1', b1);
      await sender.say(message('of/b2', 'later', 1));
      assert.deepEqual([owner.take(), fixture.broker.counters.subscriptions], [['connack 0x0'], 0]);
      assert.deepEqual((await fixture.greet('boiler/b1', b2)).take(), ['connack 0x85']);
      await leave(owner);
      assert.deepEqual((await fixture.greet('boiler/b1', b2)).take(), ['connack 0x85']);
    });
  }

  it('loses no message of its group to another login, on any node', async () => {
    const brokers = new SimBrokers(1, nodes);
    brokers.openLogins = () => [authenticate];
    await brokers.startAll();
    const join = (node: string, clientId: string, username: string, clean: boolean): Promise<SimMqttClient> =>
      connect(brokers, node, { clientId, username, clean, filters: ['$share/jobs/a'] });
    const [one, two] = [await join('a', 'w1', 'worker', true), await join('b', 'w2', 'worker', false)];
    const eve = await join('c', 'e', 'eve', false);
    for (const [at, node] of nodes.entries()) await publish(brokers, node, 'a', [`${2 * at}`, `${2 * at + 1}`]);
    await brokers.cluster.pass(500);
    assert.deepEqual([receivedBy(one, two), receivedBy(eve), one.payloads.length], [numbers(6), numbers(6), 3]);

    // The queue of a member that is away stays with its user, although a member of another user is connected.
    for (const worker of [one, two]) worker.drop();
    await brokers.cluster.pass(1000);
    await publish(brokers, 'c', 'a', ['6', '7']);
    await brokers.cluster.pass(3000);
    const three = await join('c', 'w3', 'worker', true);
    await brokers.cluster.pass(3000);
    assert.deepEqual([receivedBy(three), receivedBy(eve)], [['6', '7'], numbers(8)]);
  });

  it('gets the messages of its group that arrived while its node was down, although another login had them @slow', async () => {
    const brokers = new SimBrokers(1, nodes, { sessionCopies: 1 }, { data: '/data' });
    brokers.openLogins = () => [authenticate];
    await brokers.startAll();
    await brokers.cluster.pass(6000);
    const join = (clientId: string, username: string): Promise<SimMqttClient> =>
      connect(brokers, 'a', { clientId, username, filters: ['$share/jobs/a'] });
    const members: SimMqttClient[] = [];
    for (const id of numbers(8)) members.push(await join(id, `user ${id}`));
    assert.deepEqual(new Set(numbers(8).map((id) => brokers.placeOf(id).owner === 'a')), new Set([true, false]));
    for (const member of members) member.drop();
    await brokers.cluster.pass(500);
    brokers.cluster.failPower(...nodes);
    await brokers.start(['a']);
    await publish(brokers, 'a', 'a', ['job']);
    await brokers.startAll();
    await brokers.cluster.pass(12_000);
    for (const member of members) assert.deepEqual((await connect(brokers, 'b', member)).payloads, ['job']);
  });
});
