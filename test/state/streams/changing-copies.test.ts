import assert from 'node:assert/strict';
import type { StreamSettings } from '../../../src/state/streams/api.js';
import { HolderCluster } from './holder-cluster.js';

const names = ['a', 'b', 'c'];
let nodes: HolderCluster;

async function begin(copies?: 2 | 3): Promise<void> {
  nodes = new HolderCluster([...names, 'program'], copies === undefined ? {} : { copies });
  await nodes.start(...names);
}

describe('the copies of a stream', () => {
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
      { copies: 3 },
      { copies: 2, strict: true },
      { copies: 1 },
      { copies: 2 },
    ];
    for (const [index, settings] of steps.entries()) {
      await nodes.define('c', settings);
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

  it('come without a failed append', async () => {
    await begin();
    await nodes.define('a', {});
    const pauseMs = await nodes.measurePause('a', () => nodes.define('b', { copies: 3, strict: true }), 500);
    assert.ok(pauseMs < 1000, `${pauseMs} ms`);
  });

  it('stay as they are if a definition leaves them out', async () => {
    await begin();
    await nodes.define('a', { copies: 3, strict: true });
    await nodes.define('b', {});
    await nodes.cluster.settle(nodes.cluster.node('b').streams.update('jobs', { retention: { events: 5 } }));
    assert.deepEqual((await nodes.info('c')).definition, { retention: { events: 5 }, copies: 3, strict: true });
  });

  it('stay strict when a copy that missed the change has taken over', async () => {
    await begin();
    await nodes.define('a', { copies: 3 });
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

  it('do not keep another stream from collecting it through a takeover', async () => {
    await begin();
    await nodes.define('a', { copies: 3 });
    await nodes.cluster.settle(nodes.cluster.node('c').streams.define('all', { sources: [{ stream: 'jobs' }] }));
    await nodes.append('c', 'one');
    nodes.cluster.kill('a', 'reset');
    await nodes.append('c', 'two');
    await nodes.cluster.pass(3000);
    assert.deepEqual(await nodes.read('c', 'all'), ['one', 'two']);
  });

  describe('with the option copies of the nodes', () => {
    it('are that many and strict, also for a program without a data folder', async () => {
      await begin(3);
      await nodes.cluster.settle(nodes.cluster.start('program'));
      await nodes.cluster.pass(500);
      for (const node of ['program', 'a']) await nodes.define(node, { sync: 'never' });
      assert.deepEqual((await nodes.info('program')).definition, { sync: 'never', copies: 3, strict: true });
      assert.equal((await nodes.append('program', 'one')).copies, 3);
    });

    it('stay at the value of the stream', async () => {
      await begin(3);
      await nodes.define('a', { copies: 1 });
      await nodes.append('a', 'one');
      await nodes.cluster.pass(5000);
      assert.deepEqual(nodes.holders(), ['a']);
    });

    it('come when the last node has been restarted with it', async () => {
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
