import assert from 'node:assert/strict';
import type { IPublishPacket } from 'mqtt-packet';
import type { BusEvent } from '../../../src/cluster/bus/api.ts';
import { toWallMs } from '../../../src/base/clock.ts';
import { readHeapLimit } from '../../../src/io/nodejs/read-heap.ts';
import type { RawClient } from './gateway/mqtt-fixture.ts';
import type { BrokerDevices } from '../../../src/features/broker/devices/device-view.ts';
import { RecordingOwner } from './gateway/mqtt-fixture.ts';
import { BrokerFixture, leave, message, subscribed } from './broker-fixture.ts';

describe('messages of a broker', () => {
  it('are delivered at the lower QoS of publisher and subscriber', async () => {
    const fixture = await new BrokerFixture().start();
    const sender = await fixture.connect('sender');
    const receivers: RawClient[] = [];
    for (const qos of [0, 1, 2] as const) receivers.push(await subscribed(fixture, `r${qos}`, { topic: 'a/+', qos }));
    for (const qos of [0, 1, 2] as const) sender.send(message('a/b', `m${qos}`, qos));
    await sender.turn();
    assert.deepEqual(sender.take(), ['puback 1 0x0', 'pubrec 1 0x0']);
    assert.deepEqual(
      receivers.map((one) => one.take()),
      [
        ['publish a/b q0 m0', 'publish a/b q0 m1', 'publish a/b q0 m2'],
        ['publish a/b q0 m0', 'publish a/b q1 m1', 'publish a/b q1 m2'],
        ['publish a/b q0 m0', 'publish a/b q1 m1', 'publish a/b q2 m2'],
      ],
    );
  });

  it('arrive once at QoS 2, however often the packets are repeated', async () => {
    const fixture = await new BrokerFixture().start();
    const sender = await fixture.connect('sender');
    const receiver = await subscribed(fixture, 'receiver', { topic: 'a', qos: 2 });
    assert.deepEqual(await sender.say(message('a', 'x', 2)), ['pubrec 1 0x0']);
    assert.deepEqual(await sender.say({ ...message('a', 'x', 2), dup: true }), ['pubrec 1 0x0']);
    assert.deepEqual(await sender.say({ cmd: 'pubrel', messageId: 1 }), ['pubcomp 1 0x0']);
    assert.deepEqual(await sender.say({ cmd: 'pubrel', messageId: 1 }), ['pubcomp 1 0x92']);
    assert.deepEqual(receiver.take(), ['publish a q2 x']);
    assert.deepEqual(await receiver.say({ cmd: 'pubrec', messageId: 1 }), ['pubrel']);
    assert.deepEqual(await receiver.say({ cmd: 'pubrec', messageId: 1 }), ['pubrel']);
    assert.deepEqual(await receiver.say({ cmd: 'pubcomp', messageId: 1 }), []);
    // The identifier is free again, so this is another message.
    assert.deepEqual(await sender.say(message('a', 'y', 2)), ['pubrec 1 0x0']);
    assert.deepEqual(receiver.take(), ['publish a q2 y']);
  });

  it('distinguish topics by case and by a leading slash, and do not reveal their publisher', async () => {
    const fixture = await new BrokerFixture().start();
    const headers: unknown[] = [];
    fixture.bus.subscribe('/mqtt/room', (event) => void headers.push({ ...event.headers }));
    const client = await subscribed(fixture, 'client', { topic: 'room', qos: 0 });
    for (const topic of ['Room', '/room', 'room']) client.send(message(topic, 'x', 0));
    await client.turn();
    assert.deepEqual([client.take(), headers], [['publish room q0 x'], [{}]]);
  });

  it('carry a response topic and correlation data in MQTT 5, and arrive without them in MQTT 3', async () => {
    const fixture = await new BrokerFixture().start();
    const newer = await subscribed(fixture, 'newer', { topic: 'a', qos: 0 });
    const older = await subscribed(fixture, 'older', { topic: 'a', qos: 0 }, { protocolVersion: 4 });
    const properties = { responseTopic: 'back', correlationData: Buffer.of(0, 255) };
    await (await fixture.connect('sender')).say({ ...message('a', 'x', 0), properties });
    assert.deepEqual({ ...(newer.packets[0] as IPublishPacket).properties }, properties);
    assert.deepEqual(older.take(), ['publish a q0 x']);
  });

  it('arrive twice for a client with both a shared and an ordinary subscription', async () => {
    const fixture = await new BrokerFixture().start();
    const client = await subscribed(fixture, 'client', { topic: 'a', qos: 0 });
    await client.say({ cmd: 'subscribe', messageId: 2, subscriptions: [{ topic: '$share/g/a', qos: 0 }] });
    assert.deepEqual(await client.say(message('a', 'x', 0)), ['publish a q0 x', 'publish a q0 x']);
  });

  it('are acknowledged to an MQTT 5 publisher with a special code when nobody is subscribed', async () => {
    const fixture = await new BrokerFixture().start();
    const sender = await fixture.connect('sender');
    assert.deepEqual(await sender.say(message('a', 'x', 1)), ['puback 1 0x10']);
    fixture.bus.subscribe('/mqtt/a', () => undefined);
    assert.deepEqual(await sender.say(message('a', 'x', 1)), ['puback 1 0x0']);
  });

  it('are events of the bus, in both directions', async () => {
    const fixture = await new BrokerFixture().start();
    const events: BusEvent[] = [];
    fixture.bus.subscribe('/mqtt/**', (event) => events.push(event));
    const client = await subscribed(fixture, 'client', { topic: 'room//#', qos: 1 });
    client.send({
      ...message('room//a,b', 'hi', 1),
      properties: { contentType: 'text/plain', userProperties: { k: 'v' } },
    });
    await client.turn();
    const [event] = events;
    assert.equal(event?.topic, '/mqtt/room/%/a%2Cb');
    assert.deepEqual(event.value, new Uint8Array(Buffer.from('hi')));
    assert.deepEqual({ ...event.headers }, { 'mqtt-qos': '1', k: 'v', 'mqtt-content-type': 'text/plain' });
    assert.deepEqual(client.take(), ['publish room//a,b q1 hi', 'puback 1 0x0']);
    fixture.bus.publish('/mqtt/room/%/lamp', { on: true }, { headers: { 'mqtt-qos': '1', from: 'rule' } });
    await client.turn();
    const [command] = client.packets;
    assert.deepEqual(client.take(), ['publish room//lamp q1 {"on":true}']);
    assert.deepEqual({ ...(command as IPublishPacket).properties?.userProperties }, { from: 'rule' });
  });

  it('from an edge are refused and counted if their bytes would fill the heap as JSON', async () => {
    const fixture = await new BrokerFixture().start();
    const client = await subscribed(fixture, 'client', { topic: 'hall', qos: 0 });
    for (const length of [Math.ceil(readHeapLimit() / 128) + 1, 1]) {
      fixture.bus.publish('/mqtt/hall', [{ photo: new Uint8Array(length) }], { headers: { via: 'hall' } });
    }
    await client.turn();
    assert.deepEqual(client.take(), ['publish hall q0 [{"photo":{"0":0}}]']);
    assert.equal(fixture.broker.counters.messagesRefused, 1);
  });

  it('keep all properties, and the order of user properties', async () => {
    const fixture = await new BrokerFixture().start();
    const sender = await fixture.connect('sender');
    const receiver = await subscribed(fixture, 'receiver', { topic: 'a', qos: 0 });
    // User properties k=1, 7=x, k=2: an object would lose one and sort them.
    const pairs = [0x26, 0, 1, 0x6b, 0, 1, 0x31, 0x26, 0, 1, 0x37, 0, 1, 0x78, 0x26, 0, 1, 0x6b, 0, 1, 0x32];
    const raw = Uint8Array.of(0x30, 6 + pairs.length, 0, 1, 0x61, pairs.length, ...pairs, 0x68, 0x69);
    let got = new Uint8Array();
    receiver.onBytes = (bytes) => {
      got = bytes.slice();
    };
    sender.bytes(raw);
    await sender.turn();
    assert.deepEqual(got, raw);
  });

  it('[MQTT 3.1.1, 4.8.0-2] close the connection without an acknowledgement if they cannot be accepted now', async () => {
    const devices: BrokerDevices = {
      accept: (client) => Object.assign(new RecordingOwner(), { outcome: () => 'retry' as const }).take(client),
      findCommandFilter: () => undefined,
      reportUnreceived: () => undefined,
    };
    const fixture = await new BrokerFixture({ devices }).start();
    const client = await fixture.connect('client', { protocolVersion: 4 });
    assert.deepEqual([await client.say(message('a', 'x', 1)), client.closed], [[], true]);
  });

  it('expire while queued, and carry their remaining expiry interval', async () => {
    const fixture = await new BrokerFixture().start();
    const sender = await fixture.connect('sender');
    const receiver = await subscribed(
      fixture,
      'receiver',
      { topic: 'a', qos: 1 },
      { properties: { sessionExpiryInterval: 100 } },
    );
    await leave(receiver);
    sender.send({ ...message('a', 'short', 1), properties: { messageExpiryInterval: 2 } });
    sender.send({ ...message('a', 'long', 1), properties: { messageExpiryInterval: 60 } });
    await sender.turn(20_000);
    const back = await fixture.greet('receiver', { clean: false, properties: { sessionExpiryInterval: 100 } });
    const [, long] = back.packets;
    assert.deepEqual(back.take(), ['connack 0x0', 'publish a q1 long']);
    assert.equal((long as IPublishPacket).properties?.messageExpiryInterval, 40);
    assert.equal(fixture.broker.counters.droppedExpired, 1);
  });

  it('keep the maximum expiry interval if the clock that stamped them was ahead', async () => {
    const fixture = await new BrokerFixture().start();
    const sender = await fixture.connect('sender');
    const properties = { sessionExpiryInterval: 100 };
    await leave(await subscribed(fixture, 'receiver', { topic: 'a', qos: 1 }, { properties }));
    const { simulator } = fixture;
    const wallMs = simulator.wallMs.bind(simulator);
    simulator.wallMs = () => toWallMs(wallMs() + 5000);
    await sender.say({ ...message('a', 'long', 1), properties: { messageExpiryInterval: 0xffff_ffff } });
    simulator.wallMs = wallMs;
    const [, long] = (await fixture.greet('receiver', { clean: false, properties })).packets;
    assert.equal((long as IPublishPacket).properties?.messageExpiryInterval, 0xffff_ffff);
  });

  it('are refused with a reason, and the connection stays open', async () => {
    const fixture = await new BrokerFixture({
      authenticate: () => ({ kind: 'admitted', mayPublish: (topic) => topic !== 'secret' }),
    }).start();
    const sender = await fixture.connect('sender');
    assert.deepEqual(await sender.say(message('secret', 'x', 1)), ['puback 1 0x87']);
    assert.deepEqual(await sender.say(message('secret', 'x', 2)), ['pubrec 1 0x87']);
    assert.deepEqual(await sender.say(message('$SYS/x', 'x', 1)), ['puback 1 0x87']);
    assert.deepEqual(await sender.say(message('a/'.repeat(40), 'x', 1)), ['puback 1 0x90']);
    const old = await fixture.connect('old', { protocolVersion: 4 });
    assert.deepEqual(await old.say(message('secret', 'x', 1)), ['puback 1 0x0']);
    assert.equal(fixture.broker.counters.messagesRefused, 5);
  });

  it('are queued while the client is at its Receive Maximum, and arrive in order', async () => {
    const fixture = await new BrokerFixture().start();
    const sender = await fixture.connect('sender');
    const receiver = await subscribed(
      fixture,
      'receiver',
      { topic: 'a', qos: 1 },
      { properties: { receiveMaximum: 2 } },
    );
    for (let index = 1; index <= 4; index += 1) sender.send({ ...message('a', `m${index}`, 1), messageId: index });
    await sender.turn();
    assert.deepEqual(receiver.take(), ['publish a q1 m1', 'publish a q1 m2']);
    assert.deepEqual(await receiver.say({ cmd: 'puback', messageId: 1 }), ['publish a q1 m3']);
    assert.deepEqual(await receiver.say({ cmd: 'puback', messageId: 2 }), ['publish a q1 m4']);
  });

  it('above the size that a client accepts are dropped', async () => {
    const fixture = await new BrokerFixture().start();
    const sender = await fixture.connect('sender');
    const receiver = await subscribed(
      fixture,
      'receiver',
      { topic: 'a', qos: 1 },
      { properties: { maximumPacketSize: 50 } },
    );
    sender.send(message('a', 'x'.repeat(60), 1));
    sender.send(message('a', 'small', 1));
    await sender.turn();
    assert.deepEqual(receiver.take(), ['publish a q1 small']);
    assert.equal(fixture.broker.counters.droppedTooLarge, 1);
  });

  it('use topic aliases in both directions', async () => {
    const fixture = await new BrokerFixture({ topicAliasMax: 3 }).start();
    const receiver = await subscribed(
      fixture,
      'receiver',
      { topic: 'long/topic/#', qos: 0 },
      { properties: { topicAliasMaximum: 1 } },
    );
    const sender = await fixture.connect('sender');
    sender.send({ ...message('long/topic/1', 'a', 0), properties: { topicAlias: 3 } });
    sender.send({ ...message('', 'b', 0), properties: { topicAlias: 3 } });
    sender.send(message('long/topic/2', 'c', 0));
    await sender.turn();
    const aliases = receiver.packets.map((packet) => (packet as IPublishPacket).properties?.topicAlias);
    assert.deepEqual(aliases, [1, 1, undefined]);
    assert.deepEqual(receiver.take(), ['publish long/topic/1 q0 a', 'publish  q0 b', 'publish long/topic/2 q0 c']);
    sender.send({ ...message('a', 'x', 0), properties: { topicAlias: 4 } });
    await sender.turn();
    assert.deepEqual([sender.take(), sender.closed], [['disconnect 0x94'], true]);
  });

  it('too large for the broker are acknowledged for clients that do not know the limit', async () => {
    const fixture = await new BrokerFixture({ packetBytesMax: 1000 }).start();
    const old = await fixture.connect('old', { protocolVersion: 4 });
    assert.deepEqual(await old.say(message('a', 'x'.repeat(2000), 1)), ['puback 1 0x0']);
    assert.deepEqual(await old.say({ cmd: 'pingreq' }), ['pingresp']);
    const client = await fixture.connect('new');
    assert.deepEqual(await client.say(message('a', 'x'.repeat(2000), 1)), ['disconnect 0x95']);
    assert.ok(client.closed);
  });
});
