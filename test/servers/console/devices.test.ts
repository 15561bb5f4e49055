import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import mqtt from 'mqtt';
import type { Locator, Page } from 'playwright-core';
import { type ClusterNode, createConsole, createMqttBroker, createNode } from '../../../src/index.ts';
import { eventually } from '../../integration/process-fixture.ts';
import { skipWithout } from '../needs.ts';
import { type ConsoleTab, openConsoleTab } from './console-tab.ts';
import { dataKey } from '../../fixtures/data-key.ts';

const key = 'a password for the test';
const boiler = `
kind: product
name: boiler
title: Gas boiler
properties:
  temperature: { type: number, title: Water temperature, unit: °C, min: 0, max: 120 }
  target: { type: number, title: Target, unit: °C, min: 5, max: 90, write: true }
  mode: { type: text, title: Mode, oneOf: [eco, comfort], write: true }
  burning: { type: boolean, title: Burning }
  hours: { type: integer, title: Running time, unit: h }
commands:
  boost:
    title: Boost
    input:
      type: object
      fields:
        minutes: { type: integer, title: Duration, unit: min, min: 1, max: 60, required: true }
        quiet: { type: boolean, title: Quiet }
  reboot: { title: Restart }
`;
const tenant = `
{ kind: tenant, name: acme }
---
{ kind: account, name: admin, tenant: acme, password: ${key}, manage: ['*'] }
`;

describe('the pages of devices and products in Chromium', function inChromium() {
  this.timeout(240_000);
  const stops: (() => unknown)[] = [];
  let node: ClusterNode;
  let tab: ConsoleTab;
  let page: Page;
  let brokerUrl = '';

  const apply = async (text: string): Promise<unknown> =>
    node.resources.wait((await node.resources.apply([{ file: 'test.yaml', text }])).revision, 60_000);
  const dialog = (): Locator => page.getByRole('dialog');
  const field = (label: string): Locator => dialog().getByLabel(label, { exact: true });
  const inPage = (title: string, steps: () => Promise<void>): unknown => it(title, () => tab.check(steps));

  async function confirm(label: string): Promise<void> {
    await tab.button(label, dialog()).click();
    await dialog().waitFor({ state: 'detached' });
  }

  async function become(name: string, place: string): Promise<void> {
    await tab.button('Log out').click();
    await tab.logIn(name, key);
    await tab.open(place);
  }

  /** Adds a device with a password, and runs the line of its page. */
  async function addAndReport(id: string): Promise<void> {
    await field('Product').fill('boiler');
    await field('Id').fill(id);
    await tab.button('Generate').click();
    await confirm('Add a device');
    await tab.see('The line has the new password');
    await promisify(execFile)('bash', ['-c', await page.getByText(/^mosquitto_pub/).innerText()]);
    await tab.row('Properties', /temperature.*21\.5/).waitFor();
  }

  before(async function start() {
    skipWithout(this, ['chromium', '--version']);
    skipWithout(this, ['which', 'mosquitto_pub']);
    const data = mkdtempSync(join(tmpdir(), 'scalebus-devices-page-'));
    const accounts = {
      anna: { key, manage: ['*'] },
      ben: { key, view: ['devices'] },
      carl: { key, manage: ['devices'], devices: ['site=north'] },
    };
    node = createNode({ name: 'hub', port: 0, seeds: [], registry: true, data, dataKey, accounts, logger: false });
    stops.push(
      () => rmSync(data, { recursive: true }),
      () => node.stop(),
    );
    await node.start();
    const broker = createMqttBroker(node, {
      listen: '127.0.0.1:0',
      devices: true,
      logins: [{ kind: 'devices' }, { kind: 'device-tokens' }],
    });
    const httpConsole = createConsole(node, { listen: '127.0.0.1:0' });
    await Promise.all([broker.start(), httpConsole.start()]);
    brokerUrl = broker.urls[0] ?? '';
    tab = await openConsoleTab(httpConsole.url, stops);
    ({ page } = tab);
    await tab.logIn('anna', key);
  });
  after(async () => {
    for (const stop of stops.toReversed()) await stop();
  });

  inPage('lead from an empty cluster to a product, a device and its first report', async () => {
    await tab.open('devices');
    await page.getByRole('link', { name: 'Add a product' }).waitFor();
    await tab.look('devices-empty');
    await apply(boiler);
    await tab.open('products');
    await tab.row('Products', 'Gas boiler').getByRole('link').click();
    await page.getByRole('link', { name: 'Add a device' }).click();
    await field('Id').waitFor();
    await tab.look('device-add');
    await addAndReport(`it's "$HOME" <b>1`);
    await tab.row('Properties', /Water temperature.*21\.5 °C/).waitFor();
    await tab.look('device-new');
  });

  inPage('import a file as a spreadsheet saves it, after a preview', async () => {
    const rows = Array.from({ length: 60 }, (_, index) => `b${100 + index};${index < 3 ? 'north' : '=süd'};pw${index}`);
    const text = ['\uFEFFOur boilers', 'Serial number;site;Password', ...rows, '1.23E+15;north;x'].join('\r\n');
    await tab.open('devices?product=boiler');
    await tab.button('Import').click();
    await field('File').setInputFiles({
      name: 'boilers.csv',
      mimeType: 'text/csv',
      buffer: Buffer.from(text, 'utf16le'),
    });
    await tab.see('60 to add, 0 to change, 0 unchanged, 1 to refuse');
    await tab.row('Preview', /63.*a spreadsheet has rounded/).waitFor();
    assert.equal((await node.devices.list()).devices.length, 1);
    await tab.look('devices-import');
    await tab.button('Import 60 devices').click();
    await tab.see('60 added, 0 changed, 0 unchanged, 1 refused row left out.');
    await confirm('Close');
    assert.deepEqual((await node.devices.get('boiler/b159')).labels, { site: '=süd' });
  });

  inPage('send the commands of the model, and show wanted beside reported', async () => {
    const client = await mqtt.connectAsync(brokerUrl, { username: 'boiler/b100', password: 'pw0', reconnectPeriod: 0 });
    stops.push(() => client.endAsync(true));
    const got: unknown[] = [];
    client.on('message', (topic, payload) => {
      const { id, input } = JSON.parse(payload.toString()) as { id: string; input: unknown };
      got.push([topic.split('/').at(-1), input]);
      client.publish('boiler/b100/reply', JSON.stringify({ id, output: 'started' }));
    });
    await client.subscribeAsync('boiler/b100/command/+');
    await client.publishAsync(
      'boiler/b100/report',
      '{"temperature":64.5,"target":55,"mode":"eco","burning":true,"hours":1200}',
      { qos: 1 },
    );
    await tab.open('devices?device=boiler/b100');
    await tab.button('Send Boost').click();
    await field('Duration (min)').fill('15');
    await field('Quiet').selectOption('false');
    await tab.look('device-command');
    await confirm('Send Boost');
    await tab.see('the device replied started');
    await tab.button('Set Target').click();
    await field('Target (°C)').fill('70');
    await confirm('Set Target');
    await tab.row('Properties', /Target.*55 °C.*70 °C/).waitFor();
    await tab.see('pending');
    await eventually('the device has the value', () => got.length > 1);
    assert.deepEqual(got.slice(0, 2), [
      ['boost', { minutes: 15, quiet: false }],
      ['write', { target: 70 }],
    ]);
    await client.publishAsync('boiler/b100/report', '{"target":70}', { qos: 1 });
    await tab.see('in sync');
    await tab.look('device');
    await tab.lookOnPhone('device');
    await tab.see('No history records');
    assert.doesNotMatch(await page.innerText('main'), /no stream records/);
    await tab.open('devices?device=boiler/b100&from=24h');
    await page.locator('a[aria-current=true]', { hasText: '24h' }).waitFor();
  });

  inPage('list the values in the order of names across pages', async () => {
    await tab.open('devices');
    await tab.row('Devices', /Water temperature \(°C\).*Desired/).waitFor();
    await tab.row('Devices', /b100.*64\.5.*in sync/).waitFor();
    await page.getByLabel('Select boiler/b101').check();
    await tab.look('devices');
    await tab.lookOnPhone('devices');
    const first = await page.locator('tbody a').allInnerTexts();
    await page.getByText('Next page').click();
    await tab.row('Devices', 'b159').waitFor();
    const names = (await node.devices.list()).devices.map(({ device }) => device);
    assert.deepEqual([...first, ...(await page.locator('tbody a').allInnerTexts())], names);
    await tab.see('1 device selected');
    await tab.button('Columns').click();
    await field('Running time (h)').check();
    await confirm('Show these columns');
    await tab.row('Devices', 'Running time (h)').waitFor();
    await tab.open('products?product=boiler');
    await tab.button('Want a value').click();
    await field('Property').selectOption('Mode');
    await field('Value').selectOption('eco');
    await confirm('Want a value');
    await tab.row('Properties', /Mode.*Stop wanting/).waitFor();
    await tab.look('product');
  });

  inPage('export a filter, and act on all its devices', async () => {
    await tab.open(`devices?label=${encodeURIComponent('site==süd')}`);
    await tab.button('Export').click();
    const [download] = await Promise.all([page.waitForEvent('download'), tab.button('Save the file').click()]);
    const lines = readFileSync(await download.path(), 'utf8')
      .trimEnd()
      .split('\n');
    assert.deepEqual([lines.length, lines[1]], [58, "boiler,b103,,,'=süd,"]);
    await confirm('Close');
    await page.getByLabel('Select all on this page').check();
    await tab.button('Select all that match').click();
    await tab.see('57 devices selected');
    await tab.button('Disable').click();
    await tab.button('Disable', dialog()).click();
    await tab.see('57 devices disabled.');
    await confirm('Close');
    assert.equal((await node.devices.list()).devices.filter(({ disabled }) => disabled).length, 57);
  });

  inPage('export a selected device that has left the filter since', async () => {
    for (const id of ['v1', 'v2']) await node.devices.put(`valve/${id}`, { labels: { room: 'a' } });
    await tab.open('devices?label=room=a');
    await tab.row('Devices', 'valve/v2').waitFor();
    await page.getByLabel('Select all on this page').check();
    await node.devices.put('valve/v2', { labels: { room: 'b' } });
    await tab.button('Export these').click();
    await tab.button('Save the file').click();
    await tab.see('The file devices.csv has 2 devices');
    await confirm('Close');
    for (const id of ['v1', 'v2']) await node.devices.remove(`valve/${id}`);
  });

  inPage('do not add a selected device again that was deleted meanwhile', async () => {
    await node.devices.put('valve/v3', { labels: { room: 'c' } });
    await tab.open('devices?label=room=c');
    await page.getByLabel('Select valve/v3').check();
    await node.devices.remove('valve/v3');
    await tab.button('Enable').click();
    await tab.button('Enable', dialog()).click();
    await tab.row('Failures', 'deleted meanwhile').waitFor();
    await confirm('Close');
    assert.equal((await node.devices.get('valve/v3')).registered, false);
  });

  inPage('give a device with only a token a line that works', async () => {
    await node.devices.put('valve/v4', { secrets: { accessToken: 'a-long-token-of-a-valve' } });
    await tab.open('devices?device=valve/v4');
    await tab.see('in place of TOKEN');
    const line = await page.getByText(/^mosquitto_pub/).innerText();
    await promisify(execFile)('bash', ['-c', line.replace('TOKEN', 'a-long-token-of-a-valve')]);
    await tab.row('Properties', /temperature.*21\.5/).waitFor();
    await node.devices.remove('valve/v4');
  });

  inPage('name each device for which an action has failed, and keep it selected', async () => {
    await tab.open('devices?label=site=north');
    await tab.row('Devices', 'b100').waitFor();
    await page.getByLabel('Select all on this page').check();
    await tab.button('Send a command').click();
    await field('Command').selectOption('Restart');
    await tab.button('Send a command', dialog()).click();
    await tab.see('1 device took the command. 2 failed.');
    await tab.row('Failures', 'boiler/b102').waitFor();
    assert.equal(tab.faults.splice(0).filter((fault) => !fault.endsWith('api/devices/command')).length, 0);
    await tab.look('devices-failures');
    await confirm('Close');
    await tab.see('2 devices selected');
  });

  inPage('edit a device, give it a secret, and delete it', async () => {
    await tab.open('devices?device=boiler/b102');
    await tab.button('Edit').click();
    await tab.button('Add a setting').click();
    await field('Name of setting 1').fill('limit');
    await field('Value of setting 1').fill('80');
    await node.devices.put('boiler/b102', { labels: { floor: '2' } });
    await tab.see('floor=2');
    await confirm('Save the device');
    const { labels, settings } = await node.devices.get('boiler/b102');
    assert.deepEqual([labels, settings], [{ site: 'north', floor: '2' }, { limit: 80 }]);
    await tab.button('Set a secret').click();
    await field('Secret').fill('another');
    await field('The old secret').selectOption('Counts for 1 more day');
    await confirm('Set a secret');
    await tab.see('-P another');
    for (const password of ['pw2', 'another']) {
      await (await mqtt.connectAsync(brokerUrl, { username: 'boiler/b102', password, reconnectPeriod: 0 })).endAsync();
    }
    await tab.button('Delete').click();
    await confirm('Delete');
    await tab.row('Devices', 'b100').waitFor();
    assert.equal((await node.devices.get('boiler/b102')).registered, false);
  });

  inPage('offer a viewer no change, and an account with devices only its own', async () => {
    const buttons = (): Promise<string[]> => page.locator('main :is(button, a.button)').allInnerTexts();
    const changes = /Add|Import|Edit|Set|Send|Want|Stop|able|Delete|Disconnect/;
    await become('ben', 'devices');
    await page.getByLabel('Select boiler/b100').check();
    assert.doesNotMatch(String(await buttons()), changes);
    for (const [place, text] of [
      ['devices?device=boiler/b100', '-P PASSWORD'],
      ['products?product=boiler', 'Desired state of all'],
    ] as const) {
      await tab.open(place);
      await tab.see(text);
      await page.locator('[aria-busy]').first().waitFor({ state: 'detached' });
      assert.doesNotMatch(String(await buttons()), changes);
    }
    await become('carl', 'products?product=boiler');
    await tab.row('Devices', 'b101').waitFor();
    assert.doesNotMatch(String(await buttons()), changes);
    await tab.open('devices');
    await tab.button('Export').waitFor();
    assert.deepEqual(await page.locator('tbody a').allInnerTexts(), ['boiler/b100', 'boiler/b101']);
    assert.doesNotMatch(String(await buttons()), /Add|Import/);
    await page.getByRole('link', { name: 'boiler/b100' }).click();
    await tab.button('Stop wanting Target').click();
    await confirm('Stop wanting');
  });

  inPage('let a tenant add and connect its own device', async () => {
    await apply(tenant);
    await become('admin@acme', 'devices');
    await tab.see('There is no device yet');
    await tab.button('Add a device').click();
    await addAndReport('b100');
    assert.deepEqual((await node.devices.read('tenant--acme.boiler/b100')).properties, { temperature: 21.5 });
    await tab.open('products');
    await tab.see('There is no product yet');
  });

  inPage('warn before an account takes its own right to manage resources', async () => {
    await tab.open('accounts?id=account/admin');
    await page
      .getByLabel('Text of the resource')
      .fill(`{ kind: account, name: admin, password: ${key}, manage: [rules] }`);
    await tab.button('Review and apply').click();
    await tab.see('from your own account');
    await confirm('Cancel');
    await tab.button('Discard changes').click();
  });

  inPage('count the devices of a tenant for the operator, and hide its products from a limited account', async () => {
    await apply('{ kind: product, name: boiler, tenant: acme }');
    await become('anna', 'products');
    await tab.row('Products', 'tenant--acme.boiler').locator('[data-title=Devices]', { hasText: /^1$/ }).waitFor();
    await become('carl', 'devices');
    await tab.row('Devices', 'b101').waitFor();
    assert.deepEqual(await page.getByLabel('Product').locator('option').allInnerTexts(), ['any', 'boiler']);
    await tab.open('rollouts');
    await tab.see('There is no rollout that you may see');
  });

  inPage('ask a new account to replace its first password', async () => {
    await apply(`{ kind: account, name: dora, password: ${key}, mustChangePassword: true, view: [devices] }`);
    await tab.button('Log out').click();
    await page.getByLabel('Account').fill('dora');
    await page.getByLabel('Password').fill(key);
    await tab.button('Log in').click();
    await page.getByLabel('Old password').fill(key);
    for (const label of ['New password', 'The same again']) await page.getByLabel(label).fill('her own password');
    await tab.button('Change the password').click();
    await tab.see('Log in');
    await tab.logIn('dora', 'her own password');
  });
});
