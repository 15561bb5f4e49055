/** The files with which a release describes a backup, and marks a restored or a newly joined data directory. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { readBackup } from '../../../src/features/operations/commands/read-backup.ts';
import { joinTimeoutMs } from '../../patient-join.ts';
import type { Site } from './records.ts';

/** Returns the label that the release has given to the restored cluster. */
export async function writeMarkers(site: Site): Promise<string> {
  const original = await site.start('a', { registry: true });
  await original.registry.put('/color', 'red');
  await original.streams.define('all', { topics: ['/all/**'] });
  await site.run('backup', join(site.folder, 'backup'), '--node', original.address);
  await site.start('alone');
  const member = await site.start('member', { registry: true, copies: 2 });
  await site.start('joined', { label: 'member', seeds: [member.address], joinTimeoutMs });
  return restore(site, 'restored');
}

export async function checkMarkers(site: Site, restoredLabel: string): Promise<void> {
  const backup = join(site.folder, 'backup');
  const { lacks, recordedMs } = await readBackup(backup, AbortSignal.timeout(60_000));
  assert.deepEqual({ format: 1, lacks, recordedMs }, JSON.parse(readFileSync(join(backup, 'backup.json'), 'utf8')));
  // A restored cluster is isolated from its original, whichever release has restored it.
  for (const [path, label] of Object.entries({ restored: restoredLabel, again: await restore(site, 'again') })) {
    await assert.rejects(site.start(`${path}/a`, { registry: true }), new RegExp(`option label: ${label}`));
    const copy = await site.start(`${path}/a`, { registry: true, label });
    assert.equal((await copy.registry.get('/color'))?.value, 'red');
  }
  // Only the node that has never met a peer becomes its own voter.
  await (await site.start('alone')).registry.put('/color', 'red');
  await assert.rejects((await site.start('joined', { label: 'member' })).registry.get('/color'), { code: 'not-found' });
}

async function restore(site: Site, path: string): Promise<string> {
  const out = await site.run('restore', join(site.folder, 'backup'), join(site.folder, path));
  return /^label: (.*)/m.exec(out)?.[1] ?? assert.fail(out);
}
