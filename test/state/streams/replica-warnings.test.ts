import assert from 'node:assert/strict';
import type { ServerInterceptor } from '../../../src/cluster/rpc/service-types.ts';
import { ClusterError } from '../../../src/base/errors.ts';
import { type LogFields, silentLogger } from '../../../src/base/logger.ts';
import { runSimHistory } from '../../testing/scenarios/history/sim-history.ts';
import { SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';

const names = ['a', 'b', 'c'];

async function start(seed: number) {
  const warnings: (LogFields & { readonly text: string })[] = [];
  const note = (text: string, fields?: LogFields): void => void warnings.push({ ...fields, text });
  const cluster = new SimCluster(seed, names);
  const options = { ...withReplication(names), logger: { ...silentLogger, warn: note, error: note } };
  await cluster.settle(Promise.all(names.map((name) => cluster.start(name, options))));
  await cluster.settle(cluster.node('a').registry.get('/any'));
  const lacks = (): unknown[] =>
    warnings.filter(({ text }) => text.includes('lacks a replica')).map(({ stream, copy }) => ({ stream, copy }));
  return { cluster, warnings, lacks };
}

describe('the warning that a stream is missing a replica', () => {
  it('is not logged when the other nodes learn of a new stream slightly late @slow', async () => {
    const { cluster, warnings } = await start(1);
    await cluster.settle(Promise.all(names.map((name) => runSimHistory(cluster.node(name)))));
    await cluster.pass(12_000);
    assert.deepEqual(warnings, []);
  });

  it('does not name a node whose service started late, if it has its replica while the third node is down', async () => {
    const { cluster, lacks } = await start(1);
    await cluster.settle(cluster.node('a').streams.define('jobs', {}));
    // A node that stops while its replica is still being added causes the warning too.
    await cluster.pass(1000);
    await cluster.settle(cluster.stop('c'));
    let refusals = 0;
    const late: ServerInterceptor = (input, { service, method }, next) => {
      if (service !== 'scalebus.stream-copies' || method !== 'open' || refusals > 0) return next(input);
      refusals += 1;
      throw new ClusterError('not-found', `no instance of ${service}`);
    };
    await cluster.settle(cluster.start('c', { ...withReplication(names), rpc: { serverInterceptors: [late] } }));
    await cluster.until(() => refusals > 0);
    await cluster.settle(cluster.stop('b'));
    await cluster.pass(12_000);
    assert.deepEqual(lacks(), []);
  });

  it('is logged immediately for an in-sync replica, with its node and the reason', async () => {
    const { cluster, warnings, lacks } = await start(1);
    await cluster.settle(cluster.node('a').streams.define('jobs', {}));
    await cluster.pass(1000);
    cluster.kill('c', 'reset');
    await cluster.until(() => cluster.node('a').members().length === 2);
    await cluster.pass(500);
    assert.deepEqual(lacks(), [{ stream: 'jobs', copy: 'c' }]);
    assert.match(String(warnings.find(({ copy }) => copy === 'c')?.['error']), /node c/);
  });

  it('is logged later for a replica that failed before it caught up, if it is still missing @slow', async () => {
    const { cluster, lacks } = await start(1);
    await cluster.pass(1000);
    cluster.kill('c', 'silent');
    await cluster.settle(cluster.node('a').streams.define('jobs', {}));
    await cluster.pass(20_000);
    assert.deepEqual(lacks(), [{ stream: 'jobs', copy: 'c' }]);
  });
});
