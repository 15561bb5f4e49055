import assert from 'node:assert/strict';
import type { ReadOptions, StreamSettings } from '../../../src/state/streams/api.ts';
import { ReplicaCluster } from './replica-cluster.ts';

describe('a reader that follows a stream while its leader changes', () => {
  const nodes = { current: undefined as ReplicaCluster | undefined };
  afterEach(() => nodes.current?.killAll());

  /** The stream has the record `old`, and its leader is `a`. The reader is on a node without data. */
  async function follow(settings: StreamSettings, options: ReadOptions): Promise<[ReplicaCluster, unknown[]]> {
    const site = (nodes.current = new ReplicaCluster(['a', 'b', 'c', 'app']));
    await site.start('a', 'b', 'c');
    await site.cluster.settle(site.cluster.start('app', { registry: site.registry }));
    await site.define('a', settings);
    await site.append('app', 'old');
    const seen: unknown[] = [];
    const stream = await site.use('app', async (opened) => opened);
    stream
      .read(options)
      .toObservable()
      .subscribe({ next: ({ value }) => seen.push(value), error: ({ code }) => seen.push(code) });
    await site.cluster.pass(500);
    return [site, seen];
  }

  for (const settings of [{ copies: 3, strict: true }, { copies: 2 }] as const) {
    for (const how of ['stops', 'is killed']) {
      it(`gets each record once when the leader ${how}, with ${JSON.stringify(settings)}`, async () => {
        const [site, seen] = await follow(settings, {});
        if (how === 'stops') await site.stop('a');
        else site.cluster.kill('a', 'reset');
        await site.append('app', 'new');
        await site.cluster.pass(1000);
        assert.deepEqual(seen, ['old', 'new']);
      });
    }
  }

  it('skips no new record, even if it had got none before the failover', async () => {
    const [site, seen] = await follow({ copies: 3, strict: true }, { from: 'new' });
    await site.cluster.settle(
      Promise.all([
        site.cluster.stop('a'),
        site.cluster
          .node('b')
          .streams.open('jobs')
          .then((stream) => stream.append('new', { id: 'new' })),
      ]),
    );
    await site.cluster.pass(1000);
    assert.deepEqual(seen, ['new']);
  });

  it('fails at once for a stream without replicas, and at its deadline if no leader comes', async () => {
    const [single, seenOfSingle] = await follow({ copies: 1 }, {});
    await single.stop('a');
    assert.deepEqual(seenOfSingle, ['old', 'unavailable']);
    single.killAll();
    const [site, seen] = await follow({ copies: 3, strict: true }, {});
    await site.stop('a', 'b', 'c');
    await site.cluster.pass(30_000);
    assert.deepEqual(seen, ['old', 'unavailable']);
  });
});
