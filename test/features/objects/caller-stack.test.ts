import assert from 'node:assert/strict';
import { defineObject } from '../../../src/index.ts';
import { ObjectNodes } from './object-nodes.ts';

describe('the error of an object method', () => {
  it('names the type and method, and has the stack frame of a local or remote caller', async () => {
    const order = defineObject('order', { state: 0, slots: 16, methods: { pay: () => assert.fail('a bug') } });
    const nodes = await new ObjectNodes(order).start('ab');
    async function checkout(from: string): Promise<void> {
      await nodes.get(from, 'k').pay();
    }
    for (const from of ['a', 'b']) {
      const stack = await nodes.settle(checkout(from).catch((error: Error) => error.stack));
      assert.match(String(stack), /a bug.*\n {4}at order\.pay \(call of an object\)\n {4}at async checkout /);
    }
  });
});
