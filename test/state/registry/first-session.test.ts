import assert from 'node:assert/strict';
import { MemoryRegistry, SimCluster } from '../../../src/testing/index.ts';
import { healthOf } from '../../../src/host/node-health.ts';

describe('a node that starts without its registry', () => {
  function start(onUnreachable: 'continue' | 'wait' | 'fail') {
    const cluster = new SimCluster(1, ['a']);
    const backend = new MemoryRegistry(cluster.simulator);
    backend.cutOff('a');
    const starting = cluster.start('a', { registry: { backend, onUnreachable } });
    return { cluster, backend, starting, node: cluster.node('a') };
  }

  it('continues, and connects later', async () => {
    const { cluster, backend, node, starting } = start('continue');
    await cluster.settle(starting);
    assert.equal(node.registry.state, 'connecting');
    backend.reconnect('a');
    await cluster.until(() => node.registry.state === 'connected');
  });

  it('raises a warning with the cause while it cannot get a session', async () => {
    const { cluster, backend, node, starting } = start('continue');
    const concerns = (): string[] =>
      healthOf(node)
        .listRaisedWarnings()
        .map(({ kind, subject, message }) => `${kind} ${subject}: ${message}`);
    await cluster.settle(starting);
    for (const state of ['connected', 'reconnected']) {
      backend.cutOff('a');
      await cluster.pass(30_000);
      assert.match(concerns().join(), /^stopped registry: .*partitioned/);
      backend.reconnect('a');
      await cluster.until(() => node.registry.state === state);
      assert.deepEqual(concerns(), []);
    }
  });

  it('fails with the cause', async () => {
    const { cluster, starting } = start('fail');
    await assert.rejects(cluster.settle(starting), { code: 'unavailable', message: /partitioned/ });
  });

  it('waits until the registry responds', async () => {
    const { cluster, backend, node, starting } = start('wait');
    await cluster.pass(60_000);
    assert.equal(node.state, 'starting');
    backend.reconnect('a');
    await cluster.settle(starting);
    assert.equal(node.registry.state, 'connected');
  });

  it('can be stopped while it waits', async () => {
    const { cluster, node, starting } = start('wait');
    await cluster.pass(20_000);
    await cluster.settle(Promise.all([assert.rejects(starting, { code: 'stopped' }), node.stop()]), 1000);
  });
});
