import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { ClusterError, readField } from '../../../src/base/errors.ts';
import { healthOf } from '../../../src/host/node-health.ts';
import type { AppendOptions, StreamDefinition } from '../../../src/state/streams/api.ts';
import { StreamLeader } from '../../../src/state/streams/stream-leader.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

/** The indexes have capacity for about 150 entries. */
async function start(definition: StreamDefinition, names = ['a']) {
  const cluster = new SimCluster(1, names);
  cluster.readHeap = () => ({ liveBytes: 0, limitBytes: 75_000 });
  await cluster.startAll({ data: 'data', copies: 1 });
  await cluster.settle(cluster.node('a').streams.define('s', definition));
  /** Resolves with the sequence or the error code of each record. */
  const append = async (all: readonly AppendOptions[], name = 's'): Promise<unknown[]> => {
    const stream = await cluster.settle(cluster.node('a').streams.open(name));
    const results = await cluster.settle(Promise.allSettled(all.map((options) => stream.append(0, options))));
    return results.map((one) => (one.status === 'fulfilled' ? one.value.sequence : readField(one.reason, 'code')));
  };
  const read = async (): Promise<number[]> => {
    const sequences: number[] = [];
    const stream = await cluster.node('a').streams.open('s');
    for await (const { sequence } of stream.read({ from: 'start', untilNow: true })) sequences.push(sequence);
    return sequences;
  };
  const restart = async (): Promise<void> => {
    await cluster.settle(cluster.stop('a'));
    await cluster.startAll({ data: 'data', copies: 1 });
  };
  const concerns = (node = 'a'): string[] =>
    healthOf(cluster.node(node))
      .listRaisedWarnings()
      .map(({ subject }) => subject)
      .filter((subject) => subject.includes('index'));
  return { cluster, append, read: () => cluster.settle(read()), restart, concerns };
}

const times = <Item>(length: number, create: (index: number) => Item): Item[] =>
  Array.from({ length }, (_, index) => create(index));
const flood = times(200, (index) => ({ topic: `/new/${index}` }));

describe('a stream with more topics or ids than the heap has capacity for', () => {
  it('keeps the newest record of every topic, also after a restart', async () => {
    const { append, read, restart, concerns } = await start({ retention: { eventsPerTopic: 1 } });
    await append([{ topic: '/busy' }, { topic: '/quiet' }, ...flood, { topic: '/busy' }]);
    for (let round = 0; round < 2; round += 1) {
      assert.deepEqual(concerns(), ['the index of topics of stream s']);
      assert.deepEqual(
        await read(),
        times(202, (index) => index + 2),
      );
      await restart();
    }
  });

  it('keeps the earlier records of an evicted topic that gets a new one', async () => {
    const { append, read } = await start({ retention: { eventsPerTopic: 2 } });
    await append([{ topic: '/old' }, ...flood, { topic: '/old' }]);
    assert.equal((await read())[0], 1);
    await append([{ topic: '/old' }]);
    assert.equal((await read())[0], 2);
  });

  it('also limits the index of a follower', async () => {
    const { append, concerns } = await start({ copies: 2, strict: false, retention: { eventsPerTopic: 1 } }, [
      'a',
      'b',
    ]);
    await append(flood);
    assert.deepEqual(concerns('b'), ['the index of topics of stream s']);
  });

  for (const copies of [1, 2] as const) {
    it(`evaluates the expect option exactly and in order, with copies: ${copies}`, async () => {
      const { append, concerns } = await start({ copies }, ['a', 'b'].slice(0, copies));
      await append(flood.map(({ topic }) => ({ topic, expect: 0 })));
      assert.deepEqual(concerns(), ['the index for expect of stream s']);
      const results = await append([
        { topic: '/new/0', expect: 0 },
        { topic: '/new/1', expect: 2 },
        { topic: '/new/1', expect: 2 },
        { topic: '/new/2' },
        { topic: '/new/2', expect: 3 },
        { topic: '/other', expect: 0 },
      ]);
      assert.deepEqual(results, ['conflict', 201, 'conflict', 202, 'conflict', 203]);
    });
  }

  it('evicts its own oldest ids, and none of a smaller stream', async () => {
    const { cluster, append, concerns } = await start({});
    await cluster.settle(cluster.node('a').streams.define('small', {}));
    const long = times(10, (index) => ({ id: `${'x'.repeat(8000)}${index}` }));
    await append(long, 'small');
    await append(times(200, (index) => ({ id: `${index}` })));
    assert.deepEqual(await append([{ id: '199' }, { id: '0' }]), [200, 201]);
    assert.deepEqual(
      await append(long, 'small'),
      times(10, (index) => index + 1),
    );
    assert.deepEqual(concerns(), ['the index of ids of stream s']);
    await cluster.settle(cluster.node('a').streams.remove('s'));
    await append(
      times(120, (index) => ({ id: `${index}` })),
      'small',
    );
    assert.deepEqual(concerns(), []);
  });
});

describe('a stream that fails to open after it has read its index', () => {
  afterEach(() => mock.restoreAll());

  for (const copies of [1, 2] as const) {
    it(`releases the capacity of the index, with copies: ${copies}`, async () => {
      const { cluster } = await start({}, ['a', 'b'].slice(0, copies));
      const release = mock.method(StreamLeader.prototype, 'releaseIndexes');
      const step = mock.method(StreamLeader.prototype, 'setGenerations');
      step.mock.mockImplementationOnce(() => {
        throw new ClusterError('disk-failed', 'the disk has failed');
      });
      const defining = cluster.node('a').streams.define('t', { copies, retention: { eventsPerTopic: 1 } });
      await cluster.settle(Promise.allSettled([defining]));
      assert.ok(release.mock.calls.some((call) => call.this === step.mock.calls[0]?.this));
    });
  }
});
