/** The files with which a release describes a backup, and marks a restored or a newly joined data directory. */
import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { readBackup } from '../../src/features/operations/commands/read-backup.ts';
import { hostOf } from '../../src/host/host-of.ts';
import { hasMark } from '../../src/host/join-marks.ts';
import type { ClusterNode, NodeOptions } from '../../src/index.ts';
import { drawLabel } from '../integration/process-fixture.ts';
import { joinTimeoutMs } from '../patient-join.ts';
import { releasesWithUndo, selectBuilds, todayFolder } from './history.ts';
import { buildRelease, needRelease } from './old-release.ts';
import { loadPackage, loadSources, type Product, quiet } from './product.ts';

for (const release of selectBuilds(releasesWithUndo)) {
  describe(`the backups and directory markers of ${release}`, function markers() {
    this.timeout(180_000);
    const label = drawLabel();
    const nodes: ClusterNode[] = [];
    let folder = '';
    let old: Product;
    let today: Product;

    async function start(product: Product, path: string, options: NodeOptions = {}): Promise<ClusterNode> {
      const node = product.createNode({
        port: 0,
        seeds: [],
        label,
        logger: quiet,
        data: join(folder, path),
        ...options,
      });
      nodes.push(node);
      await node.start();
      return node;
    }

    async function run(product: Product, ...words: readonly string[]): Promise<string> {
      const { exitCode, out, errors } = await product.run(...words);
      assert.equal(exitCode, 0, errors);
      return out;
    }

    before(async function load() {
      needRelease(this, release);
      [old, today] = [await loadPackage(buildRelease(release)), await loadSources(todayFolder)];
    });
    beforeEach(() => void (folder = mkdtempSync(join(tmpdir(), 'scalebus-markers-'))));
    afterEach(async () => {
      await Promise.all(nodes.splice(0).map((node) => node.stop()));
      rmSync(folder, { recursive: true });
    });

    for (const restorer of ['that release', 'today']) {
      it(`isolate a restored cluster from its original, if ${restorer} restores it`, async () => {
        const backup = join(folder, 'backup');
        const original = await start(old, 'a', { name: 'a', registry: true });
        await original.registry.put('/color', 'red');
        await original.streams.define('all', { topics: ['/all/**'] });
        await run(old, 'backup', backup, '--node', original.address);
        const stored: unknown = JSON.parse(readFileSync(join(backup, 'backup.json'), 'utf8'));
        const { lacks, recordedMs } = await readBackup(backup, AbortSignal.timeout(60_000));
        assert.deepEqual({ format: 1, lacks, recordedMs }, stored);

        const out = await run(restorer === 'today' ? today : old, 'restore', backup, join(folder, 'new'));
        const own = /^label: (.*)/m.exec(out)?.[1] ?? assert.fail(out);
        await assert.rejects(start(today, 'new/a', { registry: true }), new RegExp(`option label: ${own}`));
        const copy = await start(today, 'new/a', { registry: true, label: own });
        assert.equal((await copy.registry.get('/color'))?.value, 'red');
      });
    }

    it('record that a new node has met no peer, or has joined without the option copies', async () => {
      await (await start(old, 'alone')).stop();
      const member = await start(old, 'member', { registry: true, copies: 2 });
      await (await start(old, 'joined', { seeds: [member.address], joinTimeoutMs })).stop();
      await member.stop();
      assert.equal(hasMark(hostOf(await start(today, 'alone')), 'alone'), true);
      assert.equal(hasMark(hostOf(await start(today, 'joined')), 'without-copies'), true);
    });
  });
}
