/** Three voters of 0.3.0 with runs in both stores are upgraded one by one. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ClusterNode, JobStatus } from '../../src/index.ts';
import { eventually } from '../integration/process-fixture.ts';
import { todayFolder } from './history.ts';
import { buildRelease, needRelease } from './old-release.ts';
import { drawVoterPort } from './plant.ts';
import { loadPackage, loadSources, type Product, quiet } from './product.ts';

for (const store of ['a stream', 'the registry']) {
  describe(`5702b6459 and its runs in ${store} in a rolling upgrade`, function upgrade() {
    this.timeout(300_000);
    const nodes = new Map<string, ClusterNode>();
    const names = ['a', 'b', 'c'];
    let firstPort = 0;
    let folder = '';
    let old: Product;
    let today: Product;
    let isBroken = true;

    const node = (name: string): ClusterNode => nodes.get(name) ?? assert.fail(`${name} does not run`);

    async function startNode(product: Product, name: string): Promise<void> {
      const voters = names.map((_name, index) => `127.0.0.1:${firstPort + index}`);
      const own = { name, port: firstPort + names.indexOf(name), data: join(folder, name) };
      const common = { host: '127.0.0.1', seeds: voters, registry: { voters }, logger: quiet, drainMs: 500 };
      nodes.set(name, product.createNode({ ...own, ...common, label: `job-controls-${process.pid}` }));
      await node(name).start();
    }

    async function start(product: Product, name: string): Promise<void> {
      await startNode(product, name);
      // A worker that is no member keeps the runs in the registry.
      if (store === 'the registry') await node(name).registry.put('/jobs/mail/live/nodes/outsider', '+0');
      await node(name).jobs.define('mail', {}, ({ id, input }) => {
        if (isBroken && id.startsWith('failed')) throw new Error('no paper', { cause: new Error('empty tray') });
        return input;
      });
    }

    before(async function load() {
      needRelease(this, '5702b6459');
      [old, today] = [await loadPackage(buildRelease('5702b6459')), await loadSources(todayFolder)];
      folder = mkdtempSync(join(tmpdir(), 'job-controls-'));
      firstPort = drawVoterPort();
    });
    after(async () => {
      await Promise.all(Array.from(nodes.values(), (one) => one.stop()));
      if (folder !== '') rmSync(folder, { recursive: true, force: true });
    });

    it('keeps each run, reads new ones on old nodes, and pauses only when all nodes can', async () => {
      const isMoved = async (): Promise<boolean> =>
        (await node('a').registry.get('/jobs/mail/live/moved')) !== undefined;
      const read = (): Promise<(JobStatus | undefined)[]> =>
        Promise.all(['done', 'failed', 'delayed'].map((id) => node('a').jobs.status('mail', id)));
      await Promise.all(names.map((name) => start(old, name)));
      if (store === 'a stream') await eventually('the job has moved', isMoved);
      await node('a').jobs.startMany('mail', [
        { id: 'done' },
        { id: 'failed', input: 7 },
        { id: 'delayed', delay: '1h' },
      ]);
      for (const id of ['done', 'failed']) await node('a').jobs.wait('mail', id);
      const before = await read();
      for (const name of names) {
        await node(name).stop();
        await start(today, name);
        assert.deepEqual(await read(), before);
        for (const input of [1, 2]) {
          assert.equal(await node(name).jobs.start('mail', { id: 'again', input, reuseId: true }), true);
          assert.equal((await node('c').jobs.wait('mail', 'again')).result, input);
        }
        await node(name).jobs.start('mail', { id: `failed-${name}` });
        assert.equal((await node('c').jobs.wait('mail', `failed-${name}`)).error, 'no paper');
        if (name !== 'c') await assert.rejects(node(name).jobs.pause('mail'), { code: 'incompatible' });
      }
      const { jobs } = node('c');
      isBroken = false;
      await jobs.pause('mail');
      assert.equal(await jobs.retryAll('mail', { state: 'failed' }), 4);
      assert.equal(await jobs.removeAll('mail', { state: 'delayed' }), 1);
      await jobs.resume('mail');
      assert.deepEqual([(await jobs.wait('mail', 'failed')).result, await isMoved()], [7, store === 'a stream']);
    });

    if (store === 'a stream') return;

    it('lets a full registry end runs only when no voter of that release is left', async () => {
      await node('c').stop();
      await start(old, 'c');
      const { jobs, registry } = node('a');
      await jobs.start('fax', { id: 'x' });
      for (let index = 0; index < 128; index += 1) await registry.put(`/ballast/${index}`, 'x'.repeat(0x10_0000));
      await assert.rejects(jobs.cancel('fax', 'x'), { code: 'disk-full' });
      await node('c').stop();
      await startNode(today, 'c');
      await eventually('the run is cancelled', async () => {
        const [result] = await Promise.allSettled([jobs.cancel('fax', 'x')]);
        return result.status === 'fulfilled';
      });
      assert.equal((await node('c').jobs.status('fax', 'x'))?.isCancelled, true);
    });
  });
}
