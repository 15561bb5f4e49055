import assert from 'node:assert/strict';
import { sleep } from '../../../src/base/time/waiting.ts';
import type { StreamEvent, StreamGap } from '../../../src/state/streams/api.ts';
import { SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';
import { recoverReport } from '../../../src/cluster/bus/unconfirmed.ts';
import { fillDisk } from '../../testing/fill-disk.ts';

const data = { data: 'data', copies: 1 } as const;
const accounts = { edge1: 'the key of the first edge' };

async function readAll(cluster: SimCluster, node: string, name: string): Promise<[unknown[], StreamGap[]]> {
  const stream = await cluster.settle(cluster.node(node).streams.open(name), 10_000);
  const events: StreamEvent[] = [];
  const gaps: StreamGap[] = [];
  const read = async (): Promise<void> => {
    for await (const event of stream.read({ untilNow: true, onGap: (gap) => gaps.push(gap) })) events.push(event);
  };
  await cluster.settle(read(), 20_000);
  return [events.map(({ value }) => value), gaps];
}

describe('a stream on a disk with faults', () => {
  it('shows a gap for what a full disk rejected, and does not prevent its node from starting', async () => {
    const cluster = new SimCluster(51, ['a']);
    await cluster.settle(cluster.start('a', data), 60_000);
    const definition = { topics: ['/t'], whenFull: 'refuse' } as const;
    await cluster.settle(cluster.node('a').streams.define('log', definition), 10_000);
    const publish = async (value: unknown): Promise<boolean> => {
      const publishing = cluster.node('a').bus.publishConfirmed('/t', value, { timeout: '5s' }).catch(recoverReport);
      return (await cluster.settle(publishing, 20_000)).missing.length === 0;
    };
    await publish('before');
    const { faults, names } = cluster.disk('a');
    const { totalBytes } = faults;
    faults.totalBytes = names.usedBytes;
    await cluster.pass(60_000);
    assert.equal(await publish('refused'), false);
    cluster.kill('a', 'reset');
    await cluster.settle(cluster.start('a', data), 60_000);
    assert.equal(await publish('refused again'), false);
    faults.totalBytes = totalBytes;
    await cluster.pass(60_000);
    assert.equal(await publish('after'), true);
    const [values, gaps] = await readAll(cluster, 'a', 'log');
    assert.deepEqual(values, ['before', 'after']);
    assert.ok(gaps.some(({ reason }) => reason === 'not-recorded'));
    await cluster.settle(cluster.stop('a'), 60_000);
  });

  it('does not treat an id as stored if the disk rejected its record', async () => {
    const cluster = new SimCluster(52, ['a']);
    await cluster.settle(cluster.start('a', data), 60_000);
    const stream = await cluster.settle(cluster.node('a').streams.define('log'), 10_000);
    await cluster.settle(stream.append(0, { id: '0' }), 10_000);
    const { faults, names } = cluster.disk('a');
    const { totalBytes } = faults;
    // Not seen as full yet: the write itself fails.
    faults.totalBytes = names.usedBytes;
    await assert.rejects(cluster.settle(stream.append(1, { id: '1' }), 20_000), { code: 'disk-full' });
    faults.totalBytes = totalBytes;
    await cluster.pass(60_000);
    await cluster.settle(stream.append(2, { id: '2' }), 10_000);
    assert.equal((await cluster.settle(stream.append(1, { id: '1' }), 10_000)).repeated, false);
    assert.deepEqual((await readAll(cluster, 'a', 'log'))[0], [0, 2, 1]);
    await cluster.settle(cluster.stop('a'), 60_000);
  });

  it('gets from an edge what the disk of the hub rejected at first', async () => {
    const cluster = new SimCluster(53, ['hub', 'edge']);
    await cluster.settle(cluster.start('hub', { ...data, accounts }), 60_000);
    const sources = [{ edge: '*', stream: 'readings' }];
    await cluster.settle(cluster.node('hub').streams.define('all', { sources }), 10_000);
    const edge = { hub: ['hub:7700'], name: 'edge1', key: accounts.edge1 };
    await cluster.settle(cluster.start('edge', { ...data, label: 'edge', seeds: [], edge }), 60_000);
    const readings = await cluster.settle(cluster.node('edge').streams.define('readings'), 10_000);
    await cluster.settle(readings.append(1), 10_000);
    await cluster.pass(10_000);
    const { faults, names } = cluster.disk('hub');
    const { totalBytes } = faults;
    faults.totalBytes = names.usedBytes;
    await cluster.settle(Promise.all([2, 3].map((value) => readings.append(value))), 10_000);
    await cluster.pass(5000);
    faults.totalBytes = totalBytes;
    await cluster.pass(60_000);
    await cluster.settle(readings.append(4), 10_000);
    await cluster.pass(20_000);
    assert.deepEqual((await readAll(cluster, 'hub', 'all'))[0], [1, 2, 3, 4]);
    for (const name of ['edge', 'hub']) await cluster.settle(cluster.stop(name), 60_000);
  });
});

for (const [kind, options] of [
  ['without', data],
  ['with', withReplication(['a'])],
] as const) {
  describe(`a stream on the full disk of a node ${kind} \`copies\``, () => {
    const record = new Uint8Array(300_000);

    async function start() {
      const cluster = new SimCluster(54, ['a']);
      const { streams } = await cluster.settle(cluster.start('a', options));
      const stream = await cluster.settle(streams.define('log', { copies: 1, retention: { bytes: '10MB' } }));
      const other = await cluster.settle(streams.define('other', { copies: 1 }));
      for (let count = 0; count < 30; count += 1) await cluster.settle(stream.append(record));
      fillDisk(cluster, 'a');
      await cluster.pass(30_000);
      await assert.rejects(cluster.settle(stream.append(record)), { code: 'disk-full' });
      return { cluster, streams, stream, other };
    }

    it('refuses appends, and deletes nothing', async () => {
      const { cluster } = await start();
      assert.equal((await readAll(cluster, 'a', 'log'))[0].length, 30);
    });

    it('accepts appends again after its retention is lowered', async () => {
      const { cluster, streams, stream } = await start();
      await cluster.settle(streams.update('log', { retention: { events: 1 } }));
      await cluster.pass(15_000);
      await cluster.settle(stream.append(record));
    });

    it('frees the disk for other streams when it is removed', async () => {
      const { cluster, streams, other } = await start();
      await cluster.settle(streams.remove('log'));
      await cluster.pass(15_000);
      await cluster.settle(other.append(record));
    });
  });
}

describe('an append to a replicated stream whose leader has a full disk @slow', () => {
  const names = ['a', 'b', 'c'];

  async function start(writer: string, fullNodes: readonly string[]) {
    const cluster = new SimCluster(55, names);
    await cluster.settle(Promise.all(names.map((name) => cluster.start(name, withReplication(names)))));
    await cluster.settle(cluster.node('a').streams.define('log'));
    await cluster.pass(5000);
    const stream = await cluster.settle(cluster.node(writer).streams.open('log'));
    for (let count = 0; count < 6; count += 1) await cluster.settle(stream.append(new Uint8Array(500_000)));
    assert.equal((await cluster.settle(stream.info())).home, 'a');
    for (const name of fullNodes) fillDisk(cluster, name);
    return { cluster, stream };
  }

  for (const writer of ['a', 'b']) {
    it(`waits for the handover, and keeps its order, at node ${writer}`, async () => {
      const { cluster, stream } = await start(writer, ['a']);
      const values = Array.from({ length: 600 }, (_, at) => at);
      const appends = values.map((value) => sleep(cluster.simulator, 20 * value).then(() => stream.append(value)));
      await cluster.settle(Promise.all(appends));
      assert.notEqual((await cluster.settle(stream.info())).home, 'a');
      assert.deepEqual((await readAll(cluster, 'b', 'log'))[0].slice(6), values);
    });
  }

  it('fails within a second if no follower has space', async () => {
    const { cluster, stream } = await start('b', names);
    await cluster.pass(6000);
    await assert.rejects(cluster.settle(stream.append(0), 1000), { code: 'disk-full' });
  });
});
