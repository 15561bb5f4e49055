import { deepEqual, equal } from 'node:assert/strict';
import { speak } from './speaker.js';

describe("JetLinks' protocol", () => {
  it('reads reports, events and replies, and tells the time', async () => {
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

  it('takes a subscriber for the device only if it has its id', async () => {
    const { protocol, client } = await speak('jetlinks');
    deepEqual(protocol.findCommandTarget('/p/d1/#', client), { product: 'p', id: 'd1' });
    equal(protocol.findCommandTarget('/p/d2/#', client), undefined);
  });
});
