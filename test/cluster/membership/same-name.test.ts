import assert from 'node:assert/strict';
import { silentLogger } from '../../../src/base/logger.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

describe('two nodes with the same name in a static list', function sameName() {
  this.timeout(120_000);

  it('are reported by the one that has lost its links', async () => {
    const cluster = new SimCluster(1, ['hub', 'pi', 'copy']);
    const nodes = ['hub', 'pi'].map((name) => ({ name, address: `${name}:7700` }));
    const warnings: string[] = [];
    const logger = { ...silentLogger, warn: (text: string) => void warnings.push(text) };
    await cluster.settle(cluster.start('hub', { nodes }));
    await cluster.settle(cluster.start('pi', { nodes, logger }));
    await cluster.pass(30_000);
    assert.deepEqual(warnings, []);
    await cluster.settle(cluster.start('copy', { name: 'pi', nodes }));
    await cluster.pass(60_000);
    assert.match(warnings.join('\n'), /another node has the name of this one.*own name/);
    assert.equal(new Set(warnings).size, 1);
  });
});
