import { deepEqual, equal } from 'node:assert/strict';
import { speak } from './speaker.ts';

describe('the JetLinks protocol', () => {
  it('reads reports, events and replies, and responds to time sync requests', async () => {
    const { hear } = await speak('jetlinks');
    deepEqual(hear('/p/d1/properties/report', { timestamp: 5, properties: { t: 1 } }), [
      ['report', 'p/d1', { t: 1 }, 5],
    ]);
    deepEqual(hear('/p/d1/event/fire', { data: 2 }), [['event', 'p/d1', 'fire', 2]]);
    deepEqual(hear('/p/d1/properties/read/reply', { messageId: 'c1', properties: { t: 1 } }), [
      ['report', 'p/d1', { t: 1 }],
      ['reply', 'p/d1', 'c1', true, { t: 1 }],
    ]);
    deepEqual(hear('/p/d1/function/invoke/reply', { messageId: 'c1', success: false, message: 'busy' }), [
      ['reply', 'p/d1', 'c1', false, 'busy'],
    ]);
    deepEqual(hear('/p/d1/time-sync', { messageId: '9' }), [
      ['send', '/p/d1/time-sync/reply', '{"messageId":"9","timestamp":1767607200000}'],
    ]);
  });

  it('reaches a child through its parent, under the product that it registered with', async () => {
    const { hear, command } = await speak('jetlinks');
    deepEqual(hear('/p/d1/child/a/online', ''), [['online', 'p/a via d1']]);
    hear('/p/d1/child/c/register', { headers: { productId: 'lamp' } });
    deepEqual(hear('/p/d1/child-reply/c/function/invoke/reply', { messageId: 'c1', output: 1 }), [
      ['reply', 'lamp/c via d1', 'c1', true, 1],
    ]);
    const [topic, text = ''] = command('lamp/c', 'dim', { level: 3 }, { product: 'p', id: 'd1' });
    equal(topic, '/p/d1/child/c/function/invoke');
    deepEqual(JSON.parse(text), {
      timestamp: 1_767_607_200_000,
      messageId: 'c1',
      deviceId: 'c',
      messageType: 'INVOKE_FUNCTION',
      functionId: 'dim',
      inputs: [{ name: 'level', value: 3 }],
    });
  });

  it('reads topics without a leading slash, unless another protocol handles them', async () => {
    const { hear, command, protocol, client } = await speak(['jetlinks', 'json']);
    deepEqual(hear('p/d1/properties/report', { properties: { t: 1 } }), [['report', 'p/d1', { t: 1 }]]);
    equal(command('p/d1', 'read')[0], '/p/d1/properties/read');
    deepEqual(protocol.findCommandTarget('p/d1/properties/+', client), { product: 'p', id: 'd1' });
    equal(command('p/d1', 'read')[0], 'p/d1/properties/read');
    deepEqual(hear('p/d2/event/fire', { data: 2 }), [['event', 'p/d2', 'fire', { data: 2 }]]);
    equal(hear('home/door/online', 'true')[0]?.[0], 'topic-invalid');
  });

  it('sends the other requests of JetLinks, and reads their replies', async () => {
    const { hear, command } = await speak('jetlinks');
    for (const [name, what, messageType] of [
      ['firmware/upgrade', 'firmware/upgrade', 'UPGRADE_FIRMWARE'],
      ['firmware/read', 'firmware/read', 'READ_FIRMWARE'],
      ['state-check/request', 'state-check', 'STATE_CHECK'],
      ['disconnect/request', 'disconnect', 'DISCONNECT'],
    ] as const) {
      const [topic = '', text = ''] = command('p/d1', name, { version: '2' });
      const sent = { timestamp: 1_767_607_200_000, version: '2', messageType, messageId: 'c1', deviceId: 'd1' };
      deepEqual([topic, JSON.parse(text), hear(topic, text)], [`/p/d1/${what}`, sent, []]);
      deepEqual(hear(`${topic}/reply`, { messageId: 'c1', version: '2' }), [
        ['event', 'p/d1', `${what.replace('/', '-')}-reply`, { messageId: 'c1', version: '2' }],
        ['reply', 'p/d1', 'c1', true, { version: '2' }],
      ]);
    }
    const [topic, text = '', reply] = command('p/d1', 'firmware/pull/reply', { messageId: 'm7' });
    deepEqual([topic, text.includes('"messageId":"m7"'), reply], ['/p/d1/firmware/pull/reply', true, 'none']);
    equal(command('p/d1', 'disconnect')[0], '/p/d1/function/invoke');
  });

  it('treats a subscriber as the device only if its client id matches', async () => {
    const { protocol, client } = await speak('jetlinks');
    deepEqual(protocol.findCommandTarget('/p/d1/#', client), { product: 'p', id: 'd1' });
    equal(protocol.findCommandTarget('/p/d2/#', client), undefined);
  });
});
