import assert from 'node:assert/strict';
import { silentLogger } from '../../../src/base/logger.ts';
import { noMetrics } from '../../../src/io/metrics/no-metrics.ts';
import { DiskWatch } from '../../../src/io/storage/disk-watch.ts';
import { SimFiles } from '../../../src/testing/sim-files.ts';
import { StorageMetrics } from '../../../src/io/storage/storage-metrics.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

describe('the error of a full disk', () => {
  it('names its node', () => {
    const files = new SimFiles(new SimCluster(1, ['b']).disk('b'));
    const watch = new DiskWatch(files, silentLogger, new StorageMetrics(noMetrics), 'b');
    assert.match(watch.fullError().message, /of the disk of node b are free/);
  });
});
