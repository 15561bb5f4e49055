import assert from 'node:assert/strict';
import type { StreamSettings } from '../../../src/state/streams/api.ts';
import { ReplicaCluster } from './replica-cluster.ts';

const names = ['a', 'b', 'c'];
let nodes: ReplicaCluster;

async function begin(copies?: 2 | 3): Promise<void> {
  nodes = new ReplicaCluster([...names, 'program'], copies === undefined ? {} : { copies });
  await nodes.start(...names);
}

describe('the replicas of a stream', () => {
  afterEach(() => nodes.killAll());

  it('change while it runs, and it keeps its id, records and consumers', async () => {
    await begin();
    await nodes.define('a', {});
    await nodes.append('b', 'first');
    await nodes.use('b', (stream) => stream.consumer('worker').acknowledge(1));
    const { id } = await nodes.info('b');
    const steps: readonly StreamSettings[] = [
      { copies: 3, strict: true },
      { copies: 2, strict: false },
      { copies: 3, strict: false },
      { copies: 2, strict: true },
      { copies: 1 },
      { copies: 2, strict: false },
    ];
    for (const [index, settings] of steps.entries()) {
      await nodes.cluster.settle(nodes.cluster.node('c').streams.update('jobs', settings));
      await nodes.cluster.pass(500);
      const { copies } = settings;
      assert.deepEqual(await nodes.append('b', `${index}`), { sequence: index + 2, repeated: false, copies });
      assert.equal(nodes.holders().length, copies);
      assert.equal((await nodes.info('b')).definition.strict ?? false, settings.strict ?? false);
    }
    await nodes.stop('a');
    await nodes.cluster.pass(500);
    const after = await nodes.info('b');
    assert.deepEqual([after.id, after.consumers?.[0]?.position, after.next], [id, 2, 8]);
  });

  it('get no record twice from a backup that is older than they are', async () => {
    await begin();
    await nodes.define('a', {});
    await nodes.append('a', 'one');
    const backup = nodes.cluster.disk('a').backUp();
    await nodes.define('a', { copies: 3, strict: true });
    await nodes.append('a', 'two');
    nodes.cluster.kill('a', 'reset');
    nodes.cluster.disk('a').restore(backup);
    await nodes.append('b', 'three');
    await nodes.start('a');
    await nodes.cluster.pass(2000);
    assert.deepEqual(await nodes.read('a'), ['one', 'two', 'three']);
    assert.deepEqual((await nodes.info('a')).copyNodes, ['a', 'c']);
  });

  it('are added without a failed append', async () => {
    await begin();
    await nodes.define('a', {});
    const pauseMs = await nodes.measurePause('a', () => nodes.define('b', { copies: 3, strict: true }), 500);
    assert.ok(pauseMs < 1000, `${pauseMs} ms`);
  });

  it('follow a resource file @slow', async () => {
    await begin(3);
    const { resources } = nodes.cluster.node('b');
    for (const [fields, copies] of [
      ['', 3],
      [', copies: 2', 2],
      [', copies: 3', 3],
    ] as const) {
      await nodes.cluster.settle(
        resources.apply([{ file: 'jobs.yaml', text: `{ kind: stream, name: jobs${fields} }` }]),
      );
      await nodes.cluster.pass(3000);
      assert.deepEqual((await nodes.info('c')).definition, { copies, strict: true });
    }
  });

  it('make it strict, unless it has chosen otherwise', async () => {
    await begin();
    const define = async (name: string, ...steps: readonly StreamSettings[]): Promise<unknown> => {
      const { streams } = nodes.cluster.node('a');
      for (const settings of steps) await nodes.cluster.settle(streams.define(name, settings));
      await nodes.cluster.pass(1000);
      return (await nodes.use('a', (stream) => stream.info(), name)).definition.strict;
    };
    assert.equal(await define('new', { copies: 2 }), true);
    assert.equal(await define('raised', {}, { copies: 3 }), true);
    assert.equal(await define('unsynced', { copies: 2, sync: 'interval' }), undefined);
    assert.equal(await define('chosen', { copies: 2, strict: false }, { copies: 3 }), undefined);
    await define('split', { copies: 2, strict: false, partitions: 2 });
    assert.equal(await define('split.part-1'), undefined);
  });

  it('stay unchanged if a definition omits them', async () => {
    await begin();
    await nodes.define('a', { copies: 3, strict: true });
    await nodes.define('b', {});
    await nodes.cluster.settle(nodes.cluster.node('b').streams.update('jobs', { retention: { events: 5 } }));
    assert.deepEqual((await nodes.info('c')).definition, { retention: { events: 5 }, copies: 3, strict: true });
  });

  it('stay strict when a follower that missed the change has taken over @slow', async () => {
    await begin();
    await nodes.define('a', { copies: 3, strict: false });
    await nodes.append('a', 'one');
    nodes.cluster.kill('c', 'reset');
    await nodes.define('a', { strict: true });
    await nodes.append('a', 'two');
    nodes.killAll();
    await nodes.start('c');
    await nodes.cluster.pass(11_000);
    await nodes.append('c', 'meanwhile');
    await nodes.start('a', 'b');
    await nodes.cluster.pass(3000);
    assert.deepEqual(await nodes.read('c'), ['one', 'two', 'meanwhile']);
    assert.equal((await nodes.info('c')).definition.strict, true);
  });

  it('let another stream use it as a source across a failover', async () => {
    await begin();
    await nodes.define('a', { copies: 3, strict: false });
    await nodes.cluster.settle(nodes.cluster.node('c').streams.define('all', { sources: [{ stream: 'jobs' }] }));
    await nodes.append('c', 'one');
    nodes.cluster.kill('a', 'reset');
    await nodes.append('c', 'two');
    await nodes.cluster.pass(3000);
    assert.deepEqual(await nodes.read('c', 'all'), ['one', 'two']);
  });

  it('let it run on an edge, whose hub gets each record once across a failover', async () => {
    const key = 'the secret key of the edge';
    nodes = new ReplicaCluster([...names, 'hub'], { label: 'site', edge: { name: 'site', hub: ['hub:7700'], key } });
    const hub = { data: 'data', label: 'hub', seeds: [], accounts: { site: key } };
    await nodes.cluster.settle(nodes.cluster.start('hub', hub));
    const sources = [{ edge: '*', stream: 'jobs' }];
    await nodes.cluster.settle(nodes.cluster.node('hub').streams.define('all', { sources }));
    await nodes.start(...names);
    await nodes.define('a', { copies: 3, strict: false });
    await nodes.append('c', 'one');
    await nodes.cluster.pass(1000);
    nodes.cluster.kill('a', 'reset');
    await nodes.append('c', 'two');
    await nodes.cluster.pass(3000);
    assert.deepEqual(await nodes.read('hub', 'all'), ['one', 'two']);
  });

  describe('with the option copies of the nodes', () => {
    it('match that number and are strict, also for a program without a data directory', async () => {
      await begin(3);
      await nodes.cluster.settle(nodes.cluster.start('program'));
      await nodes.cluster.pass(500);
      for (const node of ['program', 'a']) await nodes.define(node, { sync: 'never' });
      assert.deepEqual((await nodes.info('program')).definition, { sync: 'never', copies: 3, strict: true });
      assert.equal((await nodes.append('program', 'one')).copies, 3);
    });

    it("follow the stream's own value if it has one @slow", async () => {
      await begin(3);
      await nodes.define('a', { copies: 1 });
      await nodes.append('a', 'one');
      await nodes.cluster.pass(5000);
      assert.deepEqual(nodes.holders(), ['a']);
    });

    it('are added to a large stream while it acknowledges appends, and it becomes strict afterwards @slow', async () => {
      await begin();
      await nodes.define('a', {});
      for (let count = 0; count < 4; count += 1) await nodes.use('a', (one) => one.append(new Uint8Array(900_000)));
      nodes.options = { copies: 3 };
      for (const name of names) {
        await nodes.stop(name);
        await nodes.start(name);
      }
      for (const name of ['b', 'c']) nodes.cluster.disk(name).faults.delayMaxMs = 200;
      while ((await nodes.info('a')).definition.copies === undefined) await nodes.cluster.pass(200);
      assert.equal((await nodes.append('a', 'meanwhile')).copies, 1);
      await nodes.cluster.pass(15_000);
      assert.deepEqual((await nodes.info('b')).definition, { copies: 3, strict: true });
    });

    it('are added when the last node has been restarted with the option @slow', async () => {
      await begin();
      await nodes.define('a', {});
      await nodes.append('a', 'one');
      for (const copies of [2, 3] as const) {
        nodes.options = { copies };
        for (const name of names) {
          await nodes.stop(name);
          await nodes.start(name);
          await nodes.define(name, {});
        }
        await nodes.cluster.pass(3000);
        assert.deepEqual((await nodes.info('b')).definition, { copies, strict: true });
      }
      nodes.cluster.kill('a', 'reset');
      assert.deepEqual(await nodes.append('b', 'one'), { sequence: 1, repeated: true, copies: 2 });
    });
  });
});
