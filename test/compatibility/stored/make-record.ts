/** Lets the previous release write data of every kind, and stores it as its record: `node test/compatibility/stored/make-record.ts`. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import os from 'node:os';
import { join } from 'node:path';
import { mock } from 'node:test';
import { constants, zstdCompressSync } from 'node:zlib';
import { previousRelease, todayFolder } from '../previous-release.ts';
import { loadRelease } from '../product.ts';
import { writeMarkers } from './marker-data.ts';
import { writeHeldCommand, writeOutbox } from './outage-data.ts';
import { writePlant } from './plant-data.ts';
import { writeQueue } from './queue-data.ts';
import { recordsFolder, type Sample, Site } from './records.ts';
import { writeSources } from './source-data.ts';
import { writeSpellings } from './spelling-data.ts';

/** The writer of each sample. What it returns is given to the sample's check. */
const writers: Readonly<Record<string, (site: Site) => Promise<unknown>>> = {
  queue: writeQueue,
  sources: writeSources,
  markers: writeMarkers,
  outbox: writeOutbox,
  'held-command': writeHeldCommand,
  spellings: writeSpellings,
  plant: writePlant,
};

// Commits and the audit log name their author and the machine.
const user = { ...os.userInfo(), username: 'anna' };
mock.method(os, 'userInfo', () => user);
mock.method(os, 'hostname', () => 'plant');
syncBuiltinESMExports();

const release = await loadRelease();
const cwd = mkdtempSync(join(os.tmpdir(), 'scalebus-record-'));
const samples: Record<string, Sample> = {};
for (const [name, write] of Object.entries(writers)) {
  const site = new Site(release, join(cwd, name));
  mkdirSync(site.folder);
  const written = await write(site).finally(() => site.stop());
  samples[name] = { endMs: Date.now(), written };
}

const flags = ['--sort=name', '--owner=0', '--group=0', '--numeric-owner', '--mtime=@0'];
const archive = execFileSync('tar', ['-c', ...flags, ...Object.keys(samples)], { cwd, maxBuffer: 2 ** 30 });
for (const path of [todayFolder, cwd]) assert.ok(!archive.includes(path), `the data has the path ${path}`);
// Replicas and backups repeat each other, which only a long window finds.
const params = {
  [constants.ZSTD_c_compressionLevel]: 12,
  [constants.ZSTD_c_enableLongDistanceMatching]: 1,
  [constants.ZSTD_c_windowLog]: 27,
};
const record = join(recordsFolder, previousRelease.commit);
mkdirSync(record, { recursive: true });
writeFileSync(join(record, 'data.tar.zst'), zstdCompressSync(archive, { params }));
writeFileSync(join(record, 'samples.json'), `${JSON.stringify(samples, undefined, 1)}\n`);
rmSync(cwd, { recursive: true });
