import assert from 'node:assert/strict';
import { bytesOf, expectPackets, next, publish, statements } from './statement-fixture.ts';

const will = { topic: 'will', payload: Buffer.from('gone'), qos: 1, retain: false } as const;
const badText = [0, 3, 0xed, 0xa0, 0x80];

describe('the normative statements of MQTT about connections', () => {
  statements(
    'a wrong CONNECT is refused, and nothing behind it is read',
    {
      v5: '3.1.0-1 3.1.2-1..3 3.1.2-9 3.1.2-11..13 3.1.2-16..19 3.1.3-1 3.1.3-3..4 3.1.3-8 3.1.3-11..12 3.1.4-1..2 3.1.4-6 3.2.2-6..8 3.14.0-1 4.13.2-1',
      v3: '3.1.0-1 3.1.2-1..3 3.1.2-9 3.1.2-11 3.1.2-13..15 3.1.2-18..22 3.1.3-1 3.1.3-3..4 3.1.3-8..11 3.1.4-1 3.1.4-5 3.2.2-4..6',
    },
    async (broker) => {
      const { level } = broker;
      const none = level === 5 ? [0] : [];
      const connect = (flags: number, ...rest: readonly (string | number[])[]): Uint8Array =>
        bytesOf(0x10, 'MQTT', level, flags, [0, 60], none, ...rest);
      const watcher = await broker.subscriber('watcher', '#', 0);
      for (const wrong of [
        bytesOf(0xc0),
        bytesOf(0x10, 'MQTX', level, 2, [0, 60], none, 'c'),
        bytesOf(0x10, 'MQTT', level === 5 ? 6 : 2, 2, [0, 60], none, 'c'),
        connect(3, 'c'),
        connect(2),
        connect(2, badText),
        connect(2, 'c', 'more'),
        connect(0x82, 'c'),
        connect(0x82, 'c', badText),
        connect(0x82, 'c', 'user', 'more'),
        connect(0xc2, 'c', 'user'),
        connect(6, 'c'),
        connect(6, 'c', none, badText, 'x'),
        connect(0x0a, 'c'),
        connect(0x22, 'c'),
        connect(0x1e, 'c', none, 't', 'x'),
        connect(6, 'c', none, 't/#', 'x'),
        ...(level === 4 ? [connect(0x42, 'c', 'password'), connect(0, '')] : []),
      ]) {
        const client = await broker.dial();
        await broker.send(client, wrong, publish('a', 'x'));
        assert.ok(client.closed, wrong.join(' '));
        if (client.packets.length > 0) {
          const { sessionPresent, reasonCode = 0, returnCode = 0 } = next(client, 'connack');
          assert.ok(!sessionPresent && (reasonCode >= 0x80 || returnCode > 0));
        }
        expectPackets(client);
      }
      expectPackets(watcher);
    },
  );

  statements(
    'a packet that breaks a rule ends the connection',
    {
      v5: '1.5.4-1..2 1.5.5-1 1.5.7-1 2.1.3-1 2.2.1-3 2.2.2-1 3.1.0-2 3.2.0-2 3.3.1-2 3.3.1-4 3.3.2-1..2 3.3.2-13 3.3.2-19 3.3.4-6 3.6.1-1 3.8.1-1 3.8.3-1..2 3.8.3-4..5 3.10.1-1 3.10.3-1..2 3.14.1-1 3.14.2-1..2 3.14.4-1..2 3.15.1-1 4.7.0-1 4.7.3-1..2 4.12.0-6 4.13.1-1',
      v3: '1.5.3-1..2 2.2.2-1..2 2.3.1-1 3.1.0-2 3.3.1-2 3.3.1-4 3.3.2-1..2 3.6.1-1 3.8.1-1 3.8.3-1 3.8.3-3..4 3.10.1-1 3.10.3-1..2 3.14.1-1 4.7.1-1 4.7.3-1..2 4.8.0-1',
    },
    async (broker) => {
      const { level } = broker;
      const none = level === 5 ? [0] : [];
      const id = [0, 1, ...none];
      const only5 = [
        Uint8Array.of(0xc0, 0x80, 0),
        bytesOf(0x30, 'a'),
        bytesOf(0x30, 'a', 9, 0x26, 'k', badText),
        bytesOf(0x30, 'a', 6, 8, badText),
        bytesOf(0x30, 'a', 6, 3, badText),
        bytesOf(0x30, 'a', 2, 0x0b, 1),
        bytesOf(0x82, id, '$share/g/a', 4),
        bytesOf(0xf1),
        bytesOf(0xf0, 0x18, 0),
        bytesOf(0x30, 'a', 4, 1, 0, 1, 0),
        bytesOf(0x30, 'a', 2, 1, 2),
        bytesOf(0x82, id, 'a', 0x30),
        bytesOf(0x82, [0, 1, 2, 0x0b, 0], 'a', 0),
      ];
      for (const wrong of [
        bytesOf(0x30, badText, none),
        bytesOf(0x30, 'a\0', none),
        bytesOf(0x30, 'a/#', none),
        bytesOf(0x30, '', none),
        bytesOf(0x38, 'a', none),
        bytesOf(0x36, 'a', id),
        bytesOf(0x32, 'a', [0, 0], none),
        bytesOf(0x60, [0, 1]),
        bytesOf(0x80, id, 'a', 0),
        bytesOf(0x82, id),
        bytesOf(0x82, id, badText, 0),
        bytesOf(0x82, id, 'a\0', 0),
        bytesOf(0x82, id, 'a', 3),
        bytesOf(0x82, id, 'a', level === 5 ? 0x40 : 4),
        bytesOf(0x82, [0, 0], none, 'a', 0),
        bytesOf(0xa0, id, 'a'),
        bytesOf(0xa2, id),
        bytesOf(0xa2, id, badText),
        bytesOf(0xc1),
        bytesOf(0xe1),
        bytesOf(0x10, 'MQTT', level, 2, [0, 60], none, 'c'),
        bytesOf(0x20, 0, 0),
        ...(level === 5 ? only5 : []),
      ]) {
        const client = await broker.connect('c');
        await broker.send(client, wrong, { cmd: 'pingreq' });
        assert.ok(client.closed, wrong.join(' '));
        if (level === 5) {
          const { reasonCode = 0, properties } = next(client, 'disconnect');
          assert.ok([0x81, 0x82, 0x90].includes(reasonCode) && properties?.sessionExpiryInterval === undefined);
        }
        expectPackets(client);
      }
    },
  );

  statements(
    'CONNACK comes first, offers every feature, and assigns missing ids',
    {
      v5: '3.1.2-28 3.1.3-5..7 3.1.4-5 3.2.0-1 3.2.2-1 3.2.2-9..10 3.2.2-12..13 3.2.2-16 3.12.4-1 4.2-1',
      v3: '3.1.3-5..6 3.1.4-4 3.2.0-1 3.12.4-1',
    },
    async (broker) => {
      const clients = [await broker.greet(''), await broker.greet(''), await broker.greet('0123456789abcdefghijXYZ')];
      const ids = new Set<string | undefined>();
      for (const client of clients) {
        await broker.send(client, { cmd: 'pingreq' });
        const { properties = {} } = next(client, 'connack');
        assert.deepEqual(
          [properties.maximumQoS, properties.retainAvailable, properties.responseInformation],
          [undefined, undefined, undefined],
        );
        ids.add(properties.assignedClientIdentifier);
        expectPackets(client, 'pingresp');
      }
      assert.equal(ids.size, broker.level === 5 ? 3 : 1);
    },
  );

  statements(
    'a session is resumed, and a clean start ends it',
    {
      v5: '3.1.2-4..6 3.1.2-23 3.1.3-2 3.1.4-3..4 3.2.2-2..3 4.5.0-1',
      v3: '3.1.2-4..6 3.1.3-2 3.1.4-2..3 3.2.2-1..3 4.1.0-1..2 4.5.0-1',
    },
    async (broker) => {
      const first = await broker.greet('c', broker.persistent);
      assert.equal(next(first, 'connack').sessionPresent, false);
      await broker.subscribe(first, { topic: 'a', qos: 1 });
      await broker.cut(first);
      await broker.publish('a', 'kept');
      const second = await broker.greet('c', broker.persistent);
      assert.equal(next(second, 'connack').sessionPresent, true);
      expectPackets(second, 'kept q1');
      const third = await broker.greet('c');
      assert.equal(next(third, 'connack').sessionPresent, false);
      assert.deepEqual([second.closed, ...second.take()], broker.level === 5 ? [true, 'disconnect 0x8e'] : [true]);
      await broker.publish('a', 'for nobody');
      expectPackets(third);
      await broker.cut(third);
      assert.equal(next(await broker.greet('c', broker.persistent), 'connack').sessionPresent, false);
    },
  );

  statements('a session expires only without a connection', { v5: '4.1.0-1..2' }, async (broker) => {
    const short = { clean: false, properties: { sessionExpiryInterval: 2 } };
    const client = await broker.subscriber('c', 'a', 0, short);
    await broker.pass(4000);
    await broker.publish('a', 'x');
    expectPackets(client, 'x q0');
    await broker.cut(client);
    await broker.pass(2000);
    assert.equal(next(await broker.greet('c', short), 'connack').sessionPresent, false);
  });

  statements(
    'silence ends a connection after one and a half periods',
    { v5: '3.1.2-22 3.2.2-22', v3: '3.1.2-24' },
    async (broker) => {
      const client = await broker.connect('c', { keepalive: 2 });
      await broker.pass(2600);
      assert.equal(client.closed, false);
      await broker.pass(600);
      assert.equal(client.closed, true);
    },
  );

  statements(
    'a will is published once, unless the client says goodbye',
    {
      v5: '3.1.2-7..8 3.1.2-10 3.1.2-14..15 3.14.4-3',
      v3: '3.1.2-8 3.1.2-10 3.1.2-12 3.1.2-16..17 3.14.4-3',
    },
    async (broker) => {
      const watcher = await broker.subscriber('watcher', 'will', 2);
      await broker.send(await broker.connect('c', { will }), { cmd: 'disconnect' });
      expectPackets(watcher);
      await broker.cut(await broker.connect('c', { will }));
      await broker.cut(await broker.connect('c'));
      expectPackets(watcher, 'gone q1');
      expectPackets(await broker.subscriber('early', 'will', 2));
      await broker.cut(await broker.connect('c', { will: { ...will, qos: 2, retain: true } }));
      expectPackets(await broker.subscriber('late', 'will', 2), 'gone q2 retain');
    },
  );

  statements('a will waits for its delay, and keeps its properties', { v5: '3.1.3-9..10' }, async (broker) => {
    const watcher = await broker.subscriber('watcher', 'will', 1);
    const userProperties = { z: ['2', '1'], a: '3' };
    const fields = { ...broker.persistent, will: { ...will, properties: { willDelayInterval: 2, userProperties } } };
    await broker.cut(await broker.connect('c', fields));
    const back = await broker.connect('c', fields);
    await broker.pass(3000);
    await broker.send(back, { cmd: 'disconnect', reasonCode: 4 });
    await broker.pass(1500);
    expectPackets(watcher);
    await broker.pass(1500);
    assert.equal(JSON.stringify(next(watcher, 'publish').properties?.userProperties), JSON.stringify(userProperties));
  });

  statements(
    'no answer exceeds the size that a client accepts, or has reasons that it does not want',
    {
      v5: '3.1.2-24..25 3.1.2-29 3.2.2-19..20 3.4.2-1..3 3.5.2-1..3 3.6.2-1..3 3.7.2-1..3 3.9.2-1..2 3.11.2-1..2 3.14.2-3..4',
    },
    async (broker) => {
      for (const properties of [{ maximumPacketSize: 30 }, { requestProblemInformation: false }]) {
        const client = await broker.connect('c', { properties });
        for (const packet of [
          publish('$SYS/a', ''),
          publish('$SYS/a', '', { qos: 2 }),
          bytesOf(0x50, [0, 9]),
          bytesOf(0x62, [0, 9]),
          bytesOf(0x82, [0, 1, 0], 'a+', 0),
          bytesOf(0xa2, [0, 1, 0], 'a'),
          bytesOf(0xc1),
        ]) {
          await broker.send(client, packet);
        }
        assert.ok(client.packets.every(({ length = 99 }) => length <= 4));
        assert.deepEqual(client.take(), [
          'puback 1 0x87',
          'pubrec 1 0x87',
          'pubrel',
          'pubcomp 9 0x92',
          'suback 143',
          'unsuback 17',
          'disconnect 0x81',
        ]);
      }
      const small = await broker.subscriber('small', 'a', 1, {
        properties: { maximumPacketSize: 30, receiveMaximum: 1 },
      });
      await broker.publish('a', 'x'.repeat(30));
      await broker.publish('a', 'fits');
      expectPackets(small, 'fits q1');
    },
  );
});
