import assert from 'node:assert/strict';
import type { ClusterNode } from '../../../src/index.ts';
import { Consoles, key } from '../../integration/console/console-fixture.ts';
import { skipWithout } from '../needs.ts';
import { type ConsoleTab, openConsoleTab } from './console-tab.ts';

describe('the Jobs page in Chromium', function inChromium() {
  this.timeout(240_000);
  const consoles = new Consoles();
  const stops: (() => unknown)[] = [() => consoles.stop()];
  let node: ClusterNode;
  let tab: ConsoleTab;

  const confirm = (label: string): Promise<void> => tab.button(label, tab.page.getByRole('dialog')).click();

  before(async function start() {
    skipWithout(this, ['chromium', '--version']);
    const started = await consoles.start({ registry: true, accounts: { anna: { key, manage: ['*'] } } });
    ({ node } = started);
    tab = await openConsoleTab(started.client.url, stops);
    await tab.logIn('anna', key);
  });
  after(async () => {
    for (const stop of stops.toReversed()) await stop();
  });

  it('lists jobs and runs, and retries, starts and cancels a run', () =>
    tab.check(async () => {
      let isBroken = true;
      await node.jobs.define('invoice', {}, ({ input }) => (isBroken ? assert.fail('no paper') : input));
      await node.jobs.start('invoice', { id: 'order-17', input: { cents: 950 } });
      await node.jobs.start('invoice', { id: 'order-18', input: { cents: 120 }, delay: '1h' });
      await node.jobs.start('report', { id: 'monday' });
      await node.jobs.wait('invoice', 'order-17');
      await tab.open('jobs');
      await tab.see('report');
      await tab.look('jobs');
      await tab.page.getByRole('link', { name: 'invoice' }).click();
      await tab.see('no paper');
      await tab.look('runs');
      await tab.lookOnPhone('runs');

      isBroken = false;
      await tab.button('Retry', tab.row('Runs', 'order-17')).click();
      await confirm('Retry');
      await tab.row('Runs', 'no paper').waitFor({ state: 'detached' });
      assert.deepEqual((await node.jobs.wait('invoice', 'order-17')).result, { cents: 950 });

      await tab.button('Start a run').click();
      await tab.page.getByLabel('Id', { exact: true }).fill('order-19');
      await tab.page.getByLabel('Not before').fill('2999-01-01T00:00:00Z');
      await confirm('Start a run');
      await tab.button('Cancel run', tab.row('Runs', /order-19.*delayed/)).click();
      await confirm('Cancel run');
      assert.equal((await node.jobs.wait('invoice', 'order-19')).isCancelled, true);
    }));

  it('pauses and resumes a job, and removes all its runs of a state', () =>
    tab.check(async () => {
      await node.jobs.define('fax', {}, () => 'sent');
      await tab.open('jobs');
      await tab.button('Pause', tab.row('Jobs', 'fax')).click();
      await confirm('Pause');
      await tab.row('Jobs', /fax.*paused/).waitFor();
      await node.jobs.startMany('fax', [{ id: 'now' }, { id: 'later', delay: '1h' }]);
      await tab.button('Resume', tab.row('Jobs', 'fax')).click();
      await confirm('Resume');
      assert.equal((await node.jobs.wait('fax', 'now')).result, 'sent');
      await tab.open('jobs?job=fax&state=delayed');
      await tab.button('Remove all').click();
      await confirm('Remove all');
      await tab.see('No run matches.');
      assert.equal(await node.jobs.status('fax', 'later'), undefined);
    }));
});
