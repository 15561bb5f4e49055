import assert from 'node:assert/strict';
import type { Page } from 'playwright-core';
import { healthOf } from '../../src/host/node-health.ts';
import { eventually } from '../integration/process-fixture.ts';
import { type ConsoleCluster, password, startConsoleCluster } from './console-cluster.ts';
import { type ConsoleTab, openConsoleTab } from './console/console-tab.ts';
import { skipWithout } from './needs.ts';

describe('the console page in Chromium', function inChromium() {
  this.timeout(240_000);
  const stops: (() => unknown)[] = [];
  let cluster: ConsoleCluster;
  let tab: ConsoleTab;
  let page: Page;

  before(async function start() {
    skipWithout(this, ['chromium', '--version']);
    cluster = await startConsoleCluster(stops);
    tab = await openConsoleTab(cluster.url, stops);
    ({ page } = tab);
    await page.getByLabel('Account').waitFor();
    await tab.look('login');
    await tab.logIn('anna', password);
  });
  after(async () => {
    for (const stop of stops.toReversed()) await stop();
  });

  const inPage = (title: string, steps: () => Promise<void>): unknown => it(title, () => tab.check(steps));

  inPage('taps the events of another node, and keeps them during a pause', async () => {
    await page.getByRole('link', { name: 'Live tap' }).press('Enter');
    await page.getByLabel('Pattern').press('Enter');
    await tab.row('Events', /gateway.*\/device\/room\/r4/).waitFor();
    await tab.button('Pause').click();
    await eventually(
      'the subscription ends',
      () => !cluster.hub.bus.subscriptions().some(({ patterns }) => patterns.includes('/device/**')),
    );
    await tab.row('Events', '/device/room/r4').locator('summary').click();
    await tab.look('tap');
  });

  inPage('explains who receives an event, and why another does not', async () => {
    await tab.open('explain');
    await page.getByLabel('Topic').fill('/orders/17/paid');
    await tab.button('Explain').click();
    await tab.row('Would receive it', /worker.*\/orders\/\*\/paid/).waitFor();
    await tab.row('Would not receive it', /worker.*The pattern ends before "paid"/).waitFor();
    await tab.look('explain');
  });

  inPage('acknowledges an alarm with the keyboard alone', async () => {
    await tab.open('alarms');
    await tab.button('Acknowledge', tab.row('Active alarms', 'r4')).press('Enter');
    await page.getByRole('dialog').waitFor();
    await page.keyboard.type('on my way\n');
    await tab.see('by anna: on my way');
    await page.locator('h2:focus').waitFor();
    assert.match(JSON.stringify(await cluster.hub.rpc.invoke('scalebus.alarms', 'list', {})), /"seen":true/);
    await tab.look('alarms');
  });

  inPage('edits a rule, tries it on recorded events, and applies it', async () => {
    const hot: string[] = [];
    cluster.hub.bus.subscribe('/hot/*', ({ topic }) => void hot.push(topic));
    await tab.open('rules?name=forward');
    const editor = page.getByLabel('Text of the rule');
    const { text } = (await cluster.hub.resources.get('rule/forward'))[0] ?? assert.fail('no rule');
    await editor.fill(text.replace('> 90', '>'));
    await tab.see('Type the value to compare with.');
    await editor.fill(text.replace('> 90', '> 90)'));
    await tab.see(/^Line \d+: expected/);
    await editor.fill(text.replace('> 90', '> 42'));
    await page.getByRole('list', { name: 'Stages' }).getByText('is above 42').waitFor();
    await tab.button('Load from a stream').click();
    await page.getByLabel('Stream', { exact: true }).selectOption('reports');
    await tab.button('Load from a stream', page.getByRole('dialog')).click();
    await tab.button('Try').click();
    await tab.row('Result of the dry run', '/hot/r4').waitFor();
    assert.equal(hot.length, 0);
    const loaded = await page.getByLabel('Events, one').inputValue();
    await tab.button('Record live events').click();
    await eventually(
      'live events replace the loaded ones',
      async () => (await page.getByLabel('Events, one').inputValue()) !== loaded,
    );
    await tab.button('Record live events').click();
    await page.getByLabel('Events, one').fill(loaded.split('\n').slice(-6).join('\n'));
    await tab.button('Try').click();
    await tab.see(/^Events: 6\./);
    await tab.look('rule');
    await tab.button('Review and apply').click();
    await tab.see('+ where: value.properties.temperature > 42');
    await tab.look('apply');
    await tab.button('Apply').click();
    await tab.see('Applied as revision');
    await eventually('the new rule runs', () => hot.includes('/hot/r4'));
  });

  const views = {
    topology: 'Send buffer',
    services: 'scalebus.node',
    topics: '/device/room/r1/',
    streams: 'billing',
    bridges: '/***',
    devices: 'room/r4',
    'devices?device=room/r1': 'humidity',
    sessions: 'name/r4',
    rules: 'too-warm',
    resources: 'bridge/webhook',
    'resources?id=bridge/webhook': 'forwards:',
    registry: '/locks/nightly-export',
    objects: /^order$/,
    audit: /^login$/,
    'nodes?node=worker': 'clock of hub',
    nodes: '3 of 3',
    overview: 'billing of reports',
  };
  for (const [place, text] of Object.entries(views)) {
    inPage(`shows ${place} in light and dark`, async () => {
      await tab.open(place);
      await tab.see(text);
      await tab.look(place.replaceAll(/\W/g, '-'));
    });
  }

  inPage('pauses and resumes a bridge and a rule', async () => {
    for (const place of ['bridges', 'rules?name=forward']) {
      await tab.open(place);
      await tab.see(place === 'bridges' ? '/***' : 'Dry run');
      for (const action of ['Pause', 'Resume']) {
        await tab.button(action).click();
        await tab.button(action, page.getByRole('dialog')).click();
      }
      await tab.button('Pause').waitFor();
    }
  });

  inPage('explains a topic from the node that publishes it, and keeps rows under the pointer', async () => {
    await tab.open('topics');
    await tab.row('Topics by rate', '/device/room/r1/').hover();
    const timer = setInterval(() => Array.from({ length: 20 }, () => cluster.hub.bus.publish('/busy', 1)), 20);
    await tab
      .row('Topics by rate', /busy.*\d\d[\d.]*\/s/)
      .waitFor()
      .finally(() => clearInterval(timer));
    assert.doesNotMatch(await tab.row('Topics by rate', '/s').innerText(), /busy/);
    await tab.row('Topics by rate', '/device/room/r1/').getByText('Explain').click();
    await tab.see('An event from gateway');
  });

  inPage('names a resource that has failed in the overview', async () => {
    const text = `kind: listener\nname: taken\nnodes: [hub]\nlisten: tcp://${new URL(cluster.url).host}`;
    await cluster.hub.resources.apply([{ file: 'taken.yaml', text }]);
    await tab.open('resources');
    await tab.row('State on each node', /hubfailed/).waitFor();
    await tab.open('overview');
    await page.reload();
    await tab.see('listener/taken has failed on hub.');
    await tab.open('resources');
    await tab.button('Delete', tab.row('Resources', 'listener/taken')).click();
    await tab.button('Delete', page.getByRole('dialog')).click();
    await tab.row('State on each node', /hubready/).waitFor();
    await page.reload();
  });

  inPage('names a concern and what one failure can lose in the overview, with their remedies', async () => {
    const concern = { kind: 'stopped', subject: 'consumer c', message: 'it has ended', remedy: 'start it' } as const;
    const clear = healthOf(cluster.hub).raise(concern);
    await tab.open('overview');
    await page.reload();
    await tab.see('hub, consumer c: it has ended (start it)');
    await page
      .getByRole('listitem')
      .filter({ hasText: /registry.*its only voter is hub.*add two voters/ })
      .waitFor();
    clear();
    await page.reload();
  });

  inPage('marks where nodes disagree', async () => {
    // Real nodes agree again within moments, so the answer is changed on its way.
    const sample = await (await page.request.get(`${cluster.url}api/overview`)).text();
    const body = sample.replace('"differences":[]', '"differences":[{"name":"worker","status":"suspect"}]');
    await page.route('**/api/overview', (route) => route.fulfill({ body }));
    await tab.open('nodes');
    await tab.row('Members as each node sees them', /suspect differs/).waitFor();
    await tab.look('disagreement');
    await page.unrouteAll({ behavior: 'wait' });
  });

  inPage('fits a phone, and shows a chart as a table', async () => {
    await tab.open('nodes');
    await page.setViewportSize({ width: 390, height: 800 });
    await tab.button('Table').first().click();
    await tab.row('Published', /\d\d:\d\d/).waitFor();
    await tab.look('phone');
    await page.setViewportSize({ width: 1360, height: 860 });
  });

  inPage('keeps the texts of a device as text', async () => {
    const id = `<script>alert(1)<img src=x>"'\u202egnp`;
    const shown = id.replace('\u202e', '\\u202e');
    const report = await cluster.connect(id);
    await tab.open('tap?topic=/device/**&search=script');
    await tab.see(/^connected$/);
    report({ temperature: 99, [id]: id, ['n'.repeat(64_000)]: 1 });
    report({ temperature: 99, [id]: id });
    const places = [
      'tap?topic=/device/**&search=script',
      'topics',
      'alarms',
      'sessions',
      'devices',
      `devices?device=${encodeURIComponent(`room/${id}`)}`,
    ];
    for (const place of places) {
      await tab.open(place);
      await page.locator(`nav [aria-current][href="#/${place.split('?')[0]}"]`).waitFor();
      await tab.see(shown);
      assert.equal(await page.locator('main :is(script, img)').count(), 0);
      assert.doesNotMatch(await page.innerText('main'), /\u202e|n{400}/);
    }
    await tab.see('(64,000 characters)');
    await tab.look('odd-texts');
  });

  inPage('leads through the pages of sessions', async () => {
    await Promise.all(Array.from({ length: 50 }, (_, index) => cluster.connect(`more${index}`)));
    await tab.open('sessions');
    const sessions = page.locator('section').first();
    await sessions.getByText('Next page').waitFor();
    const first = await sessions.locator('td:first-child').allInnerTexts();
    await sessions.getByText('Next page').click();
    await sessions.getByText('First page').waitFor();
    await tab.row('Sessions', 'gateway').waitFor();
    const second = await sessions.locator('td:first-child').allInnerTexts();
    assert.equal(new Set([...first, ...second]).size, 50 + second.length);
  });

  inPage('shows a killed node within 3 s', async () => {
    await tab.open('nodes');
    await tab.see('All nodes healthy');
    cluster.worker.kill('SIGKILL');
    // A look that is late counts as a short one, so time in which the machine does not run this process or the browser is left out.
    let [tookMs, lookedAtMs] = [0, performance.now()];
    await eventually('the page shows the node', async () => {
      const isShown = await tab.row('Nodes', /worker(no answer|suspect|failed)/).isVisible();
      tookMs += Math.min(Math.round(performance.now() - lookedAtMs), 200);
      lookedAtMs = performance.now();
      return isShown;
    });
    if (process.env['SCREENSHOTS'] !== undefined) process.stdout.write(`the killed node showed after ${tookMs} ms\n`);
    assert.ok(tookMs < 3000, `${tookMs} ms`);
    await tab.see('worker has failed');
    await tab.look('killed');
  });

  inPage('shows another account only what its rights allow', async () => {
    await tab.open('explain');
    await tab.button('Log out').click();
    await tab.logIn('ben', password);
    assert.deepEqual(await page.locator('nav a').allInnerTexts(), [
      'Overview',
      'Sites',
      'Devices',
      'Products',
      'History',
      'Alarms',
      'Rollouts',
      'Rules',
      'API tokens',
    ]);
    await tab.open('devices');
    await tab.see('room/r1');
    assert.equal(await page.locator('tbody tr').count(), 1);
    await tab.open('rules?name=forward');
    await tab.see('/hot/{device}');
    assert.equal(await page.locator('textarea').count(), 0);
  });
});
