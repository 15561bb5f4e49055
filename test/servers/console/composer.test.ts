import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Locator, Page } from 'playwright-core';
import { actionServicesOf } from '../../../src/features/rules/cluster/action-services.ts';
import { type ClusterNode, createConsole, createNode } from '../../../src/index.ts';
import { eventually } from '../../integration/process-fixture.ts';
import { skipWithout } from '../needs.ts';
import { type ConsoleTab, openConsoleTab } from './console-tab.ts';
import { dataKey } from '../../fixtures/data-key.ts';

const key = 'a password for the test';
const plant = `
kind: product
name: boiler
title: Boiler
properties:
  temperature: { type: number, title: Temperature, unit: °C }
  mode: { type: text, title: Mode, oneOf: [eco, comfort] }
commands:
  fan: { title: Switch the fan, input: { type: object, fields: { on: boolean, speed: integer } } }
---
kind: tenant
name: acme
---
kind: account
name: tina
tenant: acme
password: ${key}
manage: [rules, alarms, devices]
view: ['*']
`;
const written = `# For the night shift
kind: rule
name: written
# Only the north hall
from: /device/boiler/{device}/message/property/report
where: has(value.properties.temperature) && value.properties.temperature > 30 # agreed with Ann
placement: spread
steps:
  # The archive comes first
  - to: /archive/{device}
  - to: /hot/{device} # for the screens
    if: value.properties.temperature * 2 > 150
`;

const nested = `kind: rule
name: nested
from: /device/boiler/{device}/message/**
each: device
alarm: { silent: 10m }
to: /seen
steps:
  - if: alarm.active
    parallel:
      - to: /a
      - notify: { webhook: 'https://chat.test/token', text: Silent }
    else: { to: /b }
escalate:
  - { after: 5m, to: /desk }
  - { after: 1h, to: /boss }
`;

describe('the rule composer in Chromium', function inChromium() {
  this.timeout(120_000);
  const stops: (() => unknown)[] = [];
  let node: ClusterNode;
  let tab: ConsoleTab;
  let page: Page;

  const apply = async (text: string): Promise<unknown> =>
    node.resources.wait((await node.resources.apply([{ file: 'plant.yaml', text }])).revision, 60_000);
  const report = (device: string, properties: object): unknown =>
    node.bus.publish(`/device/boiler/${device}/message/property/report`, { properties });
  const group = (name: string, within: Page | Locator = page): Locator =>
    within.getByRole('group', { name, exact: true });
  const field = (name: string, within: Page | Locator = page): Locator => within.getByLabel(name, { exact: true });
  const inPage = (title: string, steps: () => Promise<void>): unknown => it(title, () => tab.check(steps));
  const review = async (): Promise<string> => {
    await tab.button('Review and apply').click();
    const difference = await page.locator('dialog pre').innerText();
    await tab.button('Apply').click();
    await page.getByRole('dialog').waitFor({ state: 'detached' });
    return difference;
  };
  const stored = async (name: string): Promise<string> => {
    const info: unknown = await node.rpc.invoke('scalebus.rules', 'info', { name });
    return (info as { text: string }).text;
  };
  const logInAs = async (name: string): Promise<void> => {
    await tab.open('rules');
    await tab.button('Log out').click();
    await tab.logIn(name, key);
  };

  before(async function start() {
    skipWithout(this, ['chromium', '--version']);
    const data = mkdtempSync(join(tmpdir(), 'scalebus-composer-'));
    const accounts = {
      anna: { key, manage: ['*'], subscribe: ['/**'] },
      ben: { key, view: ['alarms', 'rules'], devices: ['boiler/b2'] },
      rolf: { key, manage: ['rules'] },
    };
    node = createNode({ name: 'hub', port: 0, seeds: [], registry: true, data, dataKey, accounts, logger: false });
    const server = createServer();
    stops.push(
      () => rmSync(data, { recursive: true }),
      () => node.stop(),
      () => server.close().closeAllConnections(),
    );
    await node.start();
    await node.devices.put({ product: 'boiler', id: 'b1' }, {});
    await apply(plant);
    server.on('request', createConsole(node).handler);
    await once(server.listen(0, '127.0.0.1'), 'listening');
    tab = await openConsoleTab(`http://127.0.0.1:${(server.address() as AddressInfo).port}/`, stops);
    ({ page } = tab);
    await tab.logIn('anna', key);
  });
  after(async () => {
    for (const stop of stops.toReversed()) await stop();
  });

  inPage('composes an alarm from the model, with no expression typed', async () => {
    await tab.open('rules');
    await page.getByRole('link', { name: 'Compose a rule' }).click();
    await field('Name of the rule').fill('too-hot');
    await page.locator('select').filter({ hasText: 'Boiler' }).selectOption('Boiler');
    await tab.button('Add condition').click();
    await field('Property').selectOption('Mode');
    await field('Value').selectOption('comfort');
    await tab.button('Add alarm').click();
    await group('Alarm').getByText('Type the value to compare with.').waitFor();
    await field('Value (°C)').pressSequentially('8x0.5');
    await field('Severity').selectOption('critical');
    await tab.see('Temperature is above 80.5 °C · critical');
    await group('Alarm').getByText('Type the value to compare with.').waitFor({ state: 'detached' });
    await tab.look('new-rule');
    await review();
    await tab.row('Rules', 'too-hot').waitFor();
    assert.match(
      await stored('too-hot'),
      /each: device\nwhere: has\(value.properties.temperature\) && has\(value.properties.mode\) && value.properties.mode == "comfort"\nalarm:\n {2}raise: value.properties.temperature > 80.5\n/,
    );
  });

  inPage('shows counts and samples on each step, links to the alarms, and leaves no watcher', async () => {
    await tab.open('rules?name=too-hot');
    await eventually('the node is watched', () => actionServicesOf(node).onStep !== undefined);
    for (let count = 0; count < 500; count += 1) report('b1', { temperature: 20, mode: '<b>eco</b>' });
    report('b2', { temperature: 90, mode: 'comfort' });
    await group('Source').getByText('501 received').waitFor();
    await group('Alarm').getByText('1 announced').click();
    await group('Alarm').getByText('raised', { exact: true }).waitFor();
    await group('Condition').getByText('500 stopped').click();
    await group('Condition')
      .getByText(/where is false.*<b>eco/)
      .first()
      .waitFor();
    await page.getByRole('link', { name: '1 active' }).waitFor();
    assert.equal(await page.getByText('nobody subscribes').count(), 0);
    await tab.look('live');
    await page.getByRole('link', { name: 'Alarms of this rule' }).click();
    assert.match(page.url(), /#\/alarms\?rule=too-hot$/);
    await eventually('the watching ends', () => actionServicesOf(node).onStep === undefined);
  });

  inPage('moves steps by keyboard and by dragging, and keeps comments and other fields', async () => {
    await apply(written.replace('# For the night shift\n', ''));
    await apply(written);
    await tab.open('rules?name=written');
    await tab.see('# For the night shift');
    await group('Other fields').getByText('spread').waitFor();
    // The counts restart when the stored text arrives, so a single report could go to the earlier subscription.
    await eventually('the second step counts a skipped report', () => {
      report('b1', { temperature: 40, mode: 'eco' });
      return group('2. Publish')
        .getByText(/[1-9]\d* skipped/)
        .isVisible();
    });
    await tab.button('Move step 1 down').press('Enter');
    await page.locator('[aria-label="Move step 2 down"]:focus').waitFor();
    await tab.button('Add action').press('Enter');
    await tab.button('Send a command').press('Enter');
    await field('Command').selectOption('Switch the fan');
    await field('on').selectOption('true');
    await tab.button('Expression for speed').click();
    await field('speed').fill('int(value.properties.temperature)');
    await tab.lookOnPhone('command');
    await page.getByRole('button', { name: /^3\. Send a command/ }).click();
    await group('3. Send a command').locator('.step-head').dragTo(group('2. Publish'));
    await page.getByRole('button', { name: /^Condition/ }).click();
    await field('Value (°C)').fill('35');
    await review();
    const command = `  - command:
      product: boiler
      device: "{device}"
      name: fan
      input:
        on: true
        speed: int(value.properties.temperature)
`;
    const first = '  # The archive comes first\n  - to: /archive/{device}\n';
    await eventually('the change runs', async () => (await stored('written')).includes('> 35'));
    assert.equal(await stored('written'), written.replace('> 30', '> 35').replace(first, '') + command + first);
  });

  inPage('composes a window and every kind of action into a rule that a node accepts', async () => {
    await tab.open('rules?new=1&product=boiler');
    await tab.button('Add window').click();
    await field('A result every').fill('1m');
    await field('Name').fill('mean');
    await field('Function').focus();
    await field('Function').selectOption('Maximum');
    await tab.button('Add comparison').click();
    await field('Value').fill('70');
    await tab.see('mean (window) is above 70');
    await tab.look('window');
    await tab.button('Add output').click();
    const actions = {
      'Notify people': { URL: 'https://chat.test/hook', Message: 'Hot: {mean}' },
      'Send an HTTP request': { URL: 'https://erp.test/{key}' },
      'Append to a stream': { Stream: 'hot', 'Topic there': '/hot/{key}' },
      'Send to a bridge': { Bridge: 'cloud' },
      'Call a service': { Service: 'desk', Method: 'open' },
      'Write to a shared map': { 'Shared map': 'peaks' },
      Wait: {},
      Publish: {},
    };
    for (const [kind, fields] of Object.entries(actions)) {
      await tab.button('Add action').click();
      await tab.button(kind).click();
      for (const [name, value] of Object.entries(fields)) await field(name).fill(value);
    }
    await tab.button('Remove step 7').click();
    const event = { topic: '/device/boiler/b1/message/property/report', value: { properties: { temperature: 75 } } };
    await page.getByLabel('Events, one').fill(JSON.stringify(event));
    await page.getByLabel('Seconds that pass').fill('61');
    await tab.button('Try').click();
    await tab.row('Result of the dry run', /\/new-rule\/b1.*"mean":75/).waitFor();
    await tab.button('Discard changes').click();
    await tab.button('Add window').waitFor();
  });

  inPage('edits nested steps and escalations, and keeps hidden secrets at their steps', async () => {
    await apply(nested);
    await tab.open('rules?name=nested');
    await page.getByRole('button', { name: /^2\. Notify people/ }).click();
    assert.equal(await field('URL').inputValue(), '');
    await tab.look('nested');
    await tab.button('Move step 2 up', page.getByRole('list', { name: 'Side by side', exact: true })).click();
    await tab.button('Move step 2 up', page.getByRole('list', { name: 'If nobody acknowledges the alarm' })).click();
    await review();
    await page.getByText('The steps follow as you type.').waitFor();
    await page.getByRole('button', { name: /^1\. Publish.*boss/ }).waitFor();
    await tab.button('Move into the actions in order').click();
    await review();
    await eventually('the change runs', async () => (await stored('nested')).includes('- to: /seen'));
    const text = await stored('nested');
    assert.match(text, /- notify: .*!hidden secret.*\n +- to: \/a\n/);
    assert.match(text, /- \{ after: 5m, to: \/boss \}\n +- \{ after: 1h, to: \/desk \}/);
    await tab.button('Delete').click();
    await tab.button('Delete', page.getByRole('dialog')).click();
    await tab.row('Rules', 'too-hot').waitFor();
    await tab.row('Rules', 'nested').waitFor({ state: 'detached' });
    // The page may ask for the rule once more while it is deleted.
    tab.faults.splice(0, Infinity, ...tab.faults.filter((line) => !/404.*name=nested/.test(line)));
  });

  inPage('leaves the rule of a tenant with that tenant when the operator edits it', async () => {
    const text = 'kind: rule\nname: own\nfrom: /a\nto: /b\n';
    await node.resources.wait((await node.resources.apply([{ file: 'own.yaml', text, tenant: 'acme' }])).revision);
    await tab.open('rules?name=tenant--acme.own');
    await page.getByRole('button', { name: /^Publish.*\/b/ }).click();
    await field('Topic').fill('/c');
    await review();
    assert.deepEqual(await node.resources.get('rule/own'), []);
    assert.match((await node.resources.get('rule/tenant--acme.own'))[0]?.text ?? '', /to: \/c/);
    await tab.open('rules');
    await tab.row('Rules', 'tenant--acme.own').waitFor();
    await node.resources.delete(['rule/tenant--acme.own']);
  });

  inPage('shows a viewer the drawing, and nothing that changes it', async () => {
    await logInAs('ben');
    await tab.open('rules?new=1');
    await tab.row('Rules', 'too-hot').getByRole('link', { name: 'too-hot' }).click();
    await tab.see('> 80.5');
    assert.equal(await page.locator('main').getByRole('button').count(), 0);
    await tab.look('viewer');
  });

  for (const [name, who] of Object.entries({ rolf: 'an account that cannot read products', 'tina@acme': 'a tenant' })) {
    inPage(`lets ${who} compose a rule without a refused request`, async () => {
      await logInAs(name);
      await page.getByRole('link', { name: 'New rule' }).click();
      await field('Name of the rule').fill('low');
      await field('Product').fill('pump');
      await tab.button('Add alarm').click();
      await field('Name of the property').fill('level');
      await field('Value').fill('3');
      assert.match(await review(), /raise: value.properties.level > 3/);
      await tab.row('Rules', 'low').getByRole('link', { name: 'low' }).click();
      await group('Source').getByText('0 received').waitFor();
      await tab.button('Review and apply').waitFor();
    });
  }
});
