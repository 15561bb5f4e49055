import assert from 'node:assert/strict';
import { silentLogger } from '../../../src/base/logger.ts';
import { SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';

describe('the sinks of a node that starts before it knows of a registry', () => {
  it('keep watching the list of lost nodes', async () => {
    const voters = ['a', 'b', 'c'];
    const cluster = new SimCluster(1, ['d', ...voters]);
    const warnings: string[] = [];
    const logger = { ...silentLogger, warn: (text: string) => void warnings.push(text) };
    await cluster.settle(cluster.start('d', { copies: 3, data: '/data', logger }));
    await cluster.pass(10_000);
    await cluster.settle(Promise.all(voters.map((name) => cluster.start(name, withReplication(voters)))));
    await cluster.pass(10_000);
    await cluster.settle(cluster.node('d').registry.get('/any'));
    assert.deepEqual(
      warnings.filter((text) => text.includes('lost nodes')),
      [],
    );
  });
});
