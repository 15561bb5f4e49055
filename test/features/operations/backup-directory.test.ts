import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { writeBackup } from '../../../src/features/operations/backup-directory.ts';
import { asOnSystem } from '../../io/nodejs/other-system.ts';
import { makeFolder } from '../../io/storage/real-folder.ts';

describe('a backup directory', () => {
  for (const [system, onDisk] of [
    ['linux', 'stream%2fa.'],
    ['win32', 'stream%2fa%2e'],
  ] as const) {
    it(`uses the file names of a data directory on ${system}, also in its checksums`, async () => {
      const { path, remove } = makeFolder();
      const caller = { invoke: () => Promise.resolve([{ path: 'logs/stream%2fa./state', bytes: 0 }]) };
      const target = join(path, 'monday');
      try {
        await asOnSystem(system, async () => {
          await writeBackup(target, { caller, nodes: ['a'], timeoutMs: 1 });
        });
        assert.deepEqual(readdirSync(join(target, 'a/logs')), [onDisk]);
        assert.equal(readFileSync(join(target, 'SHA256SUMS'), 'utf8').slice(66), `a/logs/${onDisk}/state\n`);
      } finally {
        remove();
      }
    });
  }
});
