/** A worker of the release 98126cf8 meets delayed and cancelled runs. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { ClusterNode } from '../../src/index.ts';
import { eventually } from '../integration/process-fixture.ts';
import { joinTimeoutMs } from '../patient-join.ts';
import { todayFolder } from './history.ts';
import { buildRelease, needRelease } from './old-release.ts';
import { loadPackage, loadSources, quiet } from './product.ts';

describe('98126cf8 with jobs of the current version', function mixedJobs() {
  this.timeout(180_000);
  const nodes: ClusterNode[] = [];
  const errors: string[] = [];
  let old: ClusterNode;
  let today: ClusterNode;

  before(async function start() {
    needRelease(this, '98126cf8');
    const common = { port: 0, joinTimeoutMs, logger: quiet, label: `jobs-${process.pid}` };
    const earlier = await loadPackage(buildRelease('98126cf8'));
    today = (await loadSources(todayFolder)).createNode({ ...common, name: 'today', seeds: [], registry: true });
    nodes.push(today);
    await today.start();
    const logger = { ...quiet, error: (text: string) => void errors.push(text) };
    const registry = { voters: [today.address] };
    old = earlier.createNode({ ...common, name: 'old', seeds: [today.address], registry, logger });
    nodes.push(old);
    await old.start();
  });
  after(async () => {
    for (const node of nodes.toReversed()) await node.stop();
  });

  it('skips a delayed run and reports it, until a current node has ended the delay', async () => {
    const began: string[] = [];
    await old.jobs.define('mail', {}, ({ id }) => began.push(id));
    await today.jobs.start('mail', { id: 'late', delay: '1h' });
    await today.jobs.start('mail', { id: 'soon', delay: '50ms' });
    await today.jobs.start('mail', { id: 'now' });
    await old.jobs.wait('mail', 'now');
    assert.deepEqual(began, ['now']);
    assert.match(errors.join(), /upgrade this node/);
    await assert.rejects(old.jobs.start('mail', { id: 'late' }), { code: 'incompatible' });
    await today.jobs.define('mail', { concurrency: 1, timeout: '1m', keep: '1d' }, () => 'today');
    assert.equal((await old.jobs.wait('mail', 'soon')).node, 'old');
    assert.deepEqual(began, ['now', 'soon']);
  });

  it('aborts a cancelled run, reads it as failed, and runs it after retry', async () => {
    const signals: AbortSignal[] = [];
    await old.jobs.define('print', {}, async ({ signal, input }) => {
      if (signals.push(signal) === 1) await once(signal, 'abort');
      return input;
    });
    await old.jobs.start('print', { id: 'x', input: 7 });
    await eventually('it runs', () => signals.length === 1);
    assert.equal(await today.jobs.cancel('print', 'x'), true);
    await eventually('it is aborted', () => signals[0]?.aborted === true);
    assert.equal((await old.jobs.wait('print', 'x')).error, 'the run was cancelled');
    await today.jobs.retry('print', 'x');
    assert.equal((await old.jobs.wait('print', 'x')).result, 7);
  });

  it('stores no input of a failed run, so retry explains why it cannot start it', async () => {
    await old.jobs.define('fax', {}, () => assert.fail('no line'));
    await today.jobs.start('fax', { id: 'x', input: 7 });
    await today.jobs.wait('fax', 'x');
    await assert.rejects(today.jobs.retry('fax', 'x'), { code: 'incompatible', message: /kept no input/ });
  });
});
