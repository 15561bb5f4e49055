import assert from 'node:assert/strict';
import { healthOf } from '../../../src/host/node-health.ts';
import { healthyDisk } from '../../../src/testing/sim-disk.ts';
import type { StreamSettings } from '../../../src/state/streams/api.ts';
import { ReplicaCluster } from './replica-cluster.ts';

const count = 12;
let nodes: ReplicaCluster;

/** Node a is the leader of a stream with `drop-oldest`, which has several files and is below its retention. */
async function begin(names: readonly string[], settings: StreamSettings = {}): Promise<void> {
  nodes = new ReplicaCluster(['a', 'b', 'c']);
  await nodes.start(...names);
  await nodes.define('a', { copies: 2, retention: { bytes: 200_000 }, ...settings });
  for (let index = 0; index < count; index += 1) await appendLarge('a');
}

const appendLarge = (node: string) => nodes.use(node, (stream) => stream.append(new Uint8Array(8000)));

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

function hasLost(node: string): boolean {
  return healthOf(nodes.cluster.node(node))
    .listRaisedWarnings()
    .some(({ kind }) => kind === 'lost');
}

describe('a replicated stream with drop-oldest', () => {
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
    for (const name of ['a', 'b']) fill(name, 0.045);
    await nodes.cluster.pass(20_000);
    assert.equal((await nodes.info('c')).home, 'c');
    await assertWhole('c');
  });

  it('keeps its records while the follower that has space restarts @slow', async () => {
    await begin(['a', 'b']);
    await nodes.stop('b');
    fill('a', 0.04);
    await nodes.cluster.pass(30_000);
    await assertWhole('a');
  });

  it('drops records when the disk is full and the follower is down @slow', async () => {
    await begin(['a', 'b']);
    await nodes.stop('b');
    fill('a', 0.01);
    await nodes.cluster.pass(20_000);
    assert.deepEqual([hasLost('a'), (await nodes.append('a', 'later')).copies], [true, 1]);
  });

  it('drops records on both replicas when neither has space, and keeps its leader @slow', async () => {
    await begin(['a', 'b']);
    for (const name of ['a', 'b']) fill(name, 0.04);
    for (let round = 0; round < 6; round += 1) {
      await nodes.cluster.pass(20_000);
      assert.deepEqual(
        [(await nodes.append('b', `${round}`.repeat(2000))).copies, (await nodes.info('b')).home],
        [2, 'a'],
      );
    }
    assert.deepEqual([hasLost('a'), hasLost('b')], [true, true]);
  });

  it('gets a leader again when all its replicas start with a full disk @slow', async () => {
    await begin(['a', 'b']);
    await nodes.stop('a', 'b');
    for (const name of ['a', 'b']) fill(name, 0.01);
    await nodes.start('a', 'b');
    await nodes.cluster.pass(60_000);
    assert.equal((await nodes.append('b', 'later')).copies, 2);
  });
});
