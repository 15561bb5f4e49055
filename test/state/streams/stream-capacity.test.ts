import assert from 'node:assert/strict';
import { readField } from '../../../src/base/errors.ts';
import type { StreamDefinition } from '../../../src/state/streams/api.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

const patterns = (count: number, length = 1): string[] =>
  Array.from({ length: count }, (_, index) => `/${'x'.repeat(length)}/${index}`);

async function start(names: readonly string[]) {
  const cluster = new SimCluster(1, names);
  const heap = { liveBytes: 0, limitBytes: 200_000 };
  cluster.readHeap = () => ({ ...heap });
  await cluster.startAll({ data: 'data', copies: 1 });
  const define = (name: string, definition: StreamDefinition = {}, node = 'a'): Promise<unknown> =>
    cluster.settle(
      cluster
        .node(node)
        .streams.define(name, definition)
        .then(
          () => 'defined',
          (error: unknown) => readField(error, 'code'),
        ),
    );
  const restart = async (): Promise<readonly string[]> => {
    await cluster.settle(cluster.stop('a'));
    await cluster.startAll({ data: 'data', copies: 1 });
    return (await cluster.settle(cluster.node('a').streams.list())).map(({ name }) => name);
  };
  return { cluster, heap, define, restart };
}

describe('the streams of a node', () => {
  it('are rejected when heap capacity is exhausted, even if defined concurrently, but stored ones still open', async () => {
    const { cluster, heap, define, restart } = await start(['a']);
    const { streams } = cluster.node('a');
    const all = await cluster.settle(Promise.allSettled(patterns(8).map((_, index) => streams.define(`s${index}`))));
    assert.equal(all.filter(({ status }) => status === 'fulfilled').length, 5);
    await assert.rejects(cluster.settle(streams.define('more')), { code: 'overloaded', message: /max-old-space-size/ });
    await assert.rejects(cluster.settle(streams.update('s0', { topics: patterns(100) })), { code: 'overloaded' });
    await cluster.settle(streams.remove('s4'));
    assert.deepEqual([await define('s0'), await define('more')], ['defined', 'defined']);
    heap.limitBytes /= 2;
    assert.deepEqual(await restart(), ['more', 's0', 's1', 's2', 's3']);
    await cluster.settle(cluster.node('a').streams.update('s0', { retention: { events: 1 } }));
    assert.equal(await define('last'), 'overloaded');
  });

  it('are charged for the segments of their patterns', async () => {
    const { define } = await start(['a']);
    assert.equal(await define('deep', { topics: [`/a,b,c,d/a,b,c,d/a,b${'/x'.repeat(24)}/*`] }), 'overloaded');
  });

  it('share heap capacity with the program and with replicas of streams from other nodes', async () => {
    const { cluster, heap, define } = await start(['a', 'b']);
    for (const name of ['s0', 's1', 's2']) await define(name, { copies: 2, strict: false }, 'b');
    await cluster.pass(3000);
    heap.liveBytes = 170_000;
    assert.equal(await define('own'), 'overloaded');
    heap.liveBytes = 0;
    assert.deepEqual(
      [await define('s3'), await define('s4'), await define('s5')],
      ['defined', 'defined', 'overloaded'],
    );
  });

  it('store nothing of a definition that is too large to send to the other nodes', async () => {
    const { cluster, heap, define, restart } = await start(['a']);
    heap.limitBytes = 2 ** 28;
    const long = { topics: patterns(100, 200) };
    assert.deepEqual([await define('short'), await define('long', long)], ['defined', 'too-large']);
    await assert.rejects(cluster.settle(cluster.node('a').streams.update('short', long)), { code: 'too-large' });
    assert.deepEqual(await restart(), ['short']);
  });
});
