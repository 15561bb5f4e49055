import assert from 'node:assert/strict';
import { must } from '../../../src/base/assert.ts';
import { healthOf } from '../../../src/host/node-health.ts';
import { healthyDisk } from '../../../src/testing/sim-disk.ts';
import { SimFile } from '../../../src/testing/sim-file.ts';
import type { StreamSettings } from '../../../src/state/streams/api.ts';
import { ReplicaCluster } from './replica-cluster.ts';

const names = ['a', 'b', 'c'];
const strictThree = { copies: 3, strict: true } as const;
let nodes: ReplicaCluster;

async function begin(settings: StreamSettings): Promise<void> {
  nodes = new ReplicaCluster(names);
  await nodes.start(...names);
  await nodes.define('a', settings);
  await nodes.append('a', 'one');
}

/** The newest file of a log on the disk of a node, and the last place at which it has a text. */
function findText(node: string, log: string, text: string): { path: string; bytes: Uint8Array; at: number } {
  const files = [...nodes.cluster.disk(node).backUp()];
  const [path, content] = must(
    files.findLast(([one]) => one.includes(log) && one.endsWith('.segment')),
    'a file',
  );
  const bytes = Buffer.from(must(content, 'its bytes'));
  assert.ok(bytes.includes(text), text);
  return { path, bytes, at: bytes.lastIndexOf(text) };
}

function damageLives(node: string): void {
  const { path, at } = findText(node, 'state', '$lives');
  const file = nodes.cluster.disk(node).names.file(path);
  file.write(Uint8Array.of(0), at);
  file.makeSafe(file.takeDirty());
}

async function appendsInTime(node: string, id: string): Promise<void> {
  const { clock } = nodes.cluster.network.machine('registry');
  const startMs = clock.now();
  await nodes.append(node, id);
  assert.ok(clock.now() - startMs < 14_000, `${clock.now() - startMs} ms`);
}

describe('the replicas of a stream', () => {
  afterEach(() => nodes.killAll());

  for (const strict of [false, true]) {
    for (const back of ['ab', 'bc']) {
      it(`recover when all were killed and only ${back} return, with strict: ${strict}`, async () => {
        await begin({ copies: 3, strict });
        nodes.killAll();
        await nodes.start(...names.filter((name) => back.includes(name)));
        await appendsInTime('b', 'two');
        assert.deepEqual(await nodes.read('b'), ['one', 'two']);
      });
    }

    it(`do not wait for a node whose disk hangs while it creates its replica, with strict: ${strict} @slow`, async () => {
      nodes = new ReplicaCluster(names);
      await nodes.start(...names);
      nodes.cluster.disk('c').faults.delayMaxMs = 1e9;
      await nodes.define('a', { copies: 3, strict });
      await nodes.append('a', 'one');
      for (const name of ['a', 'b']) nodes.cluster.kill(name, 'reset');
      await nodes.start('a', 'b');
      await appendsInTime('b', 'two');
    });

    for (const isWriting of [false, true]) {
      const when = isWriting ? 'during a write' : 'while it is idle';
      it(`replace a leader whose disk hangs ${when} and which gets an update, with strict: ${strict}`, async () => {
        await begin({ copies: 3, strict });
        const { cluster } = nodes;
        const { streams } = cluster.node('a');
        const stream = await cluster.settle(streams.open('jobs'));
        const resume = cluster.disk('a').hang();
        if (isWriting) void Promise.allSettled([stream.append('two', { id: 'two' })]);
        const updated = Promise.allSettled([streams.update('jobs', { retention: { age: '7d' } })]);
        await cluster.pass(100);
        await appendsInTime('b', 'two');
        await cluster.settle(updated, 5000);
        const { home } = await nodes.info('b');
        resume();
        await cluster.pass(5000);
        await nodes.append('a', 'three');
        const info = await nodes.info('a');
        assert.deepEqual([info.home, info.copyNodes?.length], [home, 2]);
        assert.deepEqual(await nodes.read('a'), ['one', 'two', 'three']);
      });
    }
  }

  it('recover from a restart without the node with the longest log if its disk is full', async () => {
    await begin(strictThree);
    const stream = await nodes.cluster.settle(nodes.cluster.node('a').streams.open('jobs'));
    for (const name of ['b', 'c']) nodes.cluster.kill(name, 'silent');
    void Promise.allSettled([stream.append('without a receipt')]);
    await nodes.cluster.pass(100);
    nodes.killAll();
    nodes.cluster.disk('a').faults.totalBytes = 1;
    // So the others know of the longest log before they can go on together.
    for (const name of names) await nodes.start(name);
    await appendsInTime('b', 'two');
    assert.deepEqual(await nodes.read('b'), ['one', 'two']);
  });

  it('do not promote a follower whose file was truncated while it was running', async () => {
    await begin(strictThree);
    await nodes.append('a', 'the last one');
    const { path, bytes, at } = findText('b', 'jobs', 'the last one');
    const shorter = new SimFile();
    shorter.write(bytes.subarray(0, at), 0);
    nodes.cluster.disk('b').names.set(path, shorter);
    nodes.cluster.kill('a', 'reset');
    await appendsInTime('c', 'three');
    assert.deepEqual(await nodes.read('c'), ['one', 'the last one', 'three']);
  });

  it('keep the records of the third replica when two were restored from backups and accepted new writes', async () => {
    await begin(strictThree);
    const backups = ['a', 'b'].map((name) => [name, nodes.cluster.disk(name).backUp()] as const);
    await nodes.append('a', 'two');
    await nodes.cluster.pass(6000);
    nodes.killAll();
    for (const [name, backup] of backups) nodes.cluster.disk(name).restore(backup);
    // The damage lets b go first, so the terms do not show that the leader has lost something.
    damageLives('a');
    await nodes.start('a', 'b');
    await nodes.append('a', 'three');
    assert.equal((await nodes.info('a')).home, 'b');
    await nodes.start('c');
    await nodes.cluster.pass(2000);
    assert.deepEqual(await nodes.read('c'), ['one', 'three', 'two']);
  });

  it('treat a node as corrupt only until it has received the state from a leader', async () => {
    await begin({ copies: 3, strict: false });
    await nodes.stop('b');
    damageLives('b');
    await nodes.start('b');
    await nodes.cluster.pass(1000);
    nodes.cluster.kill('a', 'reset');
    await nodes.append('c', 'two');
    assert.equal((await nodes.info('c')).home, 'b');
  });

  it('can become strict after a leader has failed in the middle of that change', async () => {
    await begin({ copies: 3, strict: false });
    const { id } = await nodes.info('a');
    const entry = { format: 1, id, home: 'a', term: '', holders: ['the replica at a'] };
    await nodes.cluster.settle(nodes.cluster.node('a').registry.put('/streams/jobs', JSON.stringify(entry)));
    nodes.cluster.kill('a', 'reset');
    await nodes.append('b', 'two');
    await nodes.define('b', strictThree);
    assert.deepEqual(await nodes.append('c', 'three'), { sequence: 3, repeated: false, copies: 2 });
  });

  it('do not acknowledge a record on a single disk while the copies option of the nodes adds the first follower @slow', async () => {
    await begin({});
    await nodes.stop(...names);
    nodes.options = { copies: 3 };
    await nodes.start(...names);
    for (const name of ['b', 'c']) nodes.cluster.disk(name).faults.delayMaxMs = 400;
    await nodes.cluster.until(() => nodes.holders().length > 1);
    assert.notEqual((await nodes.append('a', 'two')).copies, 1);
  });

  it('clear the warning about missing replicas when the stream is removed', async () => {
    await begin({});
    await nodes.stop(...names);
    nodes.options = { copies: 3 };
    await nodes.start(...names);
    nodes.registry.cutOff('a');
    const subjects = (): readonly string[] =>
      healthOf(nodes.cluster.node('a'))
        .listRaisedWarnings()
        .map(({ subject }) => subject);
    await nodes.cluster.until(() => subjects().includes('stream jobs'));
    nodes.registry.reconnect('a');
    await nodes.cluster.settle(nodes.cluster.node('a').streams.remove('jobs'));
    await nodes.cluster.pass(5000);
    assert.deepEqual(subjects(), []);
  });

  it('let another stream collect each record exactly once after the row of log generations is corrupted', async () => {
    await begin({});
    await nodes.cluster.settle(nodes.cluster.node('c').streams.define('all', { sources: [{ stream: 'jobs' }] }));
    await nodes.cluster.pass(2000);
    await nodes.stop('a');
    damageLives('a');
    await nodes.start('a');
    await nodes.append('a', 'two');
    await nodes.cluster.pass(5000);
    assert.deepEqual(await nodes.read('c', 'all'), ['one', 'two']);
  });

  it('are not replaced by a definition while the leader opens its files', async () => {
    nodes = new ReplicaCluster(names);
    await nodes.start('a');
    await nodes.define('a', {});
    await nodes.append('a', 'one');
    await nodes.stop('a');
    await nodes.start('b');
    const { faults } = nodes.cluster.disk('a');
    faults.delayMaxMs = 400;
    const starting = nodes.cluster.start('a', { data: 'data', copies: 1, registry: nodes.registry });
    const { rpc, streams } = nodes.cluster.node('b');
    await nodes.cluster.until(() => rpc.instances('scalebus.streams').some(({ node }) => node === 'a'));
    const jobs = await nodes.cluster.settle(streams.define('jobs'));
    assert.equal((await nodes.cluster.settle(jobs.info())).home, 'a');
    Object.assign(faults, healthyDisk());
    await nodes.cluster.settle(starting);
  });
});
