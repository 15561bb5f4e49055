import assert from 'node:assert/strict';
import { healthOf } from '../../../../src/host/node-health.ts';
import { SimCluster } from '../../../../src/testing/sim-cluster.ts';

const inbox = 'history.default.inbox';

describe('the inbox of a history whose option was removed', () => {
  it('raises a warning while no node has the history, until it is removed @slow', async () => {
    await Promise.all([
      import('../../../../src/features/history/start.ts'),
      import('../../../../src/state/streams/start.ts'),
    ]);
    const cluster = new SimCluster(1, ['a', 'b']);
    const subjects = async (): Promise<string[]> => {
      await cluster.pass(61_000);
      const concerns = healthOf(cluster.node('a')).listRaisedWarnings();
      return concerns.map(({ subject }) => subject);
    };
    await cluster.settle(cluster.start('a', { data: 'data', history: true }));
    assert.deepEqual(await subjects(), []);
    await cluster.settle(cluster.stop('a'));
    await cluster.settle(cluster.start('a', { data: 'data' }));
    assert.deepEqual(await subjects(), [`stream ${inbox}`]);
    await cluster.settle(cluster.start('b', { data: 'data', history: true }));
    assert.deepEqual(await subjects(), []);
    await cluster.settle(cluster.stop('b'));
    assert.deepEqual(await subjects(), [`stream ${inbox}`]);
    await cluster.settle(cluster.node('a').streams.remove(inbox));
    assert.deepEqual(await subjects(), []);
  });
});
