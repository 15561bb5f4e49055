import assert from 'node:assert/strict';
import { bytesOf, expectPackets, next, publish, statements } from './statement-fixture.ts';

describe('the normative statements of MQTT about subscriptions', () => {
  statements(
    'each filter gets its own answer',
    {
      v5: '2.2.1-6 3.8.4-1..2 3.8.4-5..7 3.9.3-1..2 4.7.1-1..2 4.7.3-3 4.8.2-1..2',
      v3: '2.3.1-7 3.8.3-2 3.8.4-1..2 3.8.4-4..5 3.9.3-1..2 4.7.1-2..3 4.7.3-3',
    },
    async (broker) => {
      const client = await broker.connect('c');
      const wrong = ['#/a', 'a#', 'a+', '$share//a', '$share/+/a', '$share/g', 'x'.repeat(65_535)];
      const subscriptions = [
        { topic: '+/#', qos: 2 } as const,
        ...wrong.map((topic) => ({ topic, qos: 0 }) as const),
        { topic: 'b', qos: 1 } as const,
      ];
      await broker.send(client, { cmd: 'subscribe', messageId: 513, subscriptions });
      const { messageId, granted } = next(client, 'suback');
      assert.deepEqual([messageId, granted], [513, [2, ...wrong.map(() => (broker.level === 5 ? 0x8f : 0x80)), 1]]);
    },
  );

  statements(
    'topics match as they are written',
    { v5: '1.5.4-3 3.3.2-3 4.7.2-1 4.7.3-4', v3: '1.5.3-3 3.3.2-3 4.7.2-1 4.7.3-4' },
    async (broker) => {
      const topics = ['a', 'A', '\uFEFFa', '/a', 'a/', 'a//b', '/', '\u00E9', 'e\u0301', '*', '%2A', 'a b', '$x/a'];
      const expected = {
        '#': topics.slice(0, -1),
        'a/#': ['a', 'a/', 'a//b'],
        '+/+': ['/a', 'a/', '/'],
        '\u00E9': ['\u00E9'],
        '*': ['*'],
        '$x/#': ['$x/a'],
      };
      const writer = await broker.connect('writer');
      for (const [filter, matching] of Object.entries(expected)) {
        const reader = await broker.subscriber(`for ${filter}`, filter, 1);
        await broker.send(writer, ...topics.map((topic, at) => publish(topic, topic, { messageId: at + 1 })));
        assert.deepEqual(
          reader.take(),
          matching.map((topic) => `publish ${topic} q1 ${topic}`),
        );
        await broker.greet(`for ${filter}`);
      }
    },
  );

  statements(
    'overlapping subscriptions give the best quality and all identifiers',
    { v5: '3.3.4-2..5 3.8.4-3', v3: '3.3.5-1' },
    async (broker) => {
      const reader = await broker.connect('reader');
      await broker.subscribe(reader, { topic: 'a/#', qos: 0 }, 1);
      await broker.subscribe(reader, { topic: 'a/+', qos: 2 }, 2);
      await broker.subscribe(reader, { topic: 'a/+', qos: 1 }, 3);
      await broker.publish('a/b', 'x', { qos: 2 });
      const { qos, properties } = next(reader, 'publish');
      assert.equal(qos, 1);
      if (broker.level === 5) assert.deepEqual(new Set([properties?.subscriptionIdentifier].flat()), new Set([1, 3]));
      expectPackets(reader);
    },
  );

  statements(
    'options decide about retained and own messages',
    { v5: '3.3.1-10..11 3.3.1-13 3.8.3-3' },
    async (broker) => {
      await broker.publish('a', 'kept', { retain: true });
      const reader = await broker.connect('reader');
      await broker.subscribe(reader, { topic: 'a', qos: 1, rh: 1 });
      expectPackets(reader, 'kept q1 retain');
      await broker.subscribe(reader, { topic: 'a', qos: 1, rh: 1 });
      await broker.subscribe(reader, { topic: 'a', qos: 1, rh: 2, rap: true, nl: true });
      for (const qos of [0, 1, 2] as const) await broker.send(reader, publish('a', 'own', { qos }));
      await broker.publish('a', 'new', { retain: true });
      expectPackets(reader, 'puback', 'pubrec', 'new q1 retain');
    },
  );

  statements(
    'UNSUBSCRIBE ends the exact filter, and completes what has begun',
    { v5: '3.10.4-1..6 3.11.3-1..2', v3: '3.10.4-1..6' },
    async (broker) => {
      const reader = await broker.subscriber('reader', 'a', 2);
      await broker.send(reader, { cmd: 'unsubscribe', messageId: 5, unsubscriptions: ['#'] });
      assert.equal(next(reader, 'unsuback').messageId, 5);
      await broker.publish('a', 'begun', { qos: 2 });
      const { messageId = 0 } = next(reader, 'publish');
      await broker.send(
        reader,
        { cmd: 'unsubscribe', messageId: 6, unsubscriptions: ['b', 'a'] },
        { cmd: 'pubrec', messageId },
      );
      await broker.publish('a', 'too late');
      assert.deepEqual(reader.take(), [broker.level === 5 ? 'unsuback 17,0' : 'unsuback', 'pubrel']);
    },
  );

  statements('a shared message at QoS 2 stays with its member', { v5: '4.8.2-4..5' }, async (broker) => {
    const first = await broker.subscriber('first', '$share/g/a', 2, broker.persistent);
    await broker.publish('a', 'x', { qos: 2 });
    const second = await broker.subscriber('second', '$share/g/a', 2);
    await broker.cut(first);
    expectPackets(await broker.connect('first', broker.persistent), 'x q2 dup');
    await broker.greet('first');
    expectPackets(second);
  });

  statements(
    'a shared message has the quality of its member, who can refuse it for all',
    { v5: '4.8.2-3 4.8.2-6' },
    async (broker) => {
      const first = await broker.subscriber('first', '$share/g/a', 1);
      await broker.publish('a', 'x', { qos: 2 });
      const second = await broker.subscriber('second', '$share/g/a', 1);
      const { qos, messageId = 0 } = next(first, 'publish');
      assert.equal(qos, 1);
      await broker.send(first, bytesOf(0x40, [0, messageId], 0x80), { cmd: 'disconnect' });
      expectPackets(second);
    },
  );
});
