import assert from 'node:assert/strict';
import { healthOf } from '../../../src/host/node-health.ts';
import { SimFile } from '../../../src/testing/sim-file.ts';
import type { StreamSettings } from '../../../src/state/streams/api.ts';
import { ReplicaCluster } from './replica-cluster.ts';

const names = ['a', 'b', 'c'];
const removals = { 'its files': /jobs.*\.segment$/, 'the whole folder': /./ };
let nodes: ReplicaCluster;

/** True if a file of the stream itself, not of its repairs, has this text. */
function hasRecord(node: string, text: string): boolean {
  const files = [...nodes.cluster.disk(node).backUp()].filter(([path]) => /stream.*jobs/.test(path));
  return files.some(([, bytes]) => bytes !== undefined && Buffer.from(bytes).includes(text));
}

async function begin(settings: StreamSettings): Promise<void> {
  nodes = new ReplicaCluster(names);
  await nodes.start(...names);
  await nodes.define('a', { copies: 3, strict: false, ...settings });
  await nodes.append('a', 'the first');
}

describe('a stream whose files are deleted under a running node', () => {
  afterEach(() => nodes.killAll());

  for (const [what, pattern] of Object.entries(removals)) {
    for (const strict of [true, false]) {
      const slow = strict ? '' : ' @slow';

      it(`fails over from a leader that has lost ${what}, and resyncs it, with strict: ${strict}${slow}`, async () => {
        await begin({ strict });
        nodes.cluster.disk('a').remove(pattern);
        const pauseMs = await nodes.measurePause('b', () => undefined, 3000);
        assert.ok(pauseMs < 3000, `${pauseMs} ms`);
        assert.notEqual((await nodes.info('b')).home, 'a');
        assert.equal((await nodes.read('b'))[0], 'the first');
        await nodes.cluster.pass(8000);
        assert.equal((await nodes.append('b', 'the last')).copies, 3);
        assert.ok(hasRecord('a', 'the first') && hasRecord('a', 'the last'));
      });

      it(`resyncs an idle follower that has lost ${what}, with strict: ${strict} @slow`, async () => {
        await begin({ strict });
        nodes.cluster.disk('b').remove(pattern);
        await nodes.cluster.pass(20_000);
        assert.ok(hasRecord('b', 'the first'));
        assert.deepEqual((await nodes.info('c')).copyNodes, ['b', 'c']);
      });
    }
  }

  it('serves every record to a reader before the leader has noticed anything', async () => {
    await begin({ strict: true });
    await nodes.cluster.pass(1500);
    nodes.cluster.disk('a').remove(removals['its files']);
    assert.deepEqual(await nodes.read('b'), ['the first']);
  });

  it('keeps every record if two replicas lose different files @slow', async () => {
    await begin({ strict: true, copies: 2, retention: { bytes: 1_000_000 } });
    const { copy = '' } = await nodes.info('a');
    const filler = 'x'.repeat(200_000);
    await nodes.use('a', (stream) => stream.append(filler));
    await nodes.append('a', 'the second');
    await nodes.cluster.pass(2000);
    for (const [node, text] of [
      ['a', 'the first'],
      [copy, 'the second'],
    ] as const) {
      const disk = nodes.cluster.disk(node);
      const files = [...disk.backUp()].filter(
        ([path, bytes]) => path.includes('jobs') && Buffer.from(bytes ?? []).includes(text),
      );
      for (const [path] of files) disk.names.delete(path);
      assert.deepEqual(
        ['the first', 'the second'].filter((one) => !hasRecord(node, one)),
        [text],
      );
    }
    await nodes.cluster.pass(40_000);
    assert.deepEqual(await nodes.read('c'), ['the first', filler, 'the second']);
    for (const node of ['a', copy]) assert.ok(!nodes.holders().includes(node) || hasRecord(node, 'the second'));
  });

  for (const strict of [true, false]) {
    it(`shows a gap and reuses no sequence if all replicas lose their files, with strict: ${strict} @slow`, async () => {
      await begin({ strict });
      await nodes.cluster.pass(2000);
      for (const name of names) nodes.cluster.disk(name).remove(removals['its files']);
      await nodes.cluster.pass(25_000);
      assert.deepEqual(await nodes.append('b', 'the last'), { sequence: 2, repeated: false, copies: 3 });
      assert.deepEqual(await nodes.read('b'), ['gap', 'the last']);
    });
  }

  it('reports the loss if it has no follower, and keeps later records', async () => {
    await begin({ copies: 1 });
    nodes.cluster.disk('a').remove(/./);
    assert.deepEqual(await nodes.read('a'), ['gap']);
    assert.ok(
      healthOf(nodes.cluster.node('a'))
        .listRaisedWarnings()
        .some(({ kind }) => kind === 'lost'),
    );
    await nodes.append('a', 'the last');
    await nodes.stop('a');
    await nodes.start('a');
    assert.deepEqual(await nodes.read('a'), ['gap', 'the last']);
  });
});

const filler = 'x'.repeat(200_000);

function segmentsOf(node: string): readonly string[] {
  return nodes.cluster
    .disk(node)
    .names.filePaths.filter((path) => /stream.*jobs.*\.segment$/.test(path))
    .toSorted();
}

function hasLoss(node: string): boolean {
  return healthOf(nodes.cluster.node(node))
    .listRaisedWarnings()
    .some(({ kind }) => kind === 'lost');
}

async function beginWithFiles(settings: StreamSettings): Promise<void> {
  await begin({ ...settings, retention: { bytes: 1_000_000 } });
  await nodes.use('a', (stream) => stream.append(filler));
  await nodes.append('a', 'the second');
  await nodes.cluster.pass(500);
}

function removeOldest(node: string): void {
  const [oldest = '', ...others] = segmentsOf(node);
  assert.ok(others.length > 0);
  nodes.cluster.disk(node).remove(new RegExp(oldest));
  assert.ok(!hasRecord(node, 'the first'));
}

describe('a stream whose oldest file is deleted while its node is down', () => {
  afterEach(() => nodes.killAll());

  for (const [hit, how] of [
    [['b'], 'stop'],
    [['a'], 'kill'],
    [['a', 'b'], 'stop of all'],
  ] as const) {
    it(`is resynced on ${hit.join(' and ')} after a ${how} @slow`, async () => {
      await beginWithFiles({ strict: true });
      const away = how === 'stop of all' ? names : hit;
      if (how === 'kill') nodes.cluster.kill('a', 'reset');
      else await nodes.stop(...away);
      for (const node of hit) removeOldest(node);
      await nodes.start(...away);
      assert.deepEqual(await nodes.read('c'), ['the first', filler, 'the second']);
      await nodes.cluster.pass(15_000);
      assert.deepEqual(
        names.filter((node) => hasRecord(node, 'the first')),
        names,
      );
      assert.equal((await nodes.append('c', 'the last')).copies, 3);
    });
  }

  for (const copies of [1, 3] as const) {
    it(`shows a gap and continues if no replica has the file, with ${copies} replicas @slow`, async () => {
      await beginWithFiles({ copies, strict: copies > 1 });
      await nodes.stop(...names);
      for (const node of names.slice(0, copies)) removeOldest(node);
      await nodes.start(...names);
      await nodes.cluster.pass(15_000);
      assert.equal((await nodes.append('b', 'the last')).sequence, 4);
      const seen = await nodes.read('b');
      assert.deepEqual([seen[0], ...seen.slice(-2)], ['gap', 'the second', 'the last']);
      assert.ok(names.some(hasLoss));
    });
  }
});

describe('a stream whose file is replaced under a running node', () => {
  afterEach(() => nodes.killAll());

  function replace(node: string, path: string, bytes: Uint8Array): void {
    const file = new SimFile();
    file.write(bytes, 0);
    file.makeSafe(file.takeDirty());
    nodes.cluster.disk(node).names.set(path, file);
  }

  const bytesOf = (node: string, path: string): Uint8Array =>
    nodes.cluster.disk(node).backUp().get(path) ?? new Uint8Array();

  for (const node of ['a', 'b']) {
    it(`confirms no record on ${node} that only the old file has @slow`, async () => {
      await begin({ strict: true });
      const path = segmentsOf(node).at(-1) ?? '';
      replace(node, path, bytesOf(node, path));
      const { copies } = await nodes.append('c', 'the second');
      assert.ok(names.filter((one) => hasRecord(one, 'the second')).length >= (copies ?? 3));
      await nodes.cluster.pass(8000);
      assert.ok(hasRecord(node, 'the first') && hasRecord(node, 'the second'));
    });
  }

  const changes = {
    'a shorter one': (bytes: Uint8Array) => bytes.slice(0, 128),
    'one of the same size': (bytes: Uint8Array) => new Uint8Array(bytes.length),
  };
  for (const [what, change] of Object.entries(changes)) {
    it(`is resynced if an old file has become ${what} @slow`, async () => {
      await beginWithFiles({ strict: true });
      const [path = ''] = segmentsOf('b');
      replace('b', path, change(bytesOf('b', path)));
      await nodes.cluster.pass(20_000);
      assert.ok(hasRecord('b', 'the first'));
    });
  }
});
