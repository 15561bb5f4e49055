import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import mqtt from 'mqtt';
import type { Locator, Page } from 'playwright-core';
import { toClusterName } from '../../../src/base/tenant-names.ts';
import { loadDevices } from '../../../src/features/devices/api/directory.ts';
import { type ClusterNode, createConsole, createMqttBroker, createNode } from '../../../src/index.ts';
import { skipWithout } from '../needs.ts';
import { type ConsoleTab, openConsoleTab } from './console-tab.ts';

const key = 'a password for the test';
const plant = `
kind: product
name: meter
title: Heat meter
properties:
  temperature: { type: number, title: Temperature, unit: Cel }
  power: { type: number, title: Power, unit: kW }
  energy: { type: number, title: Energy, unit: kWh }
events:
  leak: { title: Leak found }
settings:
  limit: { type: number, title: Limit, unit: Cel, min: 0, max: 120 }
  mail: boolean
---
{ kind: history, name: plant }
---
kind: rule
name: too-hot
from: /device/meter/{device}/message/property/report
each: device
alarm: { raise: value.properties.temperature > 85, severity: critical }
---
{ kind: tenant, name: acme }
---
{ kind: account, name: admin, tenant: acme, password: ${key}, manage: ['*'] }
---
{ kind: product, name: meter, tenant: acme, properties: { power: { type: number, unit: W } } }
---
{ kind: history, name: own, tenant: acme }
`;
const minuteMs = 60_000;

describe('the pages of a site and of its devices in Chromium', function inChromium() {
  this.timeout(240_000);
  const stops: (() => unknown)[] = [];
  let node: ClusterNode;
  let tab: ConsoleTab;
  let page: Page;

  const dialog = (): Locator => page.getByRole('dialog');
  const link = (name: string): Locator => page.locator('main').getByRole('link', { name, exact: true }).first();
  const inPage = (title: string, steps: () => Promise<void>): unknown => it(title, () => tab.check(steps));

  async function confirm(label: string): Promise<void> {
    await tab.button(label, dialog()).click();
    await dialog().waitFor({ state: 'detached' });
  }

  async function become(name: string): Promise<void> {
    await tab.button('Log out').click();
    await tab.logIn(name, key);
    await tab.open('sites');
  }

  /** Ten hours in which each meter takes 2 kW, and counts 1 kWh each minute. */
  async function addMeter(device: string, site: string, displayName = ''): Promise<void> {
    await node.devices.put(device, { displayName, labels: { site, floor: '1' } });
    const nowMs = Date.now();
    const points = Array.from({ length: 601 }, (_, at) => ({
      device,
      timeMs: nowMs - (601 - at) * minuteMs,
      properties: { temperature: 60 + (at % 7), power: 2, energy: 1000 + at },
    }));
    await node.history.write(points);
  }

  before(async function start() {
    skipWithout(this, ['chromium', '--version']);
    const data = mkdtempSync(join(tmpdir(), 'scalebus-sites-page-'));
    const accounts = {
      anna: { key, manage: ['*'] },
      carl: { key, view: ['devices', 'alarms'], devices: ['site=north'] },
    };
    node = createNode({ name: 'hub', port: 0, seeds: [], registry: true, data, accounts, logger: false });
    stops.push(
      () => rmSync(data, { recursive: true }),
      () => node.stop(),
    );
    await node.start();
    const broker = createMqttBroker(node, { listen: '127.0.0.1:0', devices: true });
    const served = createConsole(node, { listen: '127.0.0.1:0' });
    await Promise.all([broker.start(), served.start()]);
    await node.devices.put('meter/m2', { settings: { limit: '9O', old: 'x' } });
    await node.resources.wait((await node.resources.apply([{ file: 'test.yaml', text: plant }])).revision, 60_000);
    await addMeter('meter/m1', 'north', 'Cellar');
    await addMeter('meter/m2', 'north');
    await addMeter('meter/m3', 'south');
    await addMeter(toClusterName('acme', 'meter/t1'), 'harbour');
    await node.history.write([{ device: 'site/north', timeMs: Date.now() - minuteMs, properties: { watts: 4000 } }]);
    const client = await mqtt.connectAsync(broker.urls[0] ?? '', { reconnectPeriod: 0 });
    stops.push(() => client.endAsync(true));
    for (const id of ['m1', 'm3']) await client.publishAsync(`meter/${id}/report`, '{"temperature":91}', { qos: 1 });
    await client.publishAsync('meter/m1/event/leak', '{"liters":3}', { qos: 1 });
    tab = await openConsoleTab(served.url, stops);
    ({ page } = tab);
    await tab.logIn('anna', key);
  });
  after(async () => {
    for (const stop of stops.toReversed()) await stop();
  });

  inPage('list the values of any label, and show the alarms, totals, charts and devices of one', async () => {
    await tab.open('sites');
    await tab.row('Sites', /north.*critical 1 active/).waitFor();
    await tab.look('sites');
    await page.getByLabel('Label', { exact: true }).selectOption('floor');
    await tab.row('Sites', /1.*critical 2 active/).waitFor();
    await tab.open('sites');
    await link('north').click();
    await tab.row('Active alarms', /too-hot.*Cellar.*meter\/m1.*91 °C/).waitFor();
    await tab.row('Totals', /Heat meter · Energy.*3,200 kWh.*1,200 kWh/).waitFor();
    await tab.row('Totals', /Heat meter · Power.*4 kW/).waitFor();
    await tab.row('Totals', /site\/north · watts.*4,000/).waitFor();
    await page.getByRole('img', { name: /Temperature \(°C\)/ }).waitFor();
    await tab.row('Devices', 'meter/m2').waitFor();
    assert.doesNotMatch(await page.innerText('main'), /meter\/m3|\bCel\b/);
    await tab.look('site');
    await tab.lookOnPhone('site');
  });

  inPage('begin the page of a device with its charts, and list its newest readings and events', async () => {
    await link('Cellar').click();
    await tab.row('Events', /Leak found.*"liters":3/).waitFor();
    const readings = page.getByRole('table', { name: 'Readings' }).getByRole('row');
    await readings.nth(20).waitFor();
    const [titles, newest, before] = await readings.allInnerTexts();
    assert.match(`${titles} ${newest} ${before}`, /Temperature \(°C\).*91.*1,600/is);
    await page.getByRole('application', { name: /Temperature \(°C\)/ }).waitFor();
    await page.getByRole('application', { name: /Energy \(kWh\)/ }).waitFor();
    await tab.see('limit 85');
    const cards = await page.locator('main h2').allInnerTexts();
    assert.deepEqual(cards.slice(0, 3), ['Cellar', 'Temperature (°C)', 'Energy (kWh)']);
    assert.doesNotMatch(await page.innerText('main'), /\bCel\b/);
    await tab.look('site-device');
    await tab.lookOnPhone('site-device');
  });

  inPage('have an input for each declared setting, and lose no stored one that does not fit', async () => {
    await tab.button('Edit').click();
    await dialog().getByLabel('Limit (°C)').fill('90');
    await dialog().getByLabel('Display name').fill('Cellar, left');
    await tab.look('site-device-edit');
    await confirm('Save the device');
    const { displayName, settings } = await node.devices.get('meter/m1');
    assert.deepEqual([displayName, settings], ['Cellar, left', { limit: 90 }]);
    await tab.open('devices?device=meter/m2');
    await tab.see('9O');
    await tab.button('Edit').click();
    await dialog().getByLabel('mail').selectOption('true');
    await confirm('Save the device');
    assert.deepEqual((await node.devices.get('meter/m2')).settings, { limit: '9O', old: 'x', mail: true });
  });

  inPage('cancel a kept command', async () => {
    await node.devices.command('meter/m2', 'reset', undefined, { ifOffline: 'keep' });
    await tab.see('reset waits for the device');
    await tab.look('site-device-kept');
    await tab.button('Cancel the command').click();
    await confirm('Cancel the command');
    assert.equal((await node.devices.get('meter/m2')).kept, undefined);
  });

  inPage('say above the charts why a device was refused', async () => {
    (await loadDevices(node)).host.log({ product: 'meter', id: 'm2' }, 'refused', 'its password is wrong');
    await page
      .getByRole('status')
      .filter({ hasText: /^Refused at .*its password is wrong/ })
      .waitFor();
    assert.match(await page.innerText('main'), /Refused at[^]*Energy \(kWh\)/);
  });

  inPage('show an account with a scope only its own devices', async () => {
    await become('carl');
    await tab.row('Sites', /north.*critical 1 active/).waitFor();
    assert.doesNotMatch(await page.innerText('main'), /south/);
    await tab.open('sites?by=floor&site=1');
    await tab.row('Totals', /Power.*4 kW/).waitFor();
    await tab.row('Active alarms', 'meter/m1').waitFor();
    assert.doesNotMatch(await page.innerText('main'), /meter\/m3/);
    await tab.look('site-scope');
  });

  inPage('show a tenant its own sites', async () => {
    await become('admin@acme');
    await link('harbour').click();
    await tab.row('Totals', /meter · power.*2 W/).waitFor();
    assert.doesNotMatch(await page.innerText('main'), /north|tenant--/);
    await tab.look('site-tenant');
    await link('meter/t1').click();
    await tab.row('Readings', '1,600').waitFor();
  });
});
