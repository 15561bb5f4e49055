import assert from 'node:assert/strict';
import { silentLogger } from '../../../src/base/logger.ts';
import { MemoryRegistry } from '../../../src/testing/memory-registry.ts';
import { counter, ObjectNodes } from './object-nodes.ts';

describe('a handover that does not end in time', () => {
  it('logs a warning with the consequence and the remedy', async () => {
    const warnings: string[] = [];
    const logger = { ...silentLogger, warn: (text: string) => void warnings.push(text) };
    const nodes = new ObjectNodes(counter);
    await nodes.start('ab', {
      logger,
      data: 'data',
      strict: false,
      registry: new MemoryRegistry(nodes.cluster.simulator),
    });
    const { cluster } = nodes;
    const resume = cluster.disk('a').hang();
    const adding = Promise.allSettled([nodes.get('b', 'k').add(1)]);
    await cluster.pass(100);
    const stopped = cluster.stop('a');
    await cluster.pass(30_000);
    resume();
    await cluster.settle(Promise.all([stopped, adding]));
    assert.match(warnings.join('\n'), /handover did not end in time.*as after a crash: start this node again/);
  });
});
