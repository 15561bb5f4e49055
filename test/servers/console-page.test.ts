/** The page in a real browser. `SCREENSHOTS=folder` saves a picture of each view. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import axe from 'axe-core';
import { chromium, type Locator, type Page } from 'playwright-core';
import { concernsOf } from '../../src/host/concerns.js';
import { eventually } from '../integration/process-fixture.js';
import { type ConsoleCluster, password, startConsoleCluster } from './console-cluster.js';
import { skipWithout } from './needs.js';

describe('the page of the console in Chromium', function inChromium() {
  this.timeout(240_000);
  const stops: (() => unknown)[] = [];
  const faults: string[] = [];
  let cluster: ConsoleCluster;
  let page: Page;

  before(async function start() {
    skipWithout(this, ['chromium', '--version']);
    cluster = await startConsoleCluster(stops);
    const browser = await chromium.launch({
      executablePath: execFileSync('which', ['chromium'], { encoding: 'utf8' }).trim(),
      // Keeps the browser's own services from the network.
      args: ['--no-proxy-server', '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1'],
    });
    stops.push(() => browser.close());
    page = await browser.newPage({ viewport: { width: 1360, height: 860 } });
    page.setDefaultTimeout(60_000);
    page.on(
      'console',
      (message) =>
        ['error', 'warning'].includes(message.type()) && faults.push(`${message.text()} ${message.location().url}`),
    );
    page.on('pageerror', (error) => faults.push(error.message));
    page.on(
      'request',
      (request) => request.url().startsWith(cluster.url) || faults.push(`request to ${request.url()}`),
    );
    await page.goto(cluster.url);
    await page.getByLabel('Account').waitFor();
    await look('login');
    await logIn('anna');
  });
  after(async () => {
    for (const stop of stops.toReversed()) await stop();
  });

  /** A test that also fails on an error in the browser, a request to another address, or a barrier for assistive tools. */
  const inPage = (title: string, run: () => Promise<void>): unknown =>
    it(title, async () => {
      try {
        await run();
      } catch (cause) {
        throw new Error(
          `the page shows: ${(await page.innerText('main')).replaceAll(/\s+/g, ' ').slice(0, 1500)} ${faults.splice(0).join()}`,
          {
            cause,
          },
        );
      }
      assert.deepEqual(faults.splice(0), []);
    });
  const open = (place: string): Promise<unknown> => page.goto(`${cluster.url}#/${place}`);
  const see = (text: string | RegExp): Promise<void> =>
    page.locator('main').getByText(text).filter({ visible: true }).first().waitFor();
  const button = (name: string, within: Page | Locator = page): Locator =>
    within.getByRole('button', { name, exact: true });
  const row = (table: string, hasText: string | RegExp): Locator =>
    page.getByRole('table', { name: table, exact: true }).getByRole('row').filter({ hasText }).first();

  async function logIn(name: string): Promise<void> {
    await page.getByLabel('Account').fill(name);
    await page.getByLabel('Password').fill(password);
    await page.keyboard.press('Enter');
    await button('Log out').waitFor();
  }

  async function look(name: string): Promise<void> {
    await page.locator('[aria-busy]').first().waitFor({ state: 'detached' });
    if (await page.evaluate('typeof axe === "undefined"')) await page.evaluate(axe.source);
    for (const colorScheme of ['dark', 'light'] as const) {
      await page.emulateMedia({ colorScheme });
      const folder = process.env['SCREENSHOTS'];
      if (folder !== undefined) {
        await page.screenshot({ path: join(folder, `${name}-${colorScheme}.png`), fullPage: true, caret: 'initial' });
      }
      const options = {
        preload: false,
        resultTypes: ['violations'],
        ...(colorScheme === 'dark' ? { runOnly: 'color-contrast' } : {}),
      };
      const found = await page.evaluate<axe.Result[]>(
        `axe.run(${JSON.stringify(options)}).then((all) => all.violations)`,
      );
      faults.push(...found.map(({ id, nodes }) => `${name}, ${colorScheme}: ${id} at ${nodes[0]?.html}`));
    }
    assert.ok(await page.evaluate('document.documentElement.scrollWidth <= innerWidth'), `${name} is too wide`);
  }

  inPage('taps the events of another node, and keeps them during a pause', async () => {
    await page.getByRole('link', { name: 'Live tap' }).press('Enter');
    await page.getByLabel('Pattern').press('Enter');
    await row('Events', /gateway.*\/device\/room\/r4/).waitFor();
    await button('Pause').click();
    await eventually(
      'the subscription ends',
      () => !cluster.hub.bus.subscriptions().some(({ patterns }) => patterns.includes('/device/**')),
    );
    await row('Events', '/device/room/r4').locator('summary').click();
    await look('tap');
  });

  inPage('explains who receives an event, and why another does not', async () => {
    await open('explain');
    await page.getByLabel('Topic').fill('/orders/17/paid');
    await button('Explain').click();
    await row('Would receive it', /worker.*\/orders\/\*\/paid/).waitFor();
    await row('Would not receive it', /worker.*The pattern ends before "paid"/).waitFor();
    await look('explain');
  });

  inPage('acknowledges an alarm with the keyboard alone', async () => {
    await open('alarms');
    await button('Acknowledge', row('Active alarms', 'r4')).press('Enter');
    await page.getByRole('dialog').waitFor();
    await page.keyboard.type('on my way\n');
    await see('by anna: on my way');
    await page.locator('h2:focus').waitFor();
    assert.match(JSON.stringify(await cluster.hub.rpc.invoke('scalebus.alarms', 'list', {})), /"seen":true/);
    await look('alarms');
  });

  inPage('edits a rule, tries it on recorded events, and applies it', async () => {
    const hot: string[] = [];
    cluster.hub.bus.subscribe('/hot/*', ({ topic }) => void hot.push(topic));
    await open('rules?name=forward');
    const editor = page.getByLabel('Text of the rule');
    const text = await editor.inputValue();
    await editor.fill(text.replace('> 90', '>'));
    await see(/^Line \d+: expected/);
    await editor.fill(text.replace('> 90', '> 42'));
    await page.getByRole('list', { name: 'Flow' }).getByText('> 42').waitFor();
    await button('Load from a stream').click();
    await page.getByLabel('Stream', { exact: true }).selectOption('reports');
    await button('Load from a stream', page.getByRole('dialog')).click();
    await button('Try').click();
    await row('Result of the trial', '/hot/r4').waitFor();
    assert.equal(hot.length, 0);
    const loaded = await page.getByLabel('Events, one').inputValue();
    await button('Record live events').click();
    await eventually(
      'live events replace the loaded ones',
      async () => (await page.getByLabel('Events, one').inputValue()) !== loaded,
    );
    await button('Record live events').click();
    await page.getByLabel('Events, one').fill(loaded.split('\n').slice(-6).join('\n'));
    await button('Try').click();
    await see(/^Events: 6\./);
    await look('rule');
    await button('Review and apply').click();
    await see('+ where: value.properties.temperature > 42');
    await look('apply');
    await button('Apply').click();
    await see('Applied as revision');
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
    'overview?node=worker': 'clock of hub',
    overview: '3 of 3',
  };
  for (const [place, text] of Object.entries(views)) {
    inPage(`shows ${place} in light and dark`, async () => {
      await open(place);
      await see(text);
      await look(place.replaceAll(/\W/g, '-'));
    });
  }

  inPage('pauses and resumes a bridge and a rule', async () => {
    for (const place of ['bridges', 'rules?name=forward']) {
      await open(place);
      await see(place === 'bridges' ? '/***' : 'Trial');
      for (const action of ['Pause', 'Resume']) {
        await button(action).click();
        await button(action, page.getByRole('dialog')).click();
      }
      await button('Pause').waitFor();
    }
  });

  inPage('explains a topic from the node that publishes it, and keeps rows under the pointer', async () => {
    await open('topics');
    await row('Topics by rate', '/device/room/r1/').hover();
    const timer = setInterval(() => Array.from({ length: 20 }, () => cluster.hub.bus.publish('/busy', 1)), 20);
    await row('Topics by rate', /busy.*\d\d[\d.]*\/s/)
      .waitFor()
      .finally(() => clearInterval(timer));
    assert.doesNotMatch(await row('Topics by rate', '/s').innerText(), /busy/);
    await row('Topics by rate', '/device/room/r1/').getByText('Explain').click();
    await see('An event from gateway');
  });

  inPage('names a resource that has failed in the overview', async () => {
    const text = `kind: listener\nname: taken\nnodes: [hub]\nlisten: tcp://${new URL(cluster.url).host}`;
    await cluster.hub.resources.apply([{ file: 'taken.yaml', text }]);
    await open('resources');
    await row('State on each node', /hubfailed/).waitFor();
    await open('overview');
    await page.reload();
    await see('listener/taken has failed on hub.');
    await open('resources');
    await button('Delete', row('Resources', 'listener/taken')).click();
    await button('Delete', page.getByRole('dialog')).click();
    await row('State on each node', /hubready/).waitFor();
    await page.reload();
  });

  inPage('names a concern and what one failure can lose in the overview, with their remedies', async () => {
    const concern = { kind: 'stopped', subject: 'consumer c', message: 'it has ended', remedy: 'start it' } as const;
    const clear = concernsOf(cluster.hub).raise(concern);
    await open('overview');
    await page.reload();
    await see('hub, consumer c: it has ended (start it)');
    await row('What one failure can lose', /registry.*its only voter is hub.*add two voters/).waitFor();
    clear();
    await page.reload();
  });

  inPage('marks where nodes disagree', async () => {
    // Real nodes agree again within moments, so the answer is changed on its way.
    const sample = await (await page.request.get(`${cluster.url}api/overview`)).text();
    const body = sample.replace('"differences":[]', '"differences":[{"name":"worker","status":"suspect"}]');
    await page.route('**/api/overview', (route) => route.fulfill({ body }));
    await open('overview');
    await row('Members as each node sees them', /suspect differs/).waitFor();
    await look('disagreement');
    await page.unrouteAll({ behavior: 'wait' });
  });

  inPage('fits a phone, and shows a chart as a table', async () => {
    await open('overview');
    await page.setViewportSize({ width: 390, height: 800 });
    await button('Table').first().click();
    await row('Published', /\d\d:\d\d/).waitFor();
    await look('phone');
    await page.setViewportSize({ width: 1360, height: 860 });
  });

  inPage('keeps the texts of a device as text', async () => {
    const id = `<script>alert(1)<img src=x>"'\u202egnp`;
    const shown = id.replace('\u202e', '\\u202e');
    const report = await cluster.connect(id);
    await open('tap?topic=/device/**&search=script');
    await see(/^connected$/);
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
      await open(place);
      await page.locator(`nav [aria-current][href="#/${place.split('?')[0]}"]`).waitFor();
      await see(shown);
      assert.equal(await page.locator('main :is(script, img)').count(), 0);
      assert.doesNotMatch(await page.innerText('main'), /\u202e|n{400}/);
    }
    await see('(64,000 characters)');
    await look('odd-texts');
  });

  inPage('leads through the pages of sessions', async () => {
    await Promise.all(Array.from({ length: 50 }, (_, index) => cluster.connect(`more${index}`)));
    await open('sessions');
    const sessions = page.locator('section').first();
    await sessions.getByText('Next page').waitFor();
    const first = await sessions.locator('td:first-child').allInnerTexts();
    await sessions.getByText('Next page').click();
    await sessions.getByText('First page').waitFor();
    await row('Sessions', 'gateway').waitFor();
    const second = await sessions.locator('td:first-child').allInnerTexts();
    assert.equal(new Set([...first, ...second]).size, 50 + second.length);
  });

  inPage('shows a killed node within 3 s', async () => {
    await open('overview');
    await see('All nodes healthy');
    cluster.worker.kill('SIGKILL');
    // A look that is late counts as a short one, so time in which the machine does not run this process or the browser is left out.
    let [tookMs, lookedAtMs] = [0, performance.now()];
    await eventually('the page shows the node', async () => {
      const isShown = await row('Nodes', /worker(no answer|suspect|failed)/).isVisible();
      tookMs += Math.min(Math.round(performance.now() - lookedAtMs), 200);
      lookedAtMs = performance.now();
      return isShown;
    });
    if (process.env['SCREENSHOTS'] !== undefined) process.stdout.write(`the killed node showed after ${tookMs} ms\n`);
    assert.ok(tookMs < 3000, `${tookMs} ms`);
    await see('worker has failed');
    await look('killed');
  });

  inPage('shows another account only what its rights allow', async () => {
    await open('explain');
    await button('Log out').click();
    await logIn('ben');
    assert.deepEqual(await page.locator('nav a').allInnerTexts(), ['Devices', 'Rules', 'Alarms']);
    await open('devices');
    await see('room/r1');
    assert.equal(await page.locator('tbody tr').count(), 1);
    await open('rules?name=forward');
    await see('/hot/{device}');
    assert.equal(await page.locator('textarea').count(), 0);
  });
});
