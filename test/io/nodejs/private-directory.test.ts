import assert from 'node:assert/strict';
import { chmodSync, mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { silentLogger } from '../../../src/base/logger.ts';
import { noMetrics } from '../../../src/io/metrics/no-metrics.ts';
import { NodeClock } from '../../../src/io/nodejs/node-clock.ts';
import { openDataDirectoryAt } from '../../../src/io/nodejs/node-storage.ts';

describe('the permissions of a data directory', () => {
  let root = '';
  const modeOf = (name: string): number => statSync(join(root, name)).mode & 0o777;
  const openAndClose = async (): Promise<void> => {
    const parts = { clock: new NodeClock(), logger: silentLogger, metrics: noMetrics };
    await (await openDataDirectoryAt(join(root, 'data'), parts)).close();
  };
  const reopenWith = async (mode: number): Promise<number[]> => {
    for (const name of ['data', 'data/logs']) chmodSync(join(root, name), mode);
    await openAndClose();
    return [modeOf('data'), modeOf('data/logs')];
  };

  before(function needModes() {
    if (process.platform === 'win32') this.skip();
  });
  beforeEach(async () => {
    root = mkdtempSync(join(tmpdir(), 'scalebus-'));
    await openAndClose();
  });
  afterEach(() => rmSync(root, { recursive: true }));

  it('are owner-only for everything that a node creates', () => {
    const names = readdirSync(root, { recursive: true, encoding: 'utf8' });
    assert.deepEqual(new Set(names.map((name) => modeOf(name))), new Set([0o700, 0o600]));
  });

  it('are restricted to the owner in a directory from an earlier release', async () => {
    assert.deepEqual(await reopenWith(0o755), [0o700, 0o700]);
  });

  it('are preserved for a group that shares the directory, and for a directory with other files', async () => {
    assert.deepEqual(await reopenWith(0o2775), [0o770, 0o770]);
    writeFileSync(join(root, 'data', 'notes.txt'), '');
    assert.deepEqual(await reopenWith(0o755), [0o755, 0o700]);
  });
});
