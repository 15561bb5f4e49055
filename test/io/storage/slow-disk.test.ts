import assert from 'node:assert/strict';
import { toMonotonicMs } from '../../../src/base/clock.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { noMetrics } from '../../../src/io/metrics/no-metrics.ts';
import { NodeClock } from '../../../src/io/nodejs/node-clock.ts';
import { DiskWatch } from '../../../src/io/storage/disk-watch.ts';
import { SimFiles } from '../../../src/testing/sim-files.ts';
import { StorageMetrics } from '../../../src/io/storage/storage-metrics.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';
import { makeFolder, openRealFolder } from './real-folder.ts';

describe('the disk monitor', () => {
  it('counts slow syncs only while they are the majority of recent ones', () => {
    const files = new SimFiles(new SimCluster(1, ['b']).disk('b'));
    const watch = new DiskWatch(files, silentLogger, new StorageMetrics(noMetrics));
    const sync = (count: number, durationMs: number): number => {
      for (let left = count; left > 0; left -= 1) watch.noteSync(durationMs);
      return watch.speed.slowSyncs;
    };
    assert.deepEqual([sync(8, 5000), sync(16, 99), sync(8, 100), sync(2, 100), sync(1, 1)], [0, 0, 0, 2, 2]);
  });

  it('is uncertain after a slow sync, until one is fast or most are slow', () => {
    const files = new SimFiles(new SimCluster(1, ['b']).disk('b'));
    const watch = new DiskWatch(files, silentLogger, new StorageMetrics(noMetrics));
    const sync = (count: number, durationMs: number): boolean => {
      for (let left = count; left > 0; left -= 1) watch.noteSync(durationMs);
      return watch.speed.isUncertain;
    };
    assert.deepEqual([sync(1, 100), sync(1, 99), sync(7, 100), sync(1, 100)], [true, false, true, false]);
  });

  for (const isBusy of [false, true]) {
    it(isBusy ? 'takes a busy process for no slow disk' : 'notices syncs for which an idle process waits', async () => {
      const [clock, { path, remove }] = [new NodeClock(), makeFolder()];
      let addedMs = 0;
      // Each look at this clock takes 200 ms.
      clock.now = () => toMonotonicMs(performance.now() + (addedMs += 200));
      clock.busyMs = () => (isBusy ? performance.now() + addedMs : 0);
      const folder = await openRealFolder(path, silentLogger, clock);
      try {
        const log = await folder.logs.open('log');
        for (let count = 0; count < 12; count += 1) {
          log.append({ topic: 't', value: new Uint8Array(1) });
          await log.stored();
        }
        assert.equal(folder.readSpeed().slowSyncs > 0, !isBusy);
      } finally {
        await folder.close();
        remove();
      }
    });
  }
});
