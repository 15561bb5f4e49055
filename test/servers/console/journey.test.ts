import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import mqtt from 'mqtt';
import type { Locator, Page, Request } from 'playwright-core';
import { eventually, Programs } from '../../integration/process-fixture.ts';
import { skipWithout } from '../needs.ts';
import { type ConsoleTab, openConsoleTab } from './console-tab.ts';
import { dataKey } from '../../fixtures/data-key.ts';

const password = 'a password for the test';
const firstViewBytesMax = 150_000;
const tabsMax = 80;
const accounts = {
  anna: { key: password, manage: ['*'], subscribe: ['/**'], publish: ['/**'] },
  vera: { key: password, view: ['*'], subscribe: ['/**'] },
};
const tenant = `
{ kind: tenant, name: acme }
---
{ kind: account, name: admin, tenant: acme, password: ${password}, manage: ['*'], subscribe: ['/**'], follow: ['*'] }
---
{ kind: account, name: guest, tenant: acme, password: ${password}, view: ['*'] }
---
{ kind: product, name: pump, tenant: acme, properties: { level: number } }
---
{ kind: stream, name: levels, tenant: acme, topics: [/device/**] }
---
{ kind: rule, name: low, tenant: acme, from: '/device/pump/{device}/**', each: device, alarm: { silent: 1h } }
`;

/** The buttons that change nothing in the cluster. Each account may make tokens with its own rights. */
const harmless = [
  /^(?:Check again|Hide|Search|Read|Tap|Explain|Find a topic|Table|Columns|Export|Show|Save as CSV|Copy|New token)$/,
  /^(?:\d+ ?[a-z]|[a-z]+ \d+|Other range|Show the last 30 days|Compare with other devices|\+\s+\S+\/\w+|[-+−←→])$/,
  /^(?:Active|Past|Mutes|Receivers|Past alarms|Alarms of this rule|All its devices|Show the devices|All|Locks|Elections|Directory|Jobs)$/,
];
/** The administrator of a tenant may have every button but those for the whole cluster. */
const ofTenant =
  /^(?!.*(?:bridge|tenant|voter|listener|broker))(?!(?:Deny|Allow|Drain|Restore|Try|Test the connection|Write a key)$)/is;

describe("an operator's journey through the console, starting from an empty cluster", function journey() {
  this.timeout(240_000);
  const stops: (() => unknown)[] = [];
  const hookBodies: string[] = [];
  let tab: ConsoleTab;
  let page: Page;
  let device: mqtt.MqttClient;
  let [url, brokerUrl, hookUrl] = ['', '', ''];

  before(async function start() {
    skipWithout(this, ['chromium', '--version']);
    skipWithout(this, ['which', 'mosquitto_pub']);
    const folder = mkdtempSync(join(tmpdir(), 'scalebus-journey-'));
    const programs = new Programs();
    const hook = createServer((request, response) => {
      request.on('data', (chunk) => hookBodies.push(String(chunk))).on('end', () => response.end());
    }).listen(0, '127.0.0.1');
    stops.push(
      () => rmSync(folder, { recursive: true }),
      () => hook.close().closeAllConnections(),
      () => programs.stop(),
    );
    await once(hook, 'listening');
    hookUrl = `http://127.0.0.1:${(hook.address() as AddressInfo).port}/`;
    const config = join(folder, 'node.yaml');
    writeFileSync(config, JSON.stringify({ name: 'hub', data: 'data', dataKey, seeds: [], accounts }));
    const ports = ['--listen', '--mqtt', '--http'].flatMap((flag) => [flag, '127.0.0.1:0']);
    const node = programs.runCommand('hub', ['node', '--config', config, '--registry', '--json', ...ports]);
    brokerUrl = `mqtt://${(await node.until(/"mqtt".*"address":"([^"]+)"/, 0, 90_000))[1]}`;
    [, url = ''] = await node.until(/"url":"([^"]+)"/);
    tab = await openConsoleTab(url, stops);
    ({ page } = tab);
  });
  after(async () => {
    for (const stop of stops.toReversed()) await stop();
  });

  const inPage = (title: string, steps: () => Promise<void>): unknown => it(title, () => tab.check(steps));
  const link = (name: string): Locator => page.locator('main').getByRole('link', { name, exact: true });
  const entry = (name: string): Locator => page.getByRole('navigation').getByRole('link', { name, exact: true });
  const dialog = (): Locator => page.getByRole('dialog');
  const input = (name: string, within: Page | Locator = page): Locator =>
    within.getByLabel(name, { exact: true }).and(page.locator('input, select, textarea'));
  const report = (properties: object): Promise<unknown> =>
    device.publishAsync('boiler/b1/report', JSON.stringify(properties), { qos: 1 });

  /** Presses Tab until the target has the focus, and then types. */
  async function typeAt(target: Locator, keys = '\n'): Promise<void> {
    await target.waitFor();
    for (let count = 0; (await target.and(page.locator(':focus')).count()) === 0; count += 1) {
      assert.ok(count < tabsMax, `the Tab key does not reach ${String(target)}`);
      await page.keyboard.press('Tab');
    }
    await page.keyboard.type(keys);
  }

  /** The step that the Overview marks as the next one. */
  async function nextStep(label: string): Promise<void> {
    await entry('Overview').click();
    await page.locator('[aria-current=step]').getByRole('link', { name: label }).click();
  }

  async function apply(): Promise<void> {
    await tab.button('Review and apply').click();
    await tab.button('Apply').click();
    await dialog().waitFor({ state: 'detached' });
  }

  inPage('loads at most 150 KB and no editor for the first view', async () => {
    const requests: Request[] = [];
    const note = (request: Request): unknown => requests.push(request);
    await page.getByLabel('Account').waitFor();
    // With a route the browser has no cache.
    await page.route('**/no-such-file', (route) => route.abort());
    page.on('requestfinished', note);
    await page.reload();
    await tab.logIn('anna', password);
    await tab.see('1 of 6 done');
    await tab.settle();
    page.off('requestfinished', note);
    await page.unrouteAll();
    // The page repeats its questions, so each address counts once.
    const distinct = new Map(requests.map((request) => [request.url(), request]));
    const sizes = await Promise.all(Array.from(distinct.values(), (request) => request.sizes()));
    const bytes = sizes.reduce((sum, { responseBodySize }) => sum + responseBodySize, 0);
    if (process.env['SCREENSHOTS'] !== undefined) process.stdout.write(`the first view has ${bytes} bytes\n`);
    assert.ok(bytes > 10_000 && bytes <= firstViewBytesMax, `${bytes} bytes`);
    const scripts = requests.filter((request) => request.resourceType() === 'script');
    const code = await Promise.all(scripts.map(async (request) => (await request.response())?.text()));
    assert.match(code.join(), /First steps/);
    assert.doesNotMatch(code.join(), /cm-content|u-over|YAMLParseError/);
  });

  inPage('describes a product with the keyboard alone', async () => {
    await typeAt(link('New product'));
    await typeAt(input('Name'), 'boiler');
    await typeAt(input('Title'), 'Gas boiler');
    await typeAt(tab.button('Add property'));
    await page.locator('[aria-label="Name of property 1"]:focus').waitFor();
    await page.keyboard.type('temperature');
    const property = page.getByRole('group', { name: 'Property 1', exact: true });
    await typeAt(input('Title', property), 'Temperature');
    await typeAt(input('Unit', property), '°C');
    await typeAt(tab.button('Review and apply'));
    await typeAt(tab.button('Apply'));
    await tab.see('Applied: product/boiler');
  });

  inPage('adds a device with the keyboard alone, and runs the line that sends its first report', async () => {
    await typeAt(link('Add a device'));
    await typeAt(input('Id', dialog()), 'b1\n');
    await promisify(execFile)('bash', ['-c', await page.getByText(/^mosquitto_pub/).innerText()]);
    await tab.row('Properties', /Temperature.*21\.5 °C/).waitFor();
    await link('New history').waitFor();
    device = await mqtt.connectAsync(brokerUrl, { reconnectPeriod: 0 });
    stops.push(() => device.endAsync(true));
    await device.subscribeAsync('boiler/b1/command/+');
  });

  inPage('composes a rule, and changes it later without a warning', async () => {
    await nextStep('New rule');
    await input('Name of the rule').fill('too-hot');
    await tab.button('Add alarm').click();
    await input('Value (°C)').fill('70');
    await apply();
    await link('too-hot').click();
    await page.getByRole('button', { name: /^Alarm/ }).click();
    await input('Value (°C)').fill('80');
    await apply();
    await page.getByText('The steps follow as you type.').waitFor();
    await tab.see('Temperature is above 80 °C');
    assert.equal(await page.getByText('nobody subscribes').count(), 0);
  });

  inPage('acknowledges the alarm with the keyboard alone', async () => {
    await report({ temperature: 95, firmware: '1.0' });
    await typeAt(link('1 active'));
    await typeAt(tab.button('Acknowledge', tab.row('Active alarms', 'boiler/b1')));
    await typeAt(input('Note', dialog()), 'on my way\n');
    await tab.see('by anna: on my way');
  });

  inPage('keeps the readings, and draws a chart', async () => {
    await nextStep('New history');
    await input('Name').fill('plant');
    await apply();
    await link('Show the charts').click();
    await tab.button('boiler/b1').click();
    await tab.see(/No numbers were reported|No history records/);
    await report({ temperature: 96 });
    await link('1h').click();
    await page.getByRole('application', { name: 'Temperature (°C): last value 96 °C' }).waitFor();
    await entry('Overview').click();
    await tab.row('Active alarms', /too-hot.*b1/).waitFor();
    await tab.settle();
    await page.getByRole('list', { name: 'First steps' }).waitFor({ state: 'detached' });
  });

  inPage('makes a bridge that delivers a report', async () => {
    await entry('Bridges').click();
    await link('New bridge').click();
    await input('Name').fill('hook');
    await input('Server').fill(hookUrl);
    await tab.button('Test the connection').click();
    await tab.see(/responds to node hub/);
    await apply();
    await link('Show the bridges').click();
    await tab.see('Delivered');
    await report({ temperature: 97 });
    await eventually('the webhook has the report', () => hookBodies.join('').includes('"temperature":97'));
  });

  inPage('rolls out a firmware', async () => {
    const order = new Promise((resolve) => device.once('message', (_topic, payload) => resolve(String(payload))));
    await entry('Rollouts').click();
    await tab.button('Upload a file').click();
    const file = { name: 'boiler-2.0.bin', mimeType: 'application/octet-stream', buffer: Buffer.from('a firmware') };
    await input('File', dialog()).setInputFiles(file);
    await tab.button('Upload').click();
    await link('Roll out').click();
    await page.getByLabel('Version').fill('2.0');
    await page.getByLabel('Product').fill('boiler');
    await tab.button('Review').click();
    await tab.button('Start').click();
    await tab.row('Devices of the rollout', 'boiler/b1').waitFor();
    assert.match(String(await order), /"version":"2\.0"/);
    await report({ firmware: '2.0' });
    await link('← All rollouts').click();
    await tab.row('Rollouts', /boiler-2.0.*1 of 1 done/).waitFor();
  });

  describe('other accounts', () => {
    before(async () => {
      const post = async (user: string, path: string, body: object): Promise<void> => {
        const headers = { authorization: `Basic ${btoa(`${user}:${password}`)}`, 'content-type': 'application/json' };
        const response = await fetch(`${url}api/${path}`, { method: 'POST', headers, body: JSON.stringify(body) });
        assert.ok(response.ok, await response.text());
      };
      await post('anna', 'resources/apply', { text: tenant });
      await post('admin@acme', 'devices/put', { device: 'pump/p1', entry: {} });
    });

    /** The errors of the view, texts that must be hidden, and buttons that are not allowed. The browser notes a refused request as a fault. */
    async function findWrong(allowed: readonly RegExp[], hidden: RegExp): Promise<string[]> {
      await tab.settle();
      const place = new URL(page.url()).hash;
      const errors = await page.locator('main .notice.bad').allInnerTexts();
      const secrets = hidden.exec(await page.innerText('main')) ?? [];
      const labels = await page.locator('main :is(button, a.button, a[href*="new="]):visible').allInnerTexts();
      // The tap pauses and saves only in the browser.
      const own = place.startsWith('#/tap') ? [...allowed, /^(?:Pause|Save)$/] : allowed;
      const buttons = labels.filter((label) => !own.some((one) => one.test(label)));
      return [...errors, ...secrets, ...buttons].map((text) => `${place}: ${text}`);
    }

    const others = /boiler|too-hot|anna|tenant--/;
    for (const [name, who, allowed, hidden] of [
      ['vera', 'a viewer', harmless, /a password for/],
      ['admin@acme', 'the administrator of a tenant', [ofTenant], others],
      ['guest@acme', 'a viewer of a tenant', harmless, others],
    ] as const) {
      inPage(`let ${who} open every entry and its first item, and offer nothing that is refused`, async () => {
        await tab.button('Log out').click();
        await tab.logIn(name, password);
        const titles = await page.locator('nav a').allInnerTexts();
        assert.ok(titles.includes('Devices'), titles.join());
        for (const title of titles) {
          await entry(title).click();
          await page.getByRole('heading', { level: 1, name: title, exact: true }).waitFor();
          tab.faults.push(...(await findWrong(allowed, hidden)));
          const item = page.locator('main tbody a:visible').first();
          if ((await item.count()) === 0) continue;
          await item.click();
          tab.faults.push(...(await findWrong(allowed, hidden)));
        }
      });
    }

    inPage('let a tenant change its stored rule without a warning', async () => {
      await tab.button('Log out').click();
      await tab.logIn('admin@acme', password);
      await entry('Rules').click();
      await link('low').click();
      await page.getByRole('button', { name: /^Alarm/ }).click();
      await input('Severity').selectOption('critical');
      await apply();
    });
  });
});
