import assert from 'node:assert/strict';
import { healthyDisk } from '../../../src/testing/sim-disk.ts';
import type { StreamSettings } from '../../../src/state/streams/api.ts';
import { ReplicaCluster } from './replica-cluster.ts';

const count = 12;
let nodes: ReplicaCluster;

/** Node a is the leader of a stream that has several files and is below its retention. */
async function begin(names: readonly string[], settings: StreamSettings = {}, recordBytes = 8000): Promise<void> {
  nodes = new ReplicaCluster(['a', 'b', 'c']);
  await nodes.start(...names);
  await nodes.define('a', { copies: 2, strict: false, retention: { bytes: 25 * recordBytes }, ...settings });
  const record = new Uint8Array(recordBytes);
  for (let index = 0; index < count; index += 1) await nodes.use('a', (stream) => stream.append(record));
}

/** Leaves a share of the disk free. Below 0.05 it is nearly full, and below 0.02 it refuses records. */
function fill(node: string, freeShare: number): void {
  const { faults, names } = nodes.cluster.disk(node);
  faults.totalBytes = Math.ceil(names.usedBytes / (1 - freeShare));
}

function free(node: string): void {
  Object.assign(nodes.cluster.disk(node).faults, healthyDisk());
}

async function assertWhole(node: string): Promise<void> {
  const values = await nodes.read(node);
  assert.deepEqual([(await nodes.info(node)).first, values.length], [1, count]);
}

describe('a replicated stream on full disks, on nodes without `copies`', () => {
  afterEach(() => nodes.killAll());

  for (const freeShare of [0.04, 0]) {
    it(`loses nothing on a new replica after its leader had ${freeShare} of its disk free @slow`, async () => {
      await begin(['a', 'b']);
      fill('a', freeShare);
      await nodes.cluster.pass(20_000);
      free('a');
      await nodes.start('c');
      await nodes.stop('b');
      await nodes.cluster.pass(5000);
      await nodes.start('b');
      await nodes.cluster.pass(5000);
      await assertWhole('c');
    });
  }

  it('loses nothing when a follower that was nearly full takes over @slow', async () => {
    await begin(['a', 'b']);
    fill('b', 0.04);
    await nodes.cluster.pass(20_000);
    free('b');
    await nodes.stop('a');
    await assertWhole('b');
  });

  it('moves its leader to the one of two followers that has space @slow', async () => {
    await begin(['a', 'b', 'c'], { copies: 3 });
    for (const name of ['a', 'b']) fill(name, 0.01);
    await nodes.cluster.pass(6000);
    await nodes.append('c', 'later');
    await nodes.cluster.pass(20_000);
    assert.equal((await nodes.info('c')).home, 'c');
    assert.equal((await nodes.read('c')).length, count + 1);
  });

  it('refuses appends and keeps its records while the follower is down @slow', async () => {
    await begin(['a', 'b']);
    await nodes.stop('b');
    fill('a', 0.01);
    await nodes.cluster.pass(20_000);
    await assert.rejects(nodes.append('a', 'refused'), { code: 'disk-full' });
    await assertWhole('a');
  });

  it('keeps its records when no replica has space, until its retention is lowered @slow', async () => {
    // The reserve is a share of the disk, so the disk must be large enough for it to hold the new definition.
    await begin(['a', 'b'], {}, 500_000);
    for (const name of ['a', 'b']) fill(name, 0.015);
    await nodes.cluster.pass(20_000);
    await assert.rejects(nodes.append('b', 'refused'), { code: 'disk-full' });
    await assertWhole('b');
    await nodes.cluster.settle(nodes.cluster.node('b').streams.update('jobs', { retention: { events: 1 } }));
    await nodes.cluster.pass(30_000);
    assert.equal((await nodes.append('b', 'later')).copies, 2);
  });

  describe('after all its replicas have started with a full disk @slow', () => {
    beforeEach(async () => {
      await begin(['a', 'b']);
      await nodes.stop('a', 'b');
      for (const name of ['a', 'b']) fill(name, 0.01);
      await nodes.start('a', 'b');
      await nodes.cluster.pass(60_000);
    });

    it('has all its records when there is space again', async () => {
      for (const name of ['a', 'b']) free(name);
      await nodes.cluster.pass(30_000);
      await assertWhole('b');
    });

    it('can be removed', async () => {
      await nodes.cluster.settle(nodes.cluster.node('b').streams.remove('jobs'));
      await nodes.cluster.pass(30_000);
      assert.deepEqual(nodes.holders(), []);
    });
  });
});
