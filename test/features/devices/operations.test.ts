import assert from 'node:assert/strict';
import { createProgram } from '../../../src/cli/commands.ts';
import { productsOf } from '../../../src/features/devices/api/node-products.ts';
import { CheckedProduct } from '../../../src/features/devices/models/checked-product.ts';
import { createNode } from '../../../src/node/create-node.ts';
import { KeptTerminal } from '../../cli/cli-fixture.ts';

describe('scalebus product ls', () => {
  it('lists the products of a node by name', async () => {
    const node = createNode({ port: 0, seeds: [], logger: false });
    await node.start();
    const run = async (...flags: string[]): Promise<KeptTerminal> => {
      const terminal = new KeptTerminal();
      assert.equal(await createProgram(terminal).run(['product', 'ls', ...flags, '--node', node.address]), 0);
      return terminal;
    };
    try {
      await node.devices.get('pump/1');
      assert.match((await run()).notes.join(), /has no product/);
      const boiler = { name: 'boiler', title: 'Boiler', properties: { heat: { type: 'number' } } } as const;
      for (const model of [{ name: 'pump' }, boiler]) productsOf(node).add(new CheckedProduct(model, node.parts));
      assert.deepEqual((await run()).lines, [
        'boiler  properties 1  events 0  commands 0  Boiler',
        'pump  properties 0  events 0  commands 0',
      ]);
      assert.deepEqual((await run('--json')).json, [boiler, { name: 'pump' }]);
    } finally {
      await node.stop();
    }
  });
});
