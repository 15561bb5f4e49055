import assert from 'node:assert/strict';
import { silentLogger } from '../../../src/core/logger.js';
import { noMetrics } from '../../../src/io/metrics/no-metrics.js';
import { DiskWatch } from '../../../src/io/storage/disk-watch.js';
import { SimFiles } from '../../../src/io/storage/sim/sim-files.js';
import { StorageMetrics } from '../../../src/io/storage/storage-metrics.js';
import { SimCluster } from '../../../src/testing/sim-cluster.js';

describe('the watch of a disk', () => {
  it('counts slow syncs only while they are most of the last ones', () => {
    const files = new SimFiles(new SimCluster(1, ['b']).disk('b'));
    const watch = new DiskWatch(files, silentLogger, new StorageMetrics(noMetrics));
    const sync = (count: number, durationMs: number): number => {
      for (let left = count; left > 0; left -= 1) watch.noteSync(durationMs);
      return watch.slowSyncs;
    };
    assert.deepEqual([sync(8, 5000), sync(16, 99), sync(8, 100), sync(2, 100), sync(1, 1)], [0, 0, 0, 2, 2]);
  });
});
