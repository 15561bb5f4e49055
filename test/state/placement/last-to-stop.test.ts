import assert from 'node:assert/strict';
import { textToBytes } from '../../../src/base/text.ts';
import { MemoryRegistry } from '../../../src/testing/memory-registry.ts';
import { PlacedNodes } from './placed-nodes.ts';

describe('a node that stops with an unconfirmed change of a strict key @slow', () => {
  const names = ['a', 'b'];

  /** Returns how long the owner of a key takes to stop, after `remove` has dealt with the other node. */
  async function stopOwner(remove: (nodes: PlacedNodes, other: string) => Promise<unknown>) {
    const nodes = new PlacedNodes(1, names, { strict: true, copies: 2, slots: 4 });
    const { cluster } = nodes;
    const options = { registry: new MemoryRegistry(cluster.simulator), data: '/data' };
    for (const name of names) await nodes.start(name, options);
    await cluster.pass(6000);
    await nodes.call('a', 'k', 'one');
    const { owner, copy } = nodes.placesOf('k');
    await remove(nodes, copy);
    const writing = nodes.role(owner).write('k', textToBytes('two'));
    const failing = assert.rejects(writing, { code: 'link-lost' });
    const startMs = cluster.simulator.now();
    await nodes.stop(owner);
    await failing;
    return { nodes, options, stopMs: cluster.simulator.now() - startMs };
  }

  it('does not wait after the other node has stopped, and stores the change', async () => {
    const { nodes, options, stopMs } = await stopOwner((all, other) => all.stop(other));
    assert.ok(stopMs < 1000, `the stop took ${stopMs} ms`);
    for (const name of names) await nodes.start(name, options);
    assert.equal(await nodes.call('a', 'k', '', { timeoutMs: 30_000 }), 'two');
  });

  it('waits for a node that is only out of reach', async () => {
    const { stopMs } = await stopOwner(async ({ cluster }, other) => cluster.network.faults.isolate(other));
    assert.ok(stopMs > 5000, `the stop took ${stopMs} ms`);
  });
});
