import assert from 'node:assert/strict';
import { SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';

const names = ['a', 'b', 'c'];

describe('the removal of a stream whose replicas are voters', () => {
  for (const full of [['a'], names]) {
    for (const strict of [true, false]) {
      it(`frees the disks of ${full.join(', ')}, which its records have filled, with strict: ${strict} @slow`, async () => {
        const cluster = new SimCluster(1, names);
        await cluster.startAll(withReplication(names));
        await cluster.pass(3000);
        const { streams } = cluster.node('a');
        const stream = await cluster.settle(streams.define('jobs', { topics: ['/in'], strict, whenFull: 'refuse' }));
        for (const disk of full.map((name) => cluster.disk(name))) disk.faults.totalBytes = disk.names.usedBytes + 1e6;
        for (let count = 0; count < 60; count += 1) {
          const [{ status }] = await cluster.settle(Promise.allSettled([stream.append(new Uint8Array(20_000))]));
          if (status === 'rejected') break;
          await cluster.pass(300);
        }
        await cluster.pass(6000);
        await cluster.settle(streams.remove('jobs'));
        const files = names.flatMap((name) => cluster.disk(name).names.filePaths);
        assert.deepEqual(
          files.filter((path) => path.includes('jobs')),
          [],
        );
        await cluster.pass(7000);
        const next = await cluster.settle(streams.define('jobs'));
        assert.equal((await cluster.settle(next.append('new'))).sequence, 1);
      });
    }
  }
});
