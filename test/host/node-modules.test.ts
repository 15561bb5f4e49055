import assert from 'node:assert/strict';
import { ProcessMetrics } from '../../src/io/metrics/process-metrics.ts';
import { moduleStopMsMax } from '../../src/host/node-modules.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';

describe('modules on a node', () => {
  it('stop with it, the newest first, while the bus still works', async () => {
    const cluster = new SimCluster(1, ['n1']);
    const node = await cluster.settle(cluster.start('n1'), 30_000);
    const stopped: string[] = [];
    const stop = (name: string) => async (): Promise<void> => {
      assert.equal(node.bus.publish('/last', name).local, 0);
      stopped.push(name);
    };
    node.parts.onStop('rules', stop('rules'));
    const remove = node.parts.onStop('gone', stop('gone'));
    node.parts.onStop('gateway', stop('gateway'));
    remove();
    await cluster.settle(node.stop(), 30_000);
    assert.deepEqual(stopped, ['gateway', 'rules']);
  });

  it('cannot keep it from stopping, and are named when they fail or hang', async () => {
    const cluster = new SimCluster(2, ['n1']);
    const node = await cluster.settle(cluster.start('n1'), 30_000);
    let isLastStopped = false;
    node.parts.onStop('last', async () => void (isLastStopped = true));
    node.parts.onStop('hanging', () => new Promise(() => undefined));
    node.parts.onStop('broken', () => {
      throw new Error('out of order');
    });
    const begun = cluster.simulator.now();
    await assert.rejects(
      cluster.settle(node.stop(), 60_000),
      /these parts failed to stop: broken, hanging: out of order/,
    );
    assert.ok(isLastStopped);
    assert.equal(node.state, 'stopped');
    assert.ok(cluster.simulator.now() - begun < moduleStopMsMax + 10_000);
  });

  it('count in the metrics of the node', async () => {
    const cluster = new SimCluster(3, ['n1']);
    const metrics = new ProcessMetrics();
    const node = await cluster.settle(cluster.start('n1', { metrics }), 30_000);
    node.parts.metrics.counter('scalebus_mine_total', 'Counted by a module.').add(3);
    assert.match(node.metricsText(), /^scalebus_mine_total 3$/m);
    await cluster.settle(node.stop(), 30_000);
  });
});
