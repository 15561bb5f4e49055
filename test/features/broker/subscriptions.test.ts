import assert from 'node:assert/strict';
import type { IPublishPacket, ISubscribePacket } from 'mqtt-packet';
import { BrokerFixture, leave, message, subscribed } from './broker-fixture.ts';

describe('subscriptions of a broker', () => {
  it('get retained messages with the retain flag, according to their options', async () => {
    const fixture = await new BrokerFixture().start();
    const sender = await fixture.connect('sender');
    await sender.say(message('a/1', 'one', 1, true));
    await sender.say(message('a/2', 'two', 0, true));
    await sender.say(message('a/2', '', 0, true));
    await sender.say(message('$hidden', 'x', 0, true));
    const client = await fixture.connect('client');
    assert.deepEqual(await client.say(subscribe({ topic: '#', qos: 1 })), ['suback 1', 'publish a/1 q1 one']);
    // Again with the same filter: always, only for a new one, never.
    assert.deepEqual(await client.say(subscribe({ topic: '#', qos: 1, rh: 0 })), ['suback 1', 'publish a/1 q1 one']);
    assert.deepEqual(await client.say(subscribe({ topic: '#', qos: 1, rh: 1 })), ['suback 1']);
    assert.deepEqual(await client.say(subscribe({ topic: 'a/#', qos: 1, rh: 1 })), ['suback 1', 'publish a/1 q1 one']);
    assert.deepEqual(await client.say(subscribe({ topic: '+/1', qos: 1, rh: 2 })), ['suback 1']);
    assert.equal(fixture.broker.counters.retained, 2);
  });

  it('see the retain flag of new messages only with Retain As Published', async () => {
    const fixture = await new BrokerFixture().start();
    const client = await fixture.connect('client');
    const sender = await fixture.connect('sender');
    for (const rap of [false, true]) {
      await client.say(subscribe({ topic: 'a', qos: 0, rap, rh: 2 }));
      await sender.say(message('a', 'x', 0, true));
      const [publish] = client.packets;
      assert.equal((publish as IPublishPacket).retain, rap);
      client.take();
    }
  });

  it('get many retained messages in chunks, with backpressure from the client', async () => {
    const fixture = await new BrokerFixture().start();
    const sender = await fixture.connect('sender');
    for (let index = 0; index < 500; index += 1) sender.send(message(`a/${index}`, 'x', 1, true));
    await sender.turn();
    const client = await fixture.connect('client', { properties: { receiveMaximum: 10 } });
    client.send(subscribe({ topic: 'a/#', qos: 1 }));
    await client.turn();
    client.packets.shift();
    const topics = new Set<string>();
    while (client.packets.length > 0) {
      assert.ok(client.packets.length <= 10);
      for (const packet of client.packets.splice(0)) {
        assert.ok(packet.cmd === 'publish');
        topics.add(packet.topic);
        client.send({ cmd: 'puback', messageId: packet.messageId ?? 0 });
      }
      await client.turn();
    }
    assert.equal(topics.size, 500);
  });

  it('are removed in chunks if one UNSUBSCRIBE lists many', async () => {
    const fixture = await new BrokerFixture().start();
    const client = await fixture.connect('client');
    const filters = Array.from({ length: 500 }, (_, at) => `a/${at}`);
    client.send({ cmd: 'subscribe', messageId: 1, subscriptions: filters.map((topic) => ({ topic, qos: 1 })) });
    await fixture.simulator.runAsync(25);
    const steps = new Set<number>();
    client.send({ cmd: 'unsubscribe', messageId: 2, unsubscriptions: filters });
    for (let step = 0; step < 100; step += 1) {
      await fixture.simulator.runAsync(0.25);
      steps.add(fixture.broker.counters.subscriptions);
    }
    assert.deepEqual(
      [...steps].filter((count) => count < 500),
      [300, 100, 0],
    );
    assert.deepEqual(
      client.packets.map(({ cmd }) => cmd),
      ['suback', 'unsuback'],
    );
  });

  it('that overlap deliver a message once, at the highest QoS, with all identifiers', async () => {
    const fixture = await new BrokerFixture().start();
    const client = await fixture.connect('client');
    for (const [index, topic] of ['a/+', 'a/#', 'b'].entries()) {
      const properties = { subscriptionIdentifier: index + 1 };
      await client.say({ ...subscribe({ topic, qos: index === 1 ? 1 : 0 }), properties });
    }
    client.send(message('a/x', 'x', 2));
    await client.turn();
    const publish = client.packets.find((packet) => packet.cmd === 'publish');
    assert.equal(publish?.qos, 1);
    assert.deepEqual(publish.properties?.subscriptionIdentifier, [1, 2]);
    assert.deepEqual(client.take(), ['publish a/x q1 x', 'pubrec 1 0x0']);
  });

  it('receive the state of the broker below $SYS', async () => {
    const fixture = await new BrokerFixture({ sysPeriodMs: 1000 }).start();
    const client = await fixture.connect('client');
    const topic = '$SYS/broker/clients/connected';
    assert.deepEqual(await client.say(subscribe({ topic, qos: 0 })), ['suback 0', `publish ${topic} q0 0`]);
    await client.turn(1000);
    assert.deepEqual(client.take(), [`publish ${topic} q0 1`]);
  });

  it('skip messages from their own client with No Local', async () => {
    const fixture = await new BrokerFixture().start();
    const client = await fixture.connect('client');
    await client.say(subscribe({ topic: 'a', qos: 0, nl: true }));
    assert.deepEqual(await client.say(message('a', 'own', 0)), []);
    const other = await fixture.connect('other');
    await other.say(message('a', 'theirs', 0));
    assert.deepEqual(client.take(), ['publish a q0 theirs']);
  });

  it('get a separate reason code for each filter', async () => {
    const authenticate = () => ({ kind: 'admitted', maySubscribe: (filter: string) => filter !== 'secret' }) as const;
    const fixture = await new BrokerFixture({ authenticate, subscriptionsMax: 2 }).start();
    const client = await fixture.connect('client');
    const filters = ['a', 'secret', 'a/#/b', '$share/g', 'b', 'c'].map((topic) => ({ topic, qos: 1 }) as const);
    assert.deepEqual(await client.say({ cmd: 'subscribe', messageId: 1, subscriptions: filters }), [
      'suback 1,135,143,143,1,151',
    ]);
    assert.deepEqual(await client.say({ cmd: 'unsubscribe', messageId: 2, unsubscriptions: ['a', 'x'] }), [
      'unsuback 0,17',
    ]);
    assert.deepEqual(await client.say(message('a', 'x', 1)), ['puback 1 0x10']);
  });

  it('are limited to 20,000 by default, which is enough for a large Home Assistant @slow', async () => {
    const client = await (await new BrokerFixture().start()).connect('client');
    const ask = (topics: readonly string[]): Promise<string[]> =>
      client.say({ cmd: 'subscribe', messageId: 1, subscriptions: topics.map((topic) => ({ topic, qos: 0 })) });
    for (let part = 0; part < 80; part += 1) {
      const topics = Array.from({ length: 250 }, (_, at) => `e/${part}/${at}`);
      assert.deepEqual(await ask(topics), [`suback ${topics.map(() => 0).join()}`]);
    }
    assert.deepEqual(await ask(['more']), ['suback 151']);
  });

  it('filter out messages that the client may not read', async () => {
    const authenticate = () => ({ kind: 'admitted', mayRead: (topic: string) => !topic.includes('secret') }) as const;
    const fixture = await new BrokerFixture({ authenticate }).start();
    const client = await subscribed(fixture, 'client', { topic: 'a/#', qos: 0 });
    client.send(message('a/secret', 'x', 0));
    assert.deepEqual(await client.say(message('a/open', 'x', 0)), ['publish a/open q0 x']);
  });

  it('that are shared deliver each message to one member', async () => {
    const fixture = await new BrokerFixture().start();
    const first = await subscribed(fixture, 'first', { topic: '$share/g/a/#', qos: 1 });
    const second = await subscribed(fixture, 'second', { topic: '$share/g/a/#', qos: 1 });
    const alone = await subscribed(fixture, 'alone', { topic: '$queue/a/#', qos: 1 });
    const sender = await fixture.connect('sender');
    for (let index = 0; index < 4; index += 1) await sender.say(message('a/b', `m${index}`, 1));
    assert.deepEqual(first.take(), ['publish a/b q1 m0', 'publish a/b q1 m2']);
    assert.deepEqual(second.take(), ['publish a/b q1 m1', 'publish a/b q1 m3']);
    assert.equal(alone.take().length, 4);
    // What the first one did not acknowledge goes to the second one.
    await first.say({ cmd: 'puback', messageId: 1 });
    await leave(first);
    assert.deepEqual(second.take(), ['publish a/b q1 m2']);
  });

  it('that are shared and have ended pass their unacknowledged messages to another member, if there is one', async () => {
    const fixture = await new BrokerFixture().start();
    const kept = { clean: false, properties: { sessionExpiryInterval: 100 } };
    const worker = await subscribed(fixture, 'worker', { topic: '$share/g/a', qos: 1 }, kept);
    await worker.say(subscribe({ topic: '$share/g/b', qos: 1 }));
    const sender = await fixture.connect('sender');
    for (const topic of ['a', 'b']) await sender.say(message(topic, 'x', 1));
    const other = await subscribed(fixture, 'other', { topic: '$share/g/a', qos: 1 });
    await worker.say({ cmd: 'unsubscribe', messageId: 2, unsubscriptions: ['$share/g/a', '$share/g/b'] });
    await leave(worker);
    assert.deepEqual(other.take(), ['publish a q1 x']);
    const back = await fixture.connect('worker', kept);
    assert.match(back.take().join(), /^publish b q1 [^,]*$/);
  });

  it('that are shared queue messages in a session when no member is connected', async () => {
    const fixture = await new BrokerFixture().start();
    const kept = { clean: false, properties: { sessionExpiryInterval: 100 } };
    await leave(await subscribed(fixture, 'worker', { topic: '$share/g/a', qos: 1 }, kept));
    const sender = await fixture.connect('sender');
    await sender.say(message('a', 'x', 1));
    const back = await fixture.connect('worker', kept);
    assert.deepEqual(back.take(), ['publish a q1 x']);
  });
});

function subscribe(subscription: ISubscribePacket['subscriptions'][number]): ISubscribePacket {
  return { cmd: 'subscribe', messageId: 7, subscriptions: [subscription] };
}
