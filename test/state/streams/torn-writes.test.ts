import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { must } from '../../../src/base/assert.ts';
import { ClusterError } from '../../../src/base/errors.ts';
import type { StreamSettings } from '../../../src/state/streams/api.ts';
import { HeldStream } from '../../../src/state/streams/replication/held-stream.ts';
import type { DiskBackup } from '../../../src/testing/sim-disk.ts';
import { ReplicaCluster } from './replica-cluster.ts';

const key = 'the secret key of the edge';
const [one, two, three] = ['order 1', 'order 2', 'order 3'] as const;
let lab: ReplicaCluster;

/** Node a leads the stream `jobs`, which collects the stream of the same name from an edge. */
async function begin(nodes: readonly string[], settings: StreamSettings): Promise<void> {
  lab = new ReplicaCluster([...nodes, 'edge'], { accounts: { edge: key } });
  await lab.start(...nodes);
  await lab.define('a', { ...settings, sources: [{ edge: '*', stream: 'jobs' }] });
  await startEdge(nodes);
  await lab.define('edge', { retention: { untilAcknowledged: true } });
  await lab.append('edge', 'first');
  await lab.cluster.pass(1000);
}

async function startEdge(nodes: readonly string[]): Promise<void> {
  const edge = { hub: nodes.map((name) => `${name}:7700`), key };
  await lab.cluster.settle(lab.cluster.start('edge', { data: 'data', label: 'edge', seeds: [], edge }));
}

function findOnDisk(disk: DiskBackup, text: string): { readonly path: string; readonly at: number } | undefined {
  for (const [path, bytes] of disk) {
    const at = bytes !== undefined && path.includes('jobs') ? Buffer.from(bytes).indexOf(text) : -1;
    if (at !== -1) return { path, at };
  }
  return undefined;
}

/**
 * Makes the edge send three batches in one transfer. Resolves with the disks of the moment at which `node` has written
 * the last of them, but has not acknowledged it.
 */
async function transferUntilWrittenOn(node: string, others: readonly string[] = []): Promise<Map<string, DiskBackup>> {
  const { cluster } = lab;
  const { faults } = cluster.network;
  faults.partition(['edge'], [node, ...others]);
  // The link fails meanwhile, so the edge sends all later records together when it reconnects.
  await cluster.pass(60_000);
  for (const value of [one, two, three]) await lab.append('edge', value);
  faults.heal();
  await cluster.until(() => findOnDisk(cluster.disk(node).backUp(), three) !== undefined, 120_000);
  return new Map(['edge', node, ...others].map((name) => [name, cluster.disk(name).backUp()]));
}

/** Makes the batch of one record unreadable, as a torn write or corruption does. */
function destroy(disk: DiskBackup | undefined, text: string): void {
  const { path, at } = must(disk && findOnDisk(disk, text), text);
  must(disk?.get(path), path)[at] = 0;
}

function crashWith(disks: ReadonlyMap<string, DiskBackup>): void {
  lab.killAll();
  for (const [name, disk] of disks) lab.cluster.disk(name).restore(disk);
}

async function restart(...nodes: readonly string[]): Promise<void> {
  await lab.start(...nodes);
  await startEdge(nodes);
  await lab.cluster.pass(30_000);
}

async function readOrders(node: string): Promise<readonly unknown[]> {
  return (await lab.read(node)).filter((value) => String(value).startsWith('order'));
}

describe('a stream whose last write has a hole', () => {
  afterEach(() => {
    mock.restoreAll();
    return lab.stop(...lab.cluster.running);
  });

  it('gets the records of the hole from its edge again, and none twice', async () => {
    await begin(['a'], {});
    const disks = await transferUntilWrittenOn('a');
    destroy(disks.get('a'), two);
    crashWith(disks);
    await restart('a');
    assert.deepEqual(await readOrders('a'), [one, three, two]);
  });

  it('keeps the confirmed records after the hole, which the edge has deleted', async () => {
    await begin(['a'], {});
    const disks = await transferUntilWrittenOn('a');
    await lab.cluster.pass(1000);
    destroy(disks.get('a'), two);
    lab.cluster.kill('a', 'reset');
    lab.cluster.disk('a').restore(must(disks.get('a'), 'a disk'));
    await lab.start('a');
    await lab.append('edge', 'order 4');
    await lab.cluster.pass(30_000);
    assert.deepEqual(await readOrders('a'), [one, three, 'order 4']);
  });

  it('keeps the order of its edge if a follower proves that the write was not confirmed', async () => {
    await begin(['a', 'b'], { strict: true });
    const disks = await transferUntilWrittenOn('a', ['b']);
    destroy(disks.get('a'), two);
    crashWith(disks);
    await restart('a', 'b');
    assert.deepEqual(await lab.read('a'), ['first', one, two, three]);
  });

  it('repairs the hole of its leader from a follower that has the write', async () => {
    await begin(['a', 'b'], { strict: true });
    const disks = await transferUntilWrittenOn('a', ['b']);
    await lab.cluster.pass(1000);
    for (const name of ['b', 'edge']) disks.set(name, lab.cluster.disk(name).backUp());
    destroy(disks.get('a'), two);
    crashWith(disks);
    await restart('a', 'b');
    assert.deepEqual(await lab.read('a'), ['first', one, two, three]);
  });

  it('gets the records of a hole that a merge has brought', async () => {
    await begin(['a', 'b'], { copies: 2, sync: 'interval' });
    const disks = await transferUntilWrittenOn('a', ['b']);
    destroy(disks.get('a'), two);
    crashWith(disks);
    await lab.start('b');
    await lab.cluster.pass(15_000);
    await lab.start('a');
    await lab.cluster.pass(5000);
    await startEdge(['a', 'b']);
    await lab.cluster.pass(5000);
    assert.deepEqual(await readOrders('b'), [one, three, two]);
  });

  it('does not count a follower as a replica until it has filled the hole', async () => {
    await begin(['a', 'b'], { copies: 2, strict: false });
    const disks = await transferUntilWrittenOn('b', ['a']);
    destroy(disks.get('b'), two);
    crashWith(disks);
    await restart('a', 'b');
    lab.cluster.kill('a', 'reset');
    await lab.cluster.pass(15_000);
    assert.deepEqual(await lab.read('b'), ['first', one, two, three]);
  });

  it('does not count a follower whose leader has failed to send the records of the hole', async () => {
    await begin(['a', 'b'], { copies: 2, strict: false });
    const disks = await transferUntilWrittenOn('b', ['a']);
    destroy(disks.get('b'), two);
    crashWith(disks);
    const reads = mock.method(HeldStream.prototype, 'read').mock;
    reads.mockImplementationOnce(() => Promise.reject(new ClusterError('unavailable', 'the first read fails')));
    await restart('a', 'b');
    lab.cluster.kill('a', 'reset');
    await lab.cluster.pass(15_000);
    assert.deepEqual(await lab.read('b'), ['first', one, two, three]);
  });

  it('lets a follower follow if its leader has the same hole', async () => {
    await begin(['a', 'b'], { strict: true });
    const disks = await transferUntilWrittenOn('b', ['a']);
    for (const name of ['a', 'b']) destroy(disks.get(name), two);
    crashWith(disks);
    await restart('a', 'b');
    assert.equal((await lab.append('a', 'later')).copies, 2);
  });

  it('waits for a replica that has the records of the hole, so that the edge does not add them twice', async () => {
    await begin(['a', 'b'], { copies: 2, strict: false });
    const disks = await transferUntilWrittenOn('b', ['a']);
    destroy(disks.get('b'), two);
    crashWith(disks);
    await restart('b');
    await lab.start('a');
    await lab.cluster.pass(30_000);
    assert.deepEqual(await lab.read('b'), ['first', one, two, three]);
  });
});
