import assert from 'node:assert/strict';
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Profiler } from '../../bench/harness/profile.ts';

describe('profiles of measured processes', () => {
  it('write one file for each span, named for the process', async () => {
    const dir = mkdtempSync(join(tmpdir(), 'scalebus-profile-'));
    try {
      const profiler = new Profiler(dir, 'scalebus client 0');
      await profiler.begin();
      await profiler.end();
      // A span that never began has nothing to write.
      await profiler.end();
      const [file, ...others] = readdirSync(dir);
      assert.ok(file?.startsWith('scalebus-client-0-') === true && file.endsWith('.cpuprofile'));
      assert.deepEqual(others, []);
      const profile = JSON.parse(readFileSync(join(dir, file), 'utf8')) as { readonly nodes: readonly unknown[] };
      assert.ok(profile.nodes.length > 0);
    } finally {
      rmSync(dir, { recursive: true });
    }
  });
});
