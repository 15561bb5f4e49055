import assert from 'node:assert/strict';
import { silentLogger } from '../../../src/base/logger.ts';
import { createNode } from '../../../src/node/create-node.ts';
import type { ClusterNode } from '../../../src/node/cluster-node.ts';
import { SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';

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

describe('jobs in a full embedded registry that has lost its leader @slow', function lose() {
  this.timeout(120_000);

  it('still end their runs', async () => {
    const names = ['a', 'b', 'c'];
    const sim = new SimCluster(1, names);
    let leader = '';
    const starts = names.map((name) => {
      const info = (message: string): void => {
        if (message === 'this node leads the registry') leader = name;
      };
      return sim.start(name, { ...withReplication(names), logger: { ...silentLogger, info } });
    });
    await sim.settle(Promise.all(starts));
    await sim.settle(sim.node('a').jobs.start('mail', { id: 'x' }));
    const mebibyte = 'x'.repeat(0x10_0000);
    for (let index = 0; index < 128; index += 1) {
      await sim.settle(sim.node('a').registry.put(`/ballast/${index}`, mebibyte));
    }
    const { jobs, registry } = sim.node(leader === 'a' ? 'b' : 'a');
    sim.kill(leader, 'reset');
    await sim.pass(10_000);
    await assert.rejects(sim.settle(registry.put('/config', '1')), { code: 'disk-full' });
    assert.equal(await sim.settle(jobs.cancel('mail', 'x')), true);
  });
});
