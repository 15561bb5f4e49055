import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { rootDir } from '../../bench/harness/paths.js';

describe('the bench of stalls', () => {
  it('gets the right answers in all cases of a smoke run', async function smoke() {
    this.timeout(610_000);
    const args = ['--import', './scripts/typescript.js', 'bench/stalls/main.ts', '--smoke', '--json'];
    const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: rootDir, timeout: 600_000 });
    const { rows, failed }: { rows: { group: string }[]; failed: string[] } = JSON.parse(stdout);
    assert.deepEqual([new Set(rows.map(({ group }) => group)).size, failed], [19, []]);
  });
});
