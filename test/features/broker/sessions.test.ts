import assert from 'node:assert/strict';
import type { IConnectPacket, IPublishPacket } from 'mqtt-packet';
import { BrokerFixture, leave, message, subscribed } from './broker-fixture.ts';

const kept: Partial<IConnectPacket> = { clean: false, properties: { sessionExpiryInterval: 100 } };

describe('sessions of a broker', () => {
  for (const protocolVersion of [4, 5] as const) {
    it(`queue messages for an offline client, at protocol level ${protocolVersion}`, async () => {
      const fixture = await new BrokerFixture().start();
      const sender = await fixture.connect('sender');
      const packet = protocolVersion === 4 ? { clean: false, protocolVersion } : kept;
      const client = await subscribed(fixture, 'client', { topic: 'a', qos: 1 }, packet);
      await leave(client);
      for (const qos of [0, 1, 2] as const) sender.send(message('a', `m${qos}`, qos));
      await sender.turn();
      const back = await fixture.greet('client', packet);
      const [connack] = back.packets;
      assert.equal(connack?.cmd === 'connack' && connack.sessionPresent, true);
      assert.deepEqual(back.take(), ['connack 0x0', 'publish a q1 m1', 'publish a q1 m2']);
    });
  }

  it('resend unacknowledged messages in order and with the same identifiers', async () => {
    const fixture = await new BrokerFixture().start();
    const sender = await fixture.connect('sender');
    const client = await subscribed(fixture, 'client', { topic: 'a', qos: 2 }, kept);
    const qualities = [2, 1, 2, 1] as const;
    for (const [index, qos] of qualities.entries()) {
      sender.send({ ...message('a', `m${index}`, qos), messageId: index + 1 });
    }
    await client.turn();
    // The first one is released, the second one done.
    assert.equal(client.take().length, 4);
    assert.deepEqual(await client.say({ cmd: 'pubrec', messageId: 1 }), ['pubrel']);
    await client.say({ cmd: 'puback', messageId: 2 });
    await leave(client);
    const back = await fixture.connect('client', kept);
    const facts = back.packets.map((packet) =>
      packet.cmd === 'publish'
        ? [packet.messageId, packet.dup, packet.payload.toString()]
        : [packet.messageId, packet.cmd],
    );
    assert.deepEqual(facts, [
      [1, 'pubrel'],
      [3, true, 'm2'],
      [4, true, 'm3'],
    ]);
    assert.equal(fixture.broker.counters.repeated, 2);
  });

  it("remember the client's QoS 2 messages across connections", async () => {
    const fixture = await new BrokerFixture().start();
    const receiver = await subscribed(fixture, 'receiver', { topic: 'a', qos: 0 });
    const client = await fixture.connect('client', kept);
    assert.deepEqual(await client.say(message('a', 'x', 2)), ['pubrec 1 0x0']);
    await leave(client);
    const back = await fixture.connect('client', kept);
    assert.deepEqual(await back.say({ ...message('a', 'x', 2), dup: true }), ['pubrec 1 0x0']);
    assert.deepEqual(receiver.take(), ['publish a q0 x']);
    assert.deepEqual(await back.say({ cmd: 'pubrel', messageId: 1 }), ['pubcomp 1 0x0']);
  });

  it('end when they expire, or on a clean start', async () => {
    const fixture = await new BrokerFixture({ sessionExpiryMaxMs: 50_000 }).start();
    const client = await subscribed(fixture, 'client', { topic: 'a', qos: 1 }, kept);
    await leave(client);
    await client.turn(49_000);
    assert.equal(fixture.broker.counters.sessions, 1);
    await client.turn(2000);
    const { sessions, subscriptions, sessionsExpired } = fixture.broker.counters;
    assert.deepEqual([sessions, subscriptions, sessionsExpired], [0, 0, 1]);
    assert.deepEqual(fixture.warnings.at(-1), {
      text: 'the session of an MQTT client has expired',
      clientId: 'client',
      reason: 'its client stayed away for 50000 ms; messages that it held: 0',
    });
    const again = await fixture.greet('client', kept);
    const [connack] = again.packets;
    assert.ok(connack?.cmd === 'connack');
    assert.equal(connack.sessionPresent, false);
    assert.equal(connack.properties?.sessionExpiryInterval, 50);
    await leave(again);
    const clean = await fixture.greet('client', { clean: true });
    assert.equal(clean.packets[0]?.cmd === 'connack' && clean.packets[0].sessionPresent, false);
  });

  it('belong to the newest connection of a client id', async () => {
    const fixture = await new BrokerFixture().start();
    const first = await subscribed(fixture, 'client', { topic: 'a', qos: 1 }, kept);
    const second = await fixture.connect('client', kept);
    assert.deepEqual([first.take(), first.closed], [['disconnect 0x8e'], true]);
    const sender = await fixture.connect('sender');
    await sender.say(message('a', 'x', 1));
    assert.deepEqual(second.take(), ['publish a q1 x']);
    assert.equal(fixture.broker.counters.takenOver, 1);
  });

  it('have a client id of up to 1,024 characters', async () => {
    const fixture = await new BrokerFixture().start();
    assert.deepEqual((await fixture.greet('x'.repeat(1024))).take(), ['connack 0x0']);
    assert.deepEqual((await fixture.greet('x'.repeat(1025))).take(), ['connack 0x85']);
  });

  it('are not given to another user', async () => {
    const fixture = await new BrokerFixture({ authenticate: () => ({ kind: 'admitted' }) }).start();
    await fixture.connect('client', { ...kept, username: 'ann' });
    const other = await fixture.greet('client', { ...kept, username: 'bob' });
    assert.deepEqual(other.take(), ['connack 0x85']);
  });

  it('limit their queue', async () => {
    for (const [whenFull, expected] of [
      ['drop-oldest', ['m2', 'm3']],
      ['drop-newest', ['m0', 'm1']],
    ] as const) {
      const fixture = await new BrokerFixture({ queueMax: 2, whenFull }).start();
      const sender = await fixture.connect('sender');
      await leave(await subscribed(fixture, 'client', { topic: 'a', qos: 1 }, kept));
      for (let index = 0; index < 4; index += 1) await sender.say(message('a', `m${index}`, 1));
      const back = await fixture.connect('client', kept);
      const payloads = back.packets.map((packet) => (packet as IPublishPacket).payload.toString());
      assert.deepEqual(payloads, expected);
      assert.equal(fixture.broker.counters.droppedFull, 2);
    }
  });

  it('queue 1,000 messages by default behind 64 in flight, drop the oldest, and never resend on a timeout', async () => {
    const fixture = await new BrokerFixture().start();
    const slow = await subscribed(fixture, 'slow', { topic: 'a', qos: 1 }, { keepalive: 0 });
    for (let index = 0; index < 1066; index += 1) {
      fixture.bus.publish('/mqtt/a', String(index), { headers: { 'mqtt-qos': '1' } });
      if (index % 100 === 0) await slow.turn();
    }
    await slow.turn(600_000);
    assert.deepEqual([slow.take().length, fixture.broker.counters.droppedFull], [64, 2]);
    assert.deepEqual(await slow.say({ cmd: 'puback', messageId: 1 }), ['publish a q1 66']);
  });

  it('limit the bytes in their queue', async () => {
    const fixture = await new BrokerFixture({ queueBytesMax: 2500 }).start();
    const sender = await fixture.connect('sender');
    await leave(await subscribed(fixture, 'client', { topic: 'a', qos: 1 }, kept));
    for (let count = 0; count < 3; count += 1) await sender.say(message('a', 'x'.repeat(1000), 1));
    assert.equal((await fixture.connect('client', kept)).packets.length, 2);
  });

  it('publish the will of a connection that a newer one replaces, and retain it although the client is back', async () => {
    const fixture = await new BrokerFixture().start();
    const will = { topic: 'state', payload: Buffer.from('offline'), qos: 0, retain: true } as const;
    await fixture.connect('c', { will });
    const back = await fixture.connect('c', { will });
    const subscriptions = [{ topic: 'state', qos: 0 } as const];
    const got = await back.say({ cmd: 'subscribe', messageId: 1, subscriptions });
    assert.deepEqual(got, ['suback 0', 'publish state q0 offline']);
  });

  it('disconnect a client without keep-alive after an idle hour in MQTT 3, and assign keepAliveMax in MQTT 5', async () => {
    const fixture = await new BrokerFixture().start();
    const older = await fixture.connect('older', { keepalive: 0, protocolVersion: 4 });
    const newer = await fixture.greet('newer', { keepalive: 0 });
    const [connack] = newer.packets;
    assert.equal(connack?.cmd === 'connack' && connack.properties?.serverKeepAlive, 65_535);
    await older.turn(3_599_000);
    assert.ok(!older.closed);
    await older.turn(2000);
    assert.deepEqual([older.closed, newer.closed], [true, false]);
  });

  it('publish the will of a client that disappears', async () => {
    const fixture = await new BrokerFixture().start();
    const watcher = await subscribed(fixture, 'watcher', { topic: 'gone/#', qos: 1 });
    const will = { topic: 'gone/c', payload: Buffer.from('x'), qos: 1, retain: true } as const;
    await leave(await fixture.connect('c', { will }));
    assert.deepEqual(watcher.take(), ['publish gone/c q1 x']);
    assert.equal(fixture.broker.counters.retained, 1);
    const polite = await fixture.connect('c', { will });
    await polite.say({ cmd: 'disconnect', reasonCode: 0 });
    const angry = await fixture.connect('c', { will });
    assert.deepEqual(watcher.take(), []);
    await angry.say({ cmd: 'disconnect', reasonCode: 4 });
    assert.deepEqual(watcher.take(), ['publish gone/c q1 x']);
  });

  it('delay a will, and drop it when the client is back in time', async () => {
    const fixture = await new BrokerFixture().start();
    const watcher = await subscribed(fixture, 'watcher', { topic: 'gone', qos: 0 });
    const will = { topic: 'gone', payload: Buffer.from('x'), qos: 0, retain: false } as const;
    const late = { ...kept, will: { ...will, properties: { willDelayInterval: 10 } } } as const;
    await leave(await fixture.connect('c', late));
    await watcher.turn(5000);
    const back = await fixture.connect('c', late);
    await watcher.turn(20_000);
    assert.deepEqual(watcher.take(), []);
    await leave(back);
    await watcher.turn(9000);
    assert.deepEqual(watcher.take(), []);
    await watcher.turn(2000);
    assert.deepEqual(watcher.take(), ['publish gone q0 x']);
    // The end of the session comes before the end of the delay.
    const short = await fixture.connect('c', { ...late, properties: { sessionExpiryInterval: 3 } });
    await leave(short);
    await watcher.turn(4000);
    assert.deepEqual(watcher.take(), ['publish gone q0 x']);
  });

  it('disconnect a client that is silent for one and a half keep-alive periods', async () => {
    const fixture = await new BrokerFixture().start();
    const client = await fixture.connect('client', { keepalive: 10 });
    await client.turn(14_000);
    assert.ok(!client.closed);
    await client.turn(2000);
    assert.ok(client.closed);
  });
});
