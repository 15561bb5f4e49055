import assert from 'node:assert/strict';
import { Pending } from '../../../src/base/pending.ts';
import { healthOf } from '../../../src/host/node-health.ts';
import { hostOf } from '../../../src/host/host-of.ts';
import { MemoryRegistry } from '../../../src/testing/memory-registry.ts';
import type { ReadOptions, StreamEvent, StreamGap, StreamSettings } from '../../../src/state/streams/api.ts';
import { ReplicaCluster } from './replica-cluster.ts';

let nodes: ReplicaCluster;

async function begin(names: readonly string[], settings: StreamSettings): Promise<void> {
  nodes = new ReplicaCluster(['a', 'b', 'c', 'd', 'e']);
  await nodes.start(...names);
  await nodes.define('a', settings);
  await nodes.append('a', 'one');
}

describe('a stream with three replicas', () => {
  afterEach(() => nodes.killAll());

  describe('and a new registry', () => {
    async function restartWithWipedA(...names: readonly string[]): Promise<void> {
      nodes.cluster.failPower(...nodes.cluster.running);
      nodes.cluster.disk('a').erase();
      nodes.options = {
        ...nodes.options,
        registry: new MemoryRegistry(nodes.cluster.network.machine('registry').clock),
      };
      await nodes.start(...names);
      await nodes.cluster.pass(12_000);
    }

    it('recovers automatically with two intact replicas and a wiped one @slow', async () => {
      await begin(['a', 'b', 'c'], { copies: 3, strict: true });
      await restartWithWipedA('a', 'b', 'c');
      assert.deepEqual(await nodes.append('a', 'two'), { sequence: 2, repeated: false, copies: 3 });
      assert.deepEqual(await nodes.read('a'), ['one', 'two']);
    });

    it('recovers if its latest follower is wiped, an earlier one is intact, and no node is down', async () => {
      nodes = new ReplicaCluster(['a', 'b', 'c']);
      await nodes.start('b', 'c');
      await nodes.define('b', { strict: true });
      await nodes.start('a');
      nodes.cluster.kill('c', 'reset');
      await nodes.append('b', 'one');
      await restartWithWipedA('a', 'b', 'c');
      assert.deepEqual(await nodes.read('a'), ['one']);
    });

    /** Only a and d have all records, and d stays away. */
    async function restartWithOldCopies(seeds: readonly string[]): Promise<void> {
      await begin(['a', 'b'], { strict: true });
      for (const [old, next] of Object.entries({ b: 'c', c: 'd' })) {
        nodes.cluster.kill(old, 'reset');
        await nodes.start(next);
        await nodes.append('a', `without ${old}`);
      }
      nodes.options = { seeds: seeds.map((name) => `${name}:7700`) };
      await restartWithWipedA('a', 'b', 'c');
    }

    for (const seeds of [['a'], ['a', 'b'], ['a', 'b', 'c', 'd']]) {
      it(`stays unavailable with two stale replicas whose only link to the newest one is wiped, with the seeds ${seeds.join()}${seeds.length === 2 ? '' : ' @slow'}`, async () => {
        await restartWithOldCopies(seeds);
        await assert.rejects(nodes.read('c'), { code: 'unavailable' });
      });
    }

    it('stays unavailable with two stale replicas while a member that they do not list is starting @slow', async () => {
      await begin(['a', 'b'], { strict: true });
      const { cluster } = nodes;
      cluster.failPower('a', 'b');
      const backups = ['a', 'b'].map((name) => ({ name, files: cluster.disk(name).backUp() }));
      await nodes.start('a', 'b');
      await nodes.append('a', 'one');
      await nodes.start('c');
      cluster.kill('b', 'reset');
      await nodes.append('a', 'two');
      cluster.failPower('a', 'c');
      for (const { name, files } of backups) cluster.disk(name).restore(files);
      nodes.options = { registry: new MemoryRegistry(cluster.network.machine('registry').clock) };
      const starting = cluster.start('c', { data: 'data', copies: 1, ...nodes.options });
      const opening = new Pending();
      const host = hostOf(cluster.node('c'));
      const use = host.use.bind(host);
      host.use = (feature) => (feature.name === 'streams' ? opening.promise.then(() => use(feature)) : use(feature));
      await nodes.start('a', 'b');
      await cluster.pass(15_000);
      assert.match(healthOf(cluster.node('a')).listRaisedWarnings()[0]?.message ?? '', /node c may have records/);
      opening.resolve();
      await cluster.settle(starting);
      assert.equal((await nodes.append('a', 'three')).sequence, 3);
      assert.deepEqual(await nodes.read('a'), ['one', 'two', 'three']);
    });

    it('is not recreated empty by a new node while a live replica waits for the others', async () => {
      await begin(['a', 'b'], { strict: true });
      await restartWithWipedA('b', 'c');
      await assert.rejects(nodes.define('c', { strict: true }), { code: 'unavailable' });
    });

    it('warns that it relied on the seed list, and keeps the records of a node that is not a seed @slow', async () => {
      await restartWithOldCopies(['a', 'b', 'c']);
      const concerns = healthOf(nodes.cluster.node('c')).listRaisedWarnings();
      await nodes.append('c', 'later');
      await nodes.start('d');
      await nodes.cluster.pass(15_000);
      assert.deepEqual(await nodes.read('c'), ['one', 'without b', 'later', 'without c']);
      assert.ok(concerns.some(({ subject }) => subject === 'end of stream jobs'));
    });
  });

  it('is reported as unavailable, rather than not found, to a new node while all its replicas are down', async () => {
    await begin(['a', 'b'], { strict: true });
    nodes.killAll();
    await nodes.start('c');
    await assert.rejects(nodes.info('c'), { code: 'unavailable' });
  });

  it('fails a read instead of ending it early on a leader that does not know it was replaced', async () => {
    await begin(['a', 'b', 'c'], { copies: 3, strict: true });
    const { faults } = nodes.cluster.network;
    const late = await nodes.cluster.settle(nodes.cluster.node('a').streams.open('jobs'));
    for (const other of ['b', 'c']) {
      faults.cut('a', other);
      faults.cut(other, 'a');
    }
    await nodes.append('b', 'two');
    const events = late.read({ untilNow: true })[Symbol.asyncIterator]();
    await assert.rejects(nodes.cluster.settle(events.next()), { code: 'unavailable' });
    faults.heal();
    await nodes.cluster.pass(15_000);
    assert.deepEqual(await nodes.read('a'), ['one', 'two']);
  });

  for (const strict of [false, true]) {
    it(`continues with two replicas, and uses the third again when it returns, with strict: ${strict}`, async () => {
      await begin(['a', 'b', 'c'], { copies: 3, strict });
      assert.deepEqual((await nodes.info('b')).copyNodes, ['b', 'c']);
      nodes.cluster.kill('a', 'reset');
      nodes.cluster.disk('a').erase();
      assert.deepEqual(await nodes.append('c', 'two'), { sequence: 2, repeated: false, copies: 2 });
      await nodes.start('a');
      assert.equal((await nodes.append('c', 'three')).copies, 3);
    });

    it(`survives the simultaneous loss of two of five nodes, with strict: ${strict}`, async () => {
      await begin(['a', 'b', 'c'], { copies: 3, strict });
      await nodes.start('d', 'e');
      for (const name of ['a', 'b']) nodes.cluster.kill(name, 'reset');
      assert.equal((await nodes.append('d', 'two')).sequence, 2);
      await nodes.cluster.pass(1000);
      assert.deepEqual(
        [await nodes.read('e'), nodes.holders()],
        [
          ['one', 'two'],
          ['c', 'd', 'e'],
        ],
      );
    });
  }

  it('does not acknowledge a record on a single disk if it is strict', async () => {
    await begin(['a', 'b', 'c'], { copies: 3, strict: true });
    await nodes.stop('b', 'c');
    const appending = nodes.use('a', (stream) => stream.append('two'));
    await assert.rejects(appending, { code: 'deadline-exceeded' });
  });

  it('makes a restored replica wait for the other node that holds the last acknowledged records @slow', async () => {
    await begin(['a', 'b', 'c'], { copies: 3, strict: true });
    const backup = nodes.cluster.disk('b').backUp();
    await nodes.stop('c');
    await nodes.append('a', 'two');
    nodes.killAll();
    nodes.cluster.disk('b').restore(backup);
    await nodes.start('b', 'c');
    await nodes.cluster.pass(15_000);
    await assert.rejects(nodes.info('b'));
    assert.match(healthOf(nodes.cluster.node('b')).listRaisedWarnings()[0]?.message ?? '', /node a may have records/);
    await nodes.start('a');
    assert.equal((await nodes.append('b', 'three')).sequence, 3);
    assert.deepEqual(healthOf(nodes.cluster.node('b')).listRaisedWarnings(), []);
  });

  it('lets the node that stopped last recover without waiting for all other replicas @slow', async () => {
    await begin(['a', 'b', 'c'], { copies: 3, strict: true });
    for (const name of ['a', 'b']) await nodes.stop(name);
    await nodes.cluster.pass(500);
    await nodes.stop('c');
    await nodes.start('a', 'c');
    assert.equal((await nodes.append('a', 'two')).sequence, 2);
  });

  it('recovers from a stale replica when all listed replicas are declared lost', async () => {
    await begin(['a', 'b', 'c'], { copies: 3, strict: true });
    await nodes.stop('c');
    await nodes.append('a', 'two');
    nodes.killAll();
    await nodes.start('c', 'd');
    for (const name of ['a', 'b']) {
      await assert.rejects(nodes.info('c'));
      await nodes.cluster.settle(nodes.cluster.node('c').registry.put(`/lost/${name}`, ''));
      await nodes.cluster.pass(1000);
    }
    assert.deepEqual(await nodes.read('d'), ['one']);
    assert.match(healthOf(nodes.cluster.node('c')).listRaisedWarnings()[0]?.message ?? '', /records from 2 on/);
  });

  it('can be defined again when every node that had it is declared lost @slow', async () => {
    await begin(['a', 'b', 'c'], { copies: 3, strict: true });
    await nodes.start('d', 'e');
    for (const name of ['a', 'b', 'c']) nodes.cluster.kill(name, 'reset');
    await nodes.cluster.pass(5000);
    const { registry } = nodes.cluster.node('d');
    await nodes.cluster.settle(Promise.all(['a', 'b', 'c'].map((name) => registry.put(`/lost/${name}`, ''))));
    await nodes.define('d', { copies: 3, strict: true });
    assert.equal((await nodes.append('e', 'new')).sequence, 1);
    assert.equal(healthOf(nodes.cluster.node('d')).listRaisedWarnings()[0]?.kind, 'lost');
  });

  it('reports the unseen records as a gap to a reader on the losing side of a merge @slow', async () => {
    await begin(['a', 'b', 'c'], { copies: 3, strict: false });
    await nodes.start('d');
    nodes.cluster.network.faults.partition(['a', 'b'], ['c', 'd']);
    await nodes.cluster.pass(12_000);
    for (const name of ['a', 'c']) await nodes.append(name, `at ${name}`);
    assert.deepEqual(await nodes.read('a'), ['one', 'at a']);
    nodes.cluster.network.faults.heal();
    await nodes.cluster.pass(15_000);
    const seen: unknown[] = [];
    await nodes.use('a', async (stream) => {
      const options = { from: { sequence: 3 }, untilNow: true, onGap: (gap: unknown) => void seen.push(gap) };
      for await (const { value } of stream.read(options)) seen.push(value);
    });
    assert.deepEqual(seen, [{ from: 2, to: 3, reason: 'merged' }, 'at a']);
  });

  it('reports a merge gap on another node too, if the reader passes its last event @slow', async () => {
    await begin(['a', 'b', 'c'], { copies: 3, strict: false });
    await nodes.start('d');
    const read = (node: string, options: ReadOptions): Promise<(StreamEvent | StreamGap)[]> =>
      nodes.use(node, async (stream) => {
        const seen: (StreamEvent | StreamGap)[] = [];
        for await (const event of stream.read({ ...options, untilNow: true, onGap: (gap) => seen.push(gap) })) {
          seen.push(event);
        }
        return seen;
      });
    nodes.cluster.network.faults.partition(['a', 'b'], ['c', 'd']);
    await nodes.cluster.pass(12_000);
    for (const name of ['a', 'c']) await nodes.append(name, `at ${name}`);
    const lasts = [(await read('a', {})).at(-1), (await read('c', {})).at(-1)] as StreamEvent[];
    nodes.cluster.network.faults.heal();
    await nodes.cluster.pass(15_000);
    const rests: unknown[] = [];
    for (const after of lasts) {
      rests.push((await read('b', { after })).map((one) => ('value' in one ? one.value : one)));
    }
    assert.deepEqual(rests, [[{ from: 1, to: 3, reason: 'merged' }, 'at a'], ['at a']]);
    await assert.rejects(read('b', { after: { sequence: 0, timeMs: 0 } }), { code: 'invalid-options' });
  });

  describe('acknowledges appends again @slow', () => {
    const faults: Record<string, readonly [limitMs: number, (name: string) => unknown]> = {
      'a graceful shutdown': [1000, (name) => nodes.stop(name)],
      'a kill': [3000, (name) => nodes.cluster.kill(name, 'reset')],
      'a cut': [10_000, (name) => nodes.cluster.network.faults.isolate(name)],
      'a pause': [10_000, (name) => nodes.cluster.network.machine(name).loop.stall(30_000, 'timer')],
    };
    for (const [fault, [limitMs, cause]] of Object.entries(faults)) {
      for (const name of ['a', 'b']) {
        it(`within ${limitMs} ms after ${fault} of ${name}`, async () => {
          await begin(['a', 'b', 'c'], { copies: 3, strict: true });
          const pauseMs = await nodes.measurePause('c', () => cause(name), 1000);
          assert.ok(pauseMs <= limitMs, `${pauseMs} ms`);
        });
      }
    }
  });

  for (const [copies, name] of [
    [2, 'a'],
    [2, 'b'],
    [3, 'a'],
    [3, 'b'],
  ] as const) {
    it(`does not wait for a slow new replica when ${name} stops, with ${copies} replicas @slow`, async () => {
      await begin(['a', 'b', 'c'].slice(0, copies), { copies, strict: true });
      for (let index = 0; index < 12; index += 1) await nodes.use('a', (one) => one.append(new Uint8Array(900_000)));
      await nodes.start('d');
      // With two replicas, d is the only second disk. A receipt may need three of its writes and syncs in a row: the end of the filling, the
      // term and the record. These six delays must fit into the limit.
      nodes.cluster.disk('d').faults.delayMaxMs = copies === 2 ? 120 : 300;
      const { clock } = nodes.cluster.network.machine('registry');
      const startMs = clock.now();
      const stop = async (): Promise<void> => {
        await nodes.stop(name);
        await nodes.cluster.until(() => nodes.holders().includes('d'));
        assert.ok(copies === 3 || clock.now() - startMs > 1000, 'the new copy is slow');
      };
      const pauseMs = await nodes.measurePause('d', stop, 1000);
      assert.ok(pauseMs <= 1000, `${pauseMs} ms`);
    });
  }
});
