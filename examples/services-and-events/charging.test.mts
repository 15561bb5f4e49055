import assert from 'node:assert/strict';
import { test } from 'node:test';
import { exploreFaults } from 'scalebus/testing';
import { startCharging } from './charging.mts';

await test('each order is charged once', async () => {
  await exploreFaults((world) => {
    const charged: string[] = [];
    const keys = new Set<string>();
    const bank = world.external('bank', {
      charge(order: string, key?: string) {
        if (key === undefined || !keys.has(key)) charged.push(order);
        if (key !== undefined) keys.add(key);
      },
    });
    return {
      nodes: {
        ledger: (node) => node.streams.define('orders'),
        charging: (node) => startCharging(node, bank),
      },
      step: async (client, id) => {
        const orders = await client.streams.open('orders');
        await orders.append({ item: 'tea', count: 1 }, { topic: `/order/${id}/placed` });
      },
      always: () => assert.ok(new Set(charged).size === charged.length, 'an order was charged twice'),
    };
  });
});
