import assert from 'node:assert/strict';
import { readWorkId, writeWorkId } from '../../../src/features/workers/work-permissions.ts';
import { WorkerSite } from './worker-site.ts';

for (const store of ['the registry', 'a stream']) {
  describe(`a run in ${store} whose worker outlives its node @slow`, function suite() {
    this.timeout(60_000);
    let site: WorkerSite;
    beforeEach(async () => void (site = await WorkerSite.open(store === 'a stream')));

    const statusOf = (id: string) => site.settle(site.node('a').jobs.status('own', id));
    const renewal = { working: true };

    /** Gives the runs to a worker at the node `b`, and stops that node. */
    async function takeAndStop(options: object, ...ids: readonly string[]) {
      const worker = await site.take({ job: 'own', concurrency: ids.length, lease: '20s', options });
      await site.pass(6000);
      for (const id of ids) await site.settle(site.node('a').jobs.start('own', { id }));
      await site.pass(1000);
      await site.settle(site.stop('b'));
      return worker.tasks;
    }

    it('stays running through a rolling restart, and ends with its first attempt', async () => {
      const [task] = await takeAndStop({ takeoversMax: 0 }, 'größe/1');
      const other = await site.take({ job: 'own', options: { takeoversMax: 0 } }, 'c');
      assert.equal(await site.tell(task, renewal), 'ok');
      await site.startNodes('b');
      for (let round = 0; round < 4; round += 1) {
        assert.equal(await site.tell(task, { progress: round }, round % 2 === 0 ? 'b' : 'c'), 'ok');
        await site.pass(10_000);
      }
      assert.match(await site.tell(task, { progress: 'x'.repeat(1_000_000 / 2) }), /progress/);
      const { runs } = await site.settle(site.node('a').jobs.list('own', { state: 'running' }));
      assert.deepEqual(
        runs.map(({ state, attempt, progress, dueAtMs }) => [state, attempt, progress, dueAtMs]),
        [['running', 1, 3, undefined]],
      );
      await site.settle(site.stop('c'));
      site.user = 'narrow';
      assert.equal(await site.tell(task, { result: 6 }, 'b'), 'lost');
      site.user = 'all';
      assert.deepEqual([await site.tell(task, { result: 7 }, 'b'), await site.tell(task, {}, 'b')], ['ok', 'ok']);
      const { state, attempt, result } = (await statusOf('größe/1')) ?? {};
      assert.deepEqual([state, attempt, result, other.tasks], ['done', 1, 7, []]);
    });

    it('survives a restart of all nodes', async () => {
      const [task] = await takeAndStop({}, 'x');
      await site.settle(Promise.all([site.stop('a'), site.stop('c')]));
      await site.startNodes('a', 'b', 'c');
      await site.pass(3000);
      assert.deepEqual([await site.tell(task, renewal), await site.tell(task, { result: 7 })], ['ok', 'ok']);
      assert.equal((await statusOf('x'))?.attempt, 1);
    });

    it('follows the retry and timeout of its worker, and can be cancelled', async () => {
      const [x, y, z] = await takeAndStop({ retry: { attempts: 2 }, timeout: '15s' }, 'x', 'y', 'z');
      await site.settle(site.node('a').jobs.cancel('own', 'z'));
      assert.deepEqual([await site.tell(x, { error: 'no' }), await site.tell(z, renewal)], ['ok', 'lost']);
      await site.pass(12_000);
      assert.deepEqual([await site.tell(y, renewal), await site.tell(x, renewal)], ['lost', 'lost']);
      const next = await site.take({ job: 'own', concurrency: 3, options: { takeoversMax: 0 } }, 'c');
      await site.pass(3000);
      assert.equal(next.tasks.map(({ run, attempt }) => `${run}#${attempt}`).join(' '), 'x#2 y#2');
    });

    it('counts an expired lease as a loss only if the worker has reached a node since', async () => {
      const [x, y] = await takeAndStop({ takeoversMax: 0 }, 'x', 'y');
      assert.equal(await site.tell(x, renewal), 'ok');
      const next = await site.take({ job: 'own', concurrency: 2, options: { takeoversMax: 0 } }, 'c');
      await site.pass(30_000);
      assert.equal(next.tasks.map(({ run, attempt }) => `${run}#${attempt}`).join(' '), 'y#2');
      assert.deepEqual([(await statusOf('x'))?.state, await site.tell(y)], ['failed', 'lost']);
    });
  });
}

describe('the id of a task', () => {
  it('contains its run, as digits before its number', () => {
    const worker = { node: 'b', epoch: 7, worker: 2, right: 'work', name: 'a/b' } as const;
    for (const run of [undefined, '999', '\u{FEFF}ü/😀']) {
      const id = writeWorkId(worker, 9990, run);
      assert.match(id, /^b\/7\/2\/\d+\/work\/a\/b$/);
      assert.deepEqual(readWorkId(id), { ...worker, task: 9990, run });
    }
  });
});
