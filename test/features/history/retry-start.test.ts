import assert from 'node:assert/strict';
import { ClusterError } from '../../../src/base/errors.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { retryStart } from '../../../src/features/history/retry-start.ts';
import { healthOf } from '../../../src/host/node-health.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

async function startNode(options: { readonly history?: true } = {}) {
  const errors: string[] = [];
  const logger = { ...silentLogger, error: (text: string) => void errors.push(text) };
  const cluster = new SimCluster(1, ['a']);
  const node = await cluster.settle(cluster.start('a', { data: 'data', logger, ...options }));
  const listConcerns = (): string[] => Array.from(healthOf(node).listRaisedWarnings(), ({ message }) => message);
  return { cluster, node, errors, listConcerns };
}

describe('the start of the history of a node', () => {
  it('immediately reports a failure other than a wait for other nodes, and each later reason once', async () => {
    const { cluster, node, errors, listConcerns } = await startNode();
    let failure: Error | undefined = new TypeError('first');
    const trying = retryStart(node, () => (failure === undefined ? Promise.resolve() : Promise.reject(failure)));
    await trying.firstTry;
    assert.match(errors.join(), /does not record: .*first$/);
    await cluster.pass(20_000);
    failure = new ClusterError('disk-full', 'second');
    await cluster.pass(20_000);
    assert.deepEqual([errors.length, listConcerns()], [2, ['the history does not record: second']]);
    failure = undefined;
    await cluster.pass(6000);
    assert.deepEqual(listConcerns(), []);
  });

  it('reports a wait for other nodes only if it persists', async () => {
    const { cluster, node, errors } = await startNode();
    retryStart(node, () => Promise.reject(new ClusterError('unavailable', 'node b is away')));
    await cluster.pass(1000);
    assert.equal(errors.length, 0);
    await cluster.pass(20_000);
    assert.deepEqual(errors, ['the history does not record: node b is away']);
  });

  it('is complete when the node is running, so that the first report and the first write are stored', async () => {
    await Promise.all([
      import('../../../src/features/history/start.ts'),
      import('../../../src/state/streams/start.ts'),
    ]);
    const { cluster, node, errors } = await startNode({ history: true });
    const timeMs = cluster.simulator.wallMs() - 1000;
    void node.bus.publish('/device/pump/1/message/property/report', { timeMs, properties: { n: 1 } });
    await cluster.settle(node.history.write([{ device: 'pump/2', timeMs, properties: { n: 2 } }]));
    const { items } = await cluster.settle(node.history.points({ product: 'pump' }));
    assert.deepEqual([items.map(({ device }) => device), errors], [['pump/1', 'pump/2'], []]);
  });
});
