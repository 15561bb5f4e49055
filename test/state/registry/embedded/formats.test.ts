import assert from 'node:assert/strict';
import { cpSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { silentLogger } from '../../../../src/base/logger.ts';
import { noMetrics } from '../../../../src/io/metrics/no-metrics.ts';
import { NodeClock } from '../../../../src/io/nodejs/node-clock.ts';
import { openDataDirectoryAt } from '../../../../src/io/nodejs/node-storage.ts';
import { commitRecord } from '../../../../src/state/registry/embedded/voter-records.ts';
import { type ClusterNode, createNode } from '../../../../src/index.ts';

describe('registry/embedded: files of format 1', function formats() {
  this.timeout(60_000);
  let data: string;
  let node: ClusterNode;

  beforeEach(() => {
    data = mkdtempSync(join(tmpdir(), 'scalebus-registry-'));
    cpSync('test/fixtures/registry-format-1', data, { recursive: true });
    node = createNode({ port: 0, seeds: [], data, registry: { voters: 'self', timeoutMs: 30_000 } });
  });

  afterEach(async () => {
    await node.stop();
    rmSync(data, { recursive: true });
  });

  it('opens a snapshot and the entries after it, on another port', async () => {
    await node.start();
    assert.deepEqual((await node.registry.list('/config')).entries, [
      { path: '/config/a', value: 'in the snapshot', revision: 1, created: 1 },
      { path: '/config/ä', value: 'in the log', revision: 3, created: 2 },
    ]);
  });

  it('treats a commit index beyond the last entry as corruption, not as a broken invariant', async () => {
    const folder = await openDataDirectoryAt(data, {
      clock: new NodeClock(),
      logger: silentLogger,
      metrics: noMetrics,
    });
    const log = await folder.logs.open('registry-0', { durability: 'synced' });
    log.append(commitRecord(1000));
    await log.stored();
    await folder.close();
    await assert.rejects(node.start(), /damaged.*committed entries are missing/);
  });

  it('notices that the log is gone', async () => {
    rmSync(join(data, 'logs/registry-0'), { recursive: true });
    await assert.rejects(node.start(), /damaged.*are missing/);
  });
});
