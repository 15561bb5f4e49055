/** Three voters of 0.2.0 with runs in every state are upgraded one by one, and the runs move to a stream. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ClusterNode, JobRun, NodeOptions } from '../../src/index.ts';
import { eventually } from '../integration/process-fixture.ts';
import { todayFolder } from './history.ts';
import { buildRelease, needRelease } from './old-release.ts';
import { drawVoterPort } from './plant.ts';
import { loadPackage, loadSources, type Product, quiet } from './product.ts';

describe('66c365bb and its jobs in a rolling upgrade', function upgrade() {
  this.timeout(300_000);
  const nodes = new Map<string, ClusterNode>();
  const began: JobRun[] = [];
  const errors: string[] = [];
  const release = new AbortController();
  const names = ['a', 'b', 'c'];
  let ports: readonly number[];
  let folder = '';
  let old: Product;
  let today: Product;

  const attemptsOf = (id: string): readonly JobRun[] => began.filter((run) => run.id === id);
  const scheduledIds = (): readonly string[] =>
    began.flatMap(({ id, attempt }) => (id.endsWith('Z') && attempt === 1 ? id : []));
  const node = (name: string): ClusterNode => nodes.get(name) ?? assert.fail(`${name} does not run`);
  const isMoved = async (job: string): Promise<boolean> =>
    (await node('a').registry.get(`/jobs/${job}/live/moved`)) !== undefined;

  async function handle(run: JobRun): Promise<unknown> {
    began.push(run);
    if (run.id === 'failed' && !release.signal.aborted) throw new Error('no paper');
    if (run.id === 'running') await Promise.race([once(run.signal, 'abort'), once(release.signal, 'abort')]);
    return run.input;
  }

  async function start(product: Product, name: string): Promise<void> {
    const voters = ports.map((port) => `127.0.0.1:${port}`);
    const port = ports[names.indexOf(name)];
    const own: NodeOptions = port === undefined ? { port: 0 } : { port, data: join(folder, name) };
    const logger = { ...quiet, error: (text: string) => void errors.push(text) };
    const common = {
      host: '127.0.0.1',
      seeds: voters,
      registry: { voters },
      label: `job-upgrade-${process.pid}`,
      drainMs: 500,
      logger,
    };
    nodes.set(name, product.createNode({ name, ...common, ...own }));
    await node(name).start();
    await node(name).jobs.define('mail', { at: '* * * * * *' }, handle);
  }

  before(async function load() {
    needRelease(this, '66c365bb');
    [old, today] = [await loadPackage(buildRelease('66c365bb')), await loadSources(todayFolder)];
    folder = mkdtempSync(join(tmpdir(), 'job-upgrade-'));
    const first = drawVoterPort();
    ports = [first, first + 1, first + 2];
  });
  after(async () => {
    await Promise.all(Array.from(nodes.values(), (one) => one.stop()));
    if (folder !== '') rmSync(folder, { recursive: true, force: true });
  });

  it('loses no run, repeats no finished one, and keeps tokens and the schedule going', async () => {
    await Promise.all(names.map((name) => start(old, name)));
    await eventually('the schedule runs', () => scheduledIds().length > 0);
    for (const id of ['done', 'failed', 'running']) await node('a').jobs.start('mail', { id, input: id });
    await node('a').jobs.start('mail', { id: 'delayed', input: 'delayed', delay: '1h' });
    await node('a').jobs.start('fax', { id: 'waiting', input: 'waiting' });
    for (const id of ['done', 'failed']) await node('a').jobs.wait('mail', id);
    const read = () => Promise.all(['done', 'failed', 'delayed'].map((id) => node('a').jobs.status('mail', id)));
    const before = await read();
    for (const name of names) {
      assert.equal(await isMoved('mail'), false);
      await node(name).stop();
      await start(today, name);
      const mixed = [0, 1, 2, 3].map((priority) => ({ id: `${name}${priority}`, priority }));
      await node(name).jobs.startMany('mail', mixed);
      for (const { id } of mixed) assert.equal((await node('c').jobs.wait('mail', id)).state, 'done');
    }
    const { jobs, registry } = node('a');
    await jobs.define('fax', {}, handle);
    await eventually('the jobs have moved', async () => (await isMoved('mail')) && isMoved('fax'));
    assert.deepEqual([await read(), await jobs.start('mail', { id: 'done' })], [before, false]);
    await eventually('the long run is held', () => attemptsOf('running').at(-1)?.isHeld === true);
    release.abort();
    await jobs.cancel('mail', 'delayed');
    for (const id of ['failed', 'delayed']) await jobs.retry('mail', id);
    for (const id of ['failed', 'delayed', 'running']) {
      assert.equal((await jobs.wait('mail', id)).result, id);
      assert.ok(attemptsOf(id).every(({ token }, index, all) => token > (all[index - 1]?.token ?? 0)));
    }
    assert.equal((await jobs.wait('fax', 'waiting')).result, 'waiting');
    for (const id of ['done', 'waiting', 'a0', 'b3', 'c1']) assert.equal(attemptsOf(id).length, 1);
    const { length } = scheduledIds();
    await eventually('the schedule goes on', () => scheduledIds().length > length + 1);
    assert.deepEqual(scheduledIds(), [...new Set(scheduledIds())]);
    await eventually(
      'the registry has no runs',
      async () => (await registry.list('/jobs/mail/ended')).entries.length === 0,
    );
  });

  it('accepts runs started by a late-joining 0.2.0 node but assigns it none, and that node logs why', async () => {
    await start(old, 'late');
    await eventually('it reports the job', () => errors.join().includes('upgrade this node'));
    for (const id of ['done', 'new']) await node('late').jobs.start('mail', { id });
    assert.notEqual((await node('a').jobs.wait('mail', 'new')).node, 'late');
    assert.equal(attemptsOf('done').length, 1);
  });
});
