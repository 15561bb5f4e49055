import assert from 'node:assert/strict';
import { bytesOf, expectPackets, next, publish, statements } from './statement-fixture.ts';

describe('the normative statements of MQTT about messages', () => {
  statements(
    'QoS 0 and 1: identifiers, acknowledgements and order',
    {
      v5: '2.2.1-2 2.2.1-4..5 3.3.1-3 3.3.4-1 3.8.4-8 4.3.1-1 4.3.2-1..2 4.3.2-4..5 4.6.0-5..6',
      v3: '2.3.1-4..6 3.3.1-3 3.3.4-1 3.8.4-6 4.3.1-1 4.3.2-1..2 4.6.0-5..6',
    },
    async (broker) => {
      const reader = await broker.subscriber('reader', 'a', 2);
      const writer = await broker.connect('writer');
      await broker.send(
        writer,
        publish('a', '0', { qos: 0 }),
        publish('a', '1', { messageId: 9, dup: true }),
        publish('a', '2', { messageId: 4 }),
      );
      await broker.send(writer, publish('a', '3', { messageId: 9, dup: true }));
      assert.deepEqual(writer.take(), ['puback 9 0x0', 'puback 4 0x0', 'puback 9 0x0']);
      assert.equal(new Set([0, ...reader.packets.map(({ messageId }) => messageId)]).size, 5);
      expectPackets(reader, '0 q0', '1 q1', '2 q1', '3 q1');
    },
  );

  statements(
    'QoS 2 of a client arrives once, also over two connections',
    { v5: '4.3.3-8 4.3.3-10..13', v3: '4.3.3-2' },
    async (broker) => {
      const reader = await broker.subscriber('reader', 'a', 1);
      const first = publish('a', 'once', { qos: 2, properties: { messageExpiryInterval: 1 } });
      const before = await broker.connect('writer', broker.persistent);
      await broker.send(before, first, { ...first, dup: true });
      assert.deepEqual(before.take(), ['pubrec 1 0x0', 'pubrec 1 0x0']);
      await broker.pass(2000);
      const writer = await broker.connect('writer', broker.persistent);
      for (const packet of [{ ...first, dup: true }, bytesOf(0x62, [0, 1]), publish('a', 'new', { qos: 2 })]) {
        await broker.send(writer, packet);
      }
      assert.deepEqual(writer.take(), ['pubrec 1 0x0', 'pubcomp 1 0x0', 'pubrec 1 0x0']);
      expectPackets(reader, 'once q1', 'new q1');
    },
  );

  statements(
    'what is not acknowledged is repeated on the next connection only',
    {
      v5: '3.3.1-1 4.3.2-3 4.3.3-1..7 4.4.0-1',
      v3: '3.3.1-1 4.3.3-1 4.4.0-1',
    },
    async (broker) => {
      const before = await broker.subscriber('reader', 'a', 2, broker.persistent);
      for (const qos of [2, 1, 2] as const) {
        await broker.publish('a', 'x', { qos, properties: { messageExpiryInterval: 5 } });
      }
      const ids = before.packets.map(({ messageId = 0 }) => messageId);
      const [released = 0, plain = 0] = ids;
      await broker.send(before, { cmd: 'pubrec', messageId: released });
      await broker.pass(20_000);
      expectPackets(before, 'x q2', 'x q1', 'x q2', 'pubrel');
      const reader = await broker.connect('reader', broker.persistent);
      assert.deepEqual(
        reader.packets.map(({ messageId }) => messageId),
        ids,
      );
      expectPackets(reader, 'pubrel', 'x q1 dup', 'x q2 dup');
      await broker.send(reader, { cmd: 'pubcomp', messageId: released }, { cmd: 'puback', messageId: plain });
      expectPackets(await broker.connect('reader', broker.persistent), 'x q2 dup');
    },
  );

  statements('a refusal ends a message, in both directions', { v5: '4.3.3-9 4.4.0-2' }, async (broker) => {
    const reader = await broker.subscriber('reader', 'a', 2, broker.persistent);
    const writer = await broker.connect('writer');
    for (const topic of ['$SYS/a', 'a']) await broker.send(writer, publish(topic, 'x', { qos: 2 }));
    await broker.send(reader, { cmd: 'pubrec', messageId: next(reader, 'publish').messageId ?? 0, reasonCode: 0x80 });
    expectPackets(reader);
    expectPackets(await broker.connect('reader', broker.persistent));
  });

  statements('a message that is not allowed is acknowledged', { v3: '3.3.5-2' }, async (broker) => {
    const client = await broker.subscriber('c', '$SYS/a', 0);
    await broker.send(client, publish('$SYS/a', 'x'));
    expectPackets(client, 'puback');
  });

  statements(
    'the Receive Maximum holds back messages, and nothing else',
    { v5: '3.3.4-9..10 4.9.0-1..3' },
    async (broker) => {
      const reader = await broker.subscriber('reader', 'a', 2, { properties: { receiveMaximum: 1 } });
      await broker.publish('a', '1', { qos: 2 });
      await broker.publish('a', '2');
      const { messageId = 0 } = next(reader, 'publish');
      await broker.send(reader, { cmd: 'pingreq' }, { cmd: 'pubrec', messageId });
      expectPackets(reader, 'pingresp', 'pubrel');
      await broker.send(reader, { cmd: 'pubcomp', messageId });
      expectPackets(reader, '2 q1');
    },
  );

  statements('properties arrive unchanged', { v5: '3.3.2-4 3.3.2-14..18 3.3.2-20' }, async (broker) => {
    const reader = await broker.subscriber('reader', 'a', 1);
    const writer = await broker.connect('writer');
    const pairs = [...bytesOf(0, 0x26, 'z', '', 0x26, '1', 'x', 0x26, 'z', 'y').subarray(2)];
    const all = [...bytesOf(0, 1, 1, 3, 'text/é', 8, 'back', 9, [0, 2, 0, 0xff], pairs).subarray(1)];
    let seen = Buffer.alloc(0);
    reader.onBytes = (bytes) => {
      seen = Buffer.from(bytes);
    };
    await broker.send(
      writer,
      publish('a', 'refused', { properties: { responseTopic: '#' } }),
      bytesOf(0x32, 'a', [0, 2], all),
    );
    const { properties = {} } = next(reader, 'publish');
    assert.deepEqual(
      [properties.payloadFormatIndicator, properties.contentType, properties.responseTopic, properties.correlationData],
      [true, 'text/é', 'back', Buffer.of(0, 0xff)],
    );
    assert.ok(seen.includes(Buffer.from(pairs)));
  });

  statements('messages expire while they wait', { v5: '3.3.2-5..6' }, async (broker) => {
    await broker.cut(await broker.subscriber('reader', '+', 1, broker.persistent));
    for (const seconds of [2, 10]) {
      await broker.publish(`t${seconds}`, 'x', { retain: true, properties: { messageExpiryInterval: seconds } });
    }
    await broker.pass(3000);
    for (const reader of [await broker.connect('reader', broker.persistent), await broker.subscriber('late', '+', 1)]) {
      const { topic, properties } = next(reader, 'publish');
      assert.ok(topic === 't10' && [6, 7].includes(properties?.messageExpiryInterval ?? 0));
      expectPackets(reader);
    }
  });

  statements(
    'topic aliases stay within both maxima and one connection',
    { v5: '3.1.2-26..27 3.3.2-7..8 3.3.2-11..12' },
    async (broker) => {
      const without = await broker.subscriber('without', 'c', 1);
      const reader = await broker.subscriber('reader', '+', 1, { properties: { topicAliasMaximum: 1 } });
      const writer = await broker.connect('writer', broker.persistent);
      for (const topic of ['a', '', 'b', 'c', '']) {
        await broker.send(writer, publish(topic, 'x', { properties: { topicAlias: 3 } }));
      }
      let known = '';
      for (const expected of ['a', 'a', 'b', 'c', 'c']) {
        const { topic, properties: { topicAlias } = {} } = next(reader, 'publish');
        assert.ok(topicAlias === undefined || topicAlias === 1);
        if (topicAlias === 1 && topic !== '') known = topic;
        assert.equal(topic === '' ? known : topic, expected);
      }
      assert.equal(next(without, 'publish').properties?.topicAlias, undefined);
      for (const [topic, topicAlias] of [
        ['', 3],
        ['a', 4],
        ['a', 0],
      ] as const) {
        const client = await broker.connect('writer', broker.persistent);
        await broker.send(client, publish(topic, 'x', { properties: { topicAlias } }));
        expectPackets(client, 'disconnect');
      }
    },
  );

  statements(
    'retained messages are replaced, sent again and deleted',
    {
      v5: '3.3.1-5..9 3.3.1-12 3.8.4-4',
      v3: '3.1.2-7 3.3.1-5..12 3.8.4-3',
    },
    async (broker) => {
      await broker.publish('a', 'old', { retain: true });
      await broker.publish('a', 'new', { retain: true, qos: 0 });
      await broker.publish('a', 'passing');
      await broker.greet('publisher');
      const reader = await broker.subscriber('reader', 'a', 1);
      expectPackets(reader, 'new q0 retain');
      await broker.subscribe(reader, { topic: 'a', qos: 1 });
      await broker.publish('a', '', { retain: true });
      expectPackets(reader, 'new q0 retain', ' q1');
      expectPackets(await broker.subscriber('late', '#', 1));
    },
  );
});
