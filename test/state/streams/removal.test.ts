import assert from 'node:assert/strict';
import { textToBytes } from '../../../src/base/text.ts';
import { healthyDisk } from '../../../src/testing/sim-disk.ts';
import type { StreamSettings } from '../../../src/state/streams/api.ts';
import { ReplicaCluster } from './replica-cluster.ts';

const strict = { copies: 2, strict: true } as const;
let nodes: ReplicaCluster;

/** Node a is the leader. A consumer has handled the only record. The `others` hold nothing. */
async function begin(settings: StreamSettings, others: readonly string[] = []): Promise<void> {
  nodes = new ReplicaCluster(['a', 'b', ...others]);
  await nodes.start('a', 'b');
  await nodes.define('a', settings);
  await nodes.use('a', (stream) => stream.append(new Uint8Array(30_000)));
  const stop = await nodes.use('a', async (stream) =>
    stream.consumer('old', { from: 'start' }).handle(() => undefined),
  );
  await nodes.cluster.pass(500);
  await nodes.cluster.settle(stop());
  if (others.length > 0) await nodes.start(...others);
}

function fill(...names: readonly string[]): void {
  for (const disk of names.map((name) => nodes.cluster.disk(name))) disk.faults.totalBytes = disk.names.usedBytes;
}

function heal(...names: readonly string[]): void {
  for (const name of names) Object.assign(nodes.cluster.disk(name).faults, healthyDisk());
}

const remove = (node = 'a') => nodes.cluster.settle(nodes.cluster.node(node).streams.remove('jobs'));

/** Node b misses the removal, and then is the leader alone. */
async function missRemoval(others: readonly string[] = []): Promise<void> {
  await begin({ copies: 2, strict: false }, others);
  for (const name of others) nodes.cluster.kill(name, 'reset');
  nodes.cluster.kill('b', 'reset');
  await remove();
  nodes.killAll();
  await nodes.start('b');
  await nodes.cluster.pass(11_000);
  assert.equal((await nodes.info('b')).home, 'b');
}

const notesOf = (node: string) =>
  nodes.cluster.node(node).parts.storage?.state.table('removed streams') ?? assert.fail();

/** Gives a node the note of a removal by an earlier release. That release stores it empty; this one adds its own name. */
async function noteEarlierRemoval(node: string, id: string, by: string): Promise<void> {
  notesOf(node).put(id, textToBytes(by));
  await nodes.cluster.pass(500);
}

async function assertGone(settings: StreamSettings): Promise<void> {
  assert.deepEqual(nodes.holders(), []);
  await nodes.define('a', settings);
  assert.deepEqual((await nodes.info('a')).consumers, []);
  await nodes.append('a', 'new');
  assert.deepEqual(await nodes.read('a'), ['new']);
}

describe('the removal of a stream', () => {
  afterEach(() => nodes.killAll());

  for (const [kind, settings] of [
    ['without copies', {}],
    ['with copies', { copies: 2, strict: false }],
    ['that is strict', strict],
  ] as const) {
    for (const [state, full, afterMs] of [
      ['is known to be full', ['a'], 6000],
      ['has just become full on all nodes', ['a', 'b'], 0],
    ] as const) {
      it(`${kind} frees a disk that ${state}, and survives a crash`, async () => {
        await begin(settings);
        fill(...full);
        await nodes.cluster.pass(afterMs);
        await remove();
        assert.deepEqual(nodes.holders(), []);
        nodes.killAll();
        await nodes.start('a', 'b');
        await nodes.cluster.pass(1000);
        await assertGone(settings);
      });
    }

    it(`${kind} works after all nodes have started with full disks`, async () => {
      await begin(settings);
      nodes.killAll();
      fill('a', 'b');
      await nodes.start('a', 'b');
      await remove('b');
      await nodes.cluster.pass(7000);
      await assertGone(settings);
    });

    for (const [afterMs, isFull] of [
      [2, false],
      [8, true],
    ] as const) {
      it(`${kind} leaves nothing behind after a crash at ${afterMs} ms${isFull ? ' on a full disk' : ''}`, async () => {
        await begin(settings);
        if (isFull) fill('a');
        void Promise.allSettled([nodes.cluster.node('a').streams.remove('jobs')]);
        await nodes.cluster.pass(afterMs);
        nodes.cluster.failPower('a');
        heal('a');
        await nodes.start('a');
        await nodes.cluster.pass(3000);
        // A removal without an answer may not have happened.
        if ((await nodes.cluster.settle(nodes.cluster.node('a').streams.list())).length > 0) await remove();
        await assertGone(settings);
      });
    }
  }

  it('by an earlier release does not leak a consumer into a new stream of the same name', async () => {
    await begin({});
    const table = nodes.cluster.node('a').parts.storage?.state.table('consumers/jobs') ?? assert.fail();
    const row = table.get('old') ?? assert.fail();
    await remove();
    assert.equal(table.size, 0);
    table.put('old', row);
    await assertGone({});
  });

  it('propagates to a replica that missed it and has become the leader', async () => {
    await missRemoval();
    await nodes.start('a');
    await nodes.cluster.pass(3000);
    await assertGone({ copies: 2, strict: false });
  });

  it('does not affect a leader that missed it and has accepted records since, even after a restart', async () => {
    await missRemoval();
    await nodes.define('b', { copies: 2, strict: false });
    const seen: unknown[] = [];
    await nodes.use('b', async (stream) =>
      stream.consumer('old', { from: 'start' }).handle(({ value }) => void seen.push(value)),
    );
    await nodes.append('b', 'new');
    await nodes.start('a');
    await nodes.cluster.pass(3000);
    assert.equal((await nodes.append('a', 'later')).copies, 2);
    await nodes.cluster.pass(2000);
    assert.deepEqual([...new Set(seen)], ['new', 'later']);
    nodes.killAll();
    await nodes.start('a', 'b');
    assert.deepEqual((await nodes.read('a')).slice(1), ['new', 'later']);
    await remove();
    await assertGone({ copies: 2, strict: false });
  });

  for (const copies of [1, 2] as const) {
    it(`during a network partition keeps the records of a new stream of that name, with copies: ${copies}`, async () => {
      await begin({ copies: 2, strict: false });
      nodes.cluster.network.faults.partition(['a'], ['b']);
      await nodes.cluster.pass(30_000);
      await remove();
      await nodes.define('a', { copies, strict: false });
      await nodes.append('a', 'new');
      nodes.cluster.network.faults.heal();
      await nodes.cluster.pass(30_000);
      // A stream without copies moves into the old one.
      assert.deepEqual((await nodes.read('b')).slice(copies === 1 ? 1 : 0), ['new']);
    });
  }

  for (const since of [[], ['since']]) {
    it(`during a network partition gives a new strict stream ${since.length > 0 ? 'the records that were taken since' : 'no old record'}`, async () => {
      await begin({ copies: 2, strict: false }, ['c']);
      nodes.cluster.network.faults.partition(['a', 'c'], ['b']);
      await nodes.cluster.pass(20_000);
      await remove();
      await nodes.define('a', strict);
      await nodes.append('a', 'new');
      for (const id of since) await nodes.append('b', id);
      nodes.cluster.network.faults.heal();
      await nodes.cluster.pass(15_000);
      const values = await nodes.read('b');
      assert.deepEqual(since.length > 0 ? values.toSpliced(1, 1) : values, ['new', ...since]);
    });
  }

  for (const [kind, settings] of [
    ['no', undefined],
    ['a copied', { copies: 2, strict: false }],
    ['a strict', strict],
  ] as const) {
    it(`preserves later records whose leader has crashed, if the other nodes have ${kind} new stream of that name`, async () => {
      await missRemoval();
      await nodes.append('b', 'since');
      nodes.killAll();
      await nodes.start('a');
      if (settings !== undefined) await nodes.define('a', settings);
      await nodes.start('b');
      await nodes.cluster.pass(15_000);
      assert.equal((await nodes.append('a', 'later')).copies, 2);
      assert.deepEqual((await nodes.read('a')).slice(1), ['since', 'later']);
      await remove();
      await assertGone({ copies: 2, strict: false });
    });
  }

  for (const [kind, settings] of [
    ['with copies', { copies: 2, strict: false }],
    ['that has become strict', strict],
  ] as const) {
    for (const crashed of [['b'], ['b', 'c']]) {
      it(`preserves the later records of a stream ${kind} after a crash of ${crashed.join(' and ')}`, async () => {
        await missRemoval(['c']);
        await nodes.start('c');
        await nodes.define('b', settings);
        await nodes.cluster.pass(2000);
        assert.equal((await nodes.append('b', 'since')).copies, 2);
        await nodes.start('a');
        for (const name of crashed) nodes.cluster.kill(name, 'reset');
        await nodes.start(...crashed.slice(1));
        await nodes.cluster.pass(15_000);
        if (crashed.length === 1) assert.deepEqual((await nodes.read('a')).slice(1), ['since']);
        await nodes.start('b');
        await nodes.cluster.pass(15_000);
        assert.equal((await nodes.append('a', 'later')).copies, 2);
        assert.deepEqual((await nodes.read('a')).slice(1), ['since', 'later']);
      });
    }

    it(`preserves the later records of a stream ${kind} whose leader requests a new replica`, async () => {
      await missRemoval(['c']);
      await nodes.start('c');
      await nodes.define('b', settings);
      await nodes.cluster.pass(2000);
      await nodes.append('b', 'since');
      await nodes.start('a');
      nodes.cluster.kill('c', 'reset');
      await nodes.cluster.pass(15_000);
      assert.equal((await nodes.append('a', 'later')).copies, 2);
      assert.deepEqual((await nodes.read('a')).slice(1), ['since', 'later']);
    });
  }

  it('propagates to a replica whose old records are from a term that the removing node missed', async () => {
    await begin({ copies: 2, strict: false }, ['c']);
    await nodes.stop('a');
    await nodes.cluster.pass(3000);
    await nodes.append('b', 'without a');
    nodes.cluster.kill('b', 'reset');
    await nodes.start('a');
    await nodes.cluster.pass(5000);
    await nodes.stop('c');
    await nodes.cluster.pass(3000);
    await remove();
    await nodes.start('b', 'c');
    await nodes.cluster.pass(3000);
    await assertGone({ copies: 2, strict: false });
  });

  for (const [kind, by, others] of [
    ['an earlier release has noted it too', '', ['a']],
    ['an earlier release has removed it, and only a node that was no replica knows that', 'd', []],
  ] as const) {
    it(`preserves later records whose leader has crashed, if ${kind}`, async () => {
      await missRemoval(['d']);
      const id = (await nodes.info('b')).id ?? assert.fail();
      await nodes.append('b', 'since');
      nodes.killAll();
      await nodes.start('d', ...others);
      await noteEarlierRemoval('d', id, by);
      await nodes.start('b');
      await nodes.cluster.pass(15_000);
      assert.deepEqual((await nodes.read('b')).slice(1), ['since']);
    });
  }

  it('by an earlier release propagates through a non-replica node to a leader with old records', async () => {
    await begin({ copies: 2, strict: false }, ['d']);
    const id = (await nodes.info('a')).id ?? assert.fail();
    nodes.killAll();
    await nodes.start('d');
    await noteEarlierRemoval('d', id, 'd');
    await nodes.start('a');
    await nodes.cluster.pass(15_000);
    assert.deepEqual(nodes.holders(), []);
  });

  it('during a network partition preserves a record that the leader acknowledged after continuing alone', async () => {
    await begin({ copies: 2, strict: false });
    nodes.cluster.network.faults.partition(['a'], ['b']);
    assert.equal((await nodes.append('a', 'waiting')).copies, 1);
    await nodes.cluster.pass(20_000);
    await remove('b');
    nodes.cluster.network.faults.heal();
    await nodes.cluster.pass(30_000);
    assert.deepEqual((await nodes.read('b')).slice(1), ['waiting']);
  });

  it('evicts the oldest of 10,000 tombstones, even after a restart', async () => {
    await begin({ copies: 2, strict: false });
    const id = (await nodes.info('a')).id ?? assert.fail();
    for (let left = 10_000; left > 0; left -= 1) notesOf('a').put(String(left), new Uint8Array());
    await nodes.stop('a', 'b');
    await nodes.start('a', 'b');
    await remove();
    const notes = notesOf('a');
    assert.deepEqual([notes.size, notes.has('10000'), notes.has(id)], [10_000, false, true]);
  });

  it('finds the oldest tombstone by timestamp, because a compacted log returns old values last', async () => {
    await begin({ copies: 2, strict: false });
    for (let age = 1; age <= 10_000; age += 1) notesOf('a').put(String(age), textToBytes(`a\n\n${20_000 - age}`));
    await remove();
    assert.deepEqual([notesOf('a').has('1'), notesOf('a').has('10000')], [true, false]);
  });

  it('frees the space but fails while a replica is down and no disk can store the tombstone', async () => {
    await begin({ copies: 2, strict: false });
    nodes.cluster.kill('b', 'reset');
    nodes.cluster.disk('a').faults.totalBytes = 1;
    await assert.rejects(remove(), { code: 'disk-full', message: /files of stream jobs are deleted/ });
    assert.deepEqual(nodes.holders(), []);
    heal('a');
    await nodes.cluster.pass(8000);
    nodes.killAll();
    await nodes.start('a', 'b');
    await nodes.cluster.pass(1000);
    await assertGone({ copies: 2, strict: false });
  });
});
