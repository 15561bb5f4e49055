import assert from 'node:assert/strict';
import { mock } from 'node:test';
import type { ISubscribePacket } from 'mqtt-packet';
import { SimBrokers } from '../../../testing/scenarios/broker/sim-brokers.ts';
import type { SimMqttClient } from '../../../testing/scenarios/broker/sim-mqtt-client.ts';
import { BrokerFixture, leave, message, subscribed } from '../broker-fixture.ts';
import { connect, nodes, numbers, publish } from '../cluster-fixture.ts';

const authenticate = () => ({ kind: 'admitted' }) as const;
const stored = { clean: false, properties: { sessionExpiryInterval: 600 } };
const jobs = { topic: '$share/jobs/a', qos: 1 } as const;
const subscribeToJobs: ISubscribePacket = { cmd: 'subscribe', messageId: 9, subscriptions: [jobs] };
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

  it('gets any client id from a device that the id does not name', async () => {
    const fixture = await new BrokerFixture({ authenticate }).start();
    const device = { ...stored, username: 'boiler/b1' };
    await leave(await fixture.connect('billing-1', device));
    assert.deepEqual((await fixture.greet('billing-1', { ...stored, username: 'billing' })).take(), ['connack 0x0']);
    assert.deepEqual((await fixture.greet('billing-1', device)).take(), ['connack 0x85']);
  });

  it('loses no message of its shared subscription to another login, on any node', async () => {
    const brokers = new SimBrokers(1, nodes);
    brokers.openLogins = () => [authenticate];
    await brokers.startAll();
    const join = (node: string, clientId: string, username: string, clean: boolean): Promise<SimMqttClient> =>
      connect(brokers, node, { clientId, username, clean, filters: [jobs.topic] });
    const [one, two] = [await join('a', 'w1', 'worker', true), await join('b', 'w2', 'worker', false)];
    const eve = await join('c', 'e', 'eve', false);
    for (const [at, node] of nodes.entries()) await publish(brokers, node, 'a', [`${2 * at}`, `${2 * at + 1}`]);
    await brokers.cluster.pass(500);
    assert.deepEqual([receivedBy(one, two), receivedBy(eve), one.payloads.length], [numbers(6), [], 3]);
  });

  it('is refused the shared subscription of another login until its last member has left', async () => {
    const fixture = await new BrokerFixture({ authenticate }).start();
    await leave(await subscribed(fixture, 'w', jobs, { ...stored, username: 'worker' }));
    const eve = await fixture.connect('e', { username: 'eve' });
    assert.deepEqual(await eve.say(subscribeToJobs), ['suback 135']);
    assert.match(String(fixture.warnings.at(-1)?.['reason']), /sharedGroups/);
    await fixture.connect('w', { username: 'worker' });
    assert.deepEqual(await eve.say(subscribeToJobs), ['suback 1']);
  });

  it('keeps dividing the messages with the other logins that already are members', async () => {
    const fixture = await new BrokerFixture({ authenticate }).start();
    // As in 0.4.0, which let everybody join.
    const listsGroup = mock.method(fixture.gate, 'listsGroup', () => true);
    for (const username of ['one', 'two']) {
      await leave(await subscribed(fixture, username, jobs, { ...stored, username }));
    }
    listsGroup.mock.restore();
    const [one, two] = [
      await fixture.connect('one', { ...stored, username: 'one' }),
      await fixture.connect('two', { ...stored, username: 'two' }),
    ];
    for (const member of [one, two]) assert.deepEqual(await member.say(subscribeToJobs), ['suback 1']);
    const sender = await fixture.connect('sender', { username: 'sender' });
    for (const text of ['1', '2']) await sender.say(message('a', text, 0));
    assert.deepEqual([one.take().length, two.take().length], [1, 1]);
    assert.deepEqual(await sender.say(subscribeToJobs), ['suback 135']);
  });
});
