import assert from 'node:assert/strict';
import { createNode } from '../../../src/node/create-node.js';
import type { ClusterNode } from '../../../src/node/cluster-node.js';

describe('jobs in an embedded registry that fills up @slow', function fill() {
  this.timeout(60_000);
  const mebibyte = 'x'.repeat(0x10_0000);
  let node: ClusterNode;

  before(async () => {
    node = createNode({ name: 'one', port: 0, registry: true, seeds: [], logger: false });
    await node.start();
  });
  after(() => node.stop());

  it('refuse new runs before other keys, and still end their runs when it is full', async () => {
    const { jobs, registry } = node;
    await jobs.startMany('mail', [{ id: 'x' }, { id: 'y' }]);
    for (let index = 0; index < 103; index += 1) await registry.put(`/ballast/${index}`, mebibyte);
    await assert.rejects(jobs.start('mail', { id: 'z' }), { code: 'overloaded', message: /80 % full/ });
    assert.equal(await jobs.start('mail', { id: 'x' }), false);

    for (let index = 103; index < 128; index += 1) await registry.put(`/ballast/${index}`, mebibyte);
    await assert.rejects(registry.put('/config', '1'), { code: 'disk-full' });
    await registry.put('/ballast/0', mebibyte.slice(1));
    assert.equal(await jobs.cancel('mail', 'y'), true);
    await jobs.define('mail', {}, () => 'a result that is larger than the input');
    assert.equal((await jobs.wait('mail', 'x')).state, 'done');
  });
});
