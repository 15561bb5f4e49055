import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Locator, Page } from 'playwright-core';
import { type ClusterNode, createConsole, createNode } from '../../../src/index.ts';
import { declaredKinds } from '../../../web/forms/declared-kinds.ts';
import { skipWithout } from '../needs.ts';
import { type ConsoleTab, openConsoleTab } from './console-tab.ts';
import { dataKey } from '../../fixtures/data-key.ts';

const password = 'a password for the test';

describe('the forms of the console in Chromium', function inChromium() {
  this.timeout(240_000);
  const stops: (() => unknown)[] = [];
  const hookCalls: string[] = [];
  let node: ClusterNode;
  let tab: ConsoleTab;
  let page: Page;
  let url: string;

  before(async function start() {
    skipWithout(this, ['chromium', '--version']);
    const data = mkdtempSync(join(tmpdir(), 'scalebus-forms-'));
    const accounts = { anna: { key: password, manage: ['*'] } };
    node = createNode({ name: 'hub', port: 0, seeds: [], registry: true, data, dataKey, accounts, logger: false });
    stops.push(
      () => rmSync(data, { recursive: true }),
      () => node.stop(),
    );
    await node.start();
    const { handler } = createConsole(node);
    const server = createServer((request, response) => {
      if (request.url !== '/hook') return handler(request, response);
      hookCalls.push(request.method ?? '');
      return response.end();
    }).listen(0, '127.0.0.1');
    stops.push(() => server.close().closeAllConnections());
    await once(server, 'listening');
    url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;
    tab = await openConsoleTab(url, stops);
    ({ page } = tab);
    await tab.logIn('anna', password);
  });
  after(async () => {
    for (const stop of stops.toReversed()) await stop();
  });

  const inPage = (title: string, steps: () => Promise<void>): unknown => it(title, () => tab.check(steps));
  const group = (name: string): Locator => page.getByRole('group', { name, exact: true });
  const input = (name: string, within: Page | Locator = page): Locator =>
    within.getByLabel(name, { exact: true }).and(page.locator('input, select, textarea'));
  const link = (name: string): Locator => page.locator('main').getByRole('link', { name, exact: true });
  const editor = (): Locator => page.getByLabel('Text of the resource');
  const textOf = async (id: string): Promise<string | undefined> => (await node.resources.get(id))[0]?.text;
  const put = (text: string): Promise<unknown> => node.resources.apply([{ file: 'test.yaml', text }]);
  const isShot = process.env['SCREENSHOTS'] !== undefined;
  const apply = async (): Promise<void> => {
    await tab.button('Review and apply').click();
    await tab.button('Apply').click();
    await tab.see(/^Applied/);
    await node.resources.wait((await node.resources.history()).at(-1)?.revision ?? 0);
  };
  const changeUser = async (name: string): Promise<void> => {
    await tab.button('Log out').click();
    await page.getByLabel('Account', { exact: true }).waitFor();
    await tab.logIn(name, password);
  };

  inPage('makes a product with properties and a command, and no YAML is typed', async () => {
    await tab.open('resources');
    await link('New resource').click();
    await tab.see('A type of device');
    if (isShot) await tab.look('kinds');
    await page
      .getByRole('link', { name: /^Product/ })
      .last()
      .click();
    await input('Name').fill('boiler');
    await input('Title').fill('Gas boiler');
    await tab.button('Add property').press('Enter');
    await page.locator('[aria-label="Name of property 1"]:focus').waitFor();
    await page.keyboard.type('temperature');
    await input('Title', group('Property 1')).fill('Temperature');
    await input('Unit', group('Property 1')).fill('°C');
    await tab.button('Add property').click();
    await input('Name of property 2').fill('on');
    await input('Name of property 2').blur();
    await input('Type', group('Property 2')).selectOption('boolean');
    await input('Writable', group('Property 2')).selectOption('Yes');
    await tab.button('Add command').click();
    await input('Name of command 1').fill('heat');
    await tab.button('Add field').click();
    await input('Name of field 1').fill('minutes');
    await input('Name of field 1').blur();
    await input('Type', group('Field 1')).selectOption('integer');
    await tab.look('product');
    await tab.lookOnPhone('product');
    await apply();
    const lines = [
      'kind: product\nname: boiler\ntitle: Gas boiler\nproperties:',
      '  temperature:\n    type: number\n    title: Temperature\n    unit: °C\n  on:\n    type: boolean\n    write: true',
      'commands:\n  heat:\n    input:\n      minutes: integer\n',
    ];
    assert.equal(await textOf('product/boiler'), lines.join('\n'));
  });

  inPage('completes in the editor, shows a mistake at its field and its line, and lets the Tab key leave', async () => {
    await put('kind: stream\nname: log\n# for the auditor\ntopics: [/audit/**]\n');
    await tab.open('resources?id=stream/log');
    await editor().press('Control+End');
    await page.keyboard.type('whenF');
    await page.getByRole('option', { name: 'whenFull' }).click();
    await page.keyboard.type('explode');
    await page.locator('.fault').getByText('explode').waitFor();
    await page.locator('.cm-lintRange-error').waitFor();
    await page.keyboard.press('Tab');
    await page.locator('button:focus').getByText('Line 5').waitFor();
    await tab.look('mistake');
    await input('When full').selectOption('refuse');
    await apply();
    assert.equal(
      await textOf('stream/log'),
      'kind: stream\nname: log\n# for the auditor\ntopics: [/audit/**]\nwhenFull: refuse\n',
    );
  });

  inPage('says that somebody else has changed the resource, also after the review', async () => {
    await put('kind: config\nname: tariff\nvalue: day\n');
    await tab.open('resources?id=config/tariff');
    await input('Value').fill('mine');
    await tab.button('Review and apply').click();
    await tab.button('Apply').waitFor();
    await put('kind: config\nname: tariff\nvalue: theirs\n');
    await tab.button('Apply').click();
    await tab.see('somebody has changed config/tariff meanwhile');
    assert.match(tab.faults.splice(0).join(), /status of 409/);
    await tab.button('Cancel').click();
    await tab.button('Review and apply').click();
    await tab.see('Somebody has changed config/tariff since you began');
    if (isShot) await tab.look('conflict');
    await tab.button('Overwrite').click();
    await tab.see(/^Applied/);
    assert.match((await textOf('config/tariff')) ?? '', /value: mine/);
    await input('Value').fill('kept');
    await node.resources.delete(['config/tariff']);
    await tab.see('Somebody has deleted this resource');
    assert.equal(await input('Value').inputValue(), 'kept');
    await tab.button('Discard changes').click();
  });

  inPage('makes a bridge whose fields follow its system, and tests its connection first', async () => {
    await tab.open('bridges');
    await link('New bridge').click();
    await input('Name').fill('hook');
    await input('Server').pressSequentially('postgresql://db');
    await input('Table').waitFor();
    if (isShot) await tab.look('bridge-sql');
    await input('Server').fill(`${url}hook`);
    await input('Format').waitFor();
    assert.equal(await input('Table').count(), 0);
    await tab.button('Test the connection').click();
    await tab.see(/responds to node hub/);
    assert.deepEqual([hookCalls, await textOf('bridge/hook')], [['HEAD'], undefined]);
    await tab.look('bridge');
    await apply();
    await link('Show the bridges').click();
    await link('Edit').waitFor();
    if (isShot) await tab.look('bridges');
  });

  inPage('has a form for every kind', async () => {
    for (const kind of declaredKinds.kinds) {
      await tab.open(`resources?new=${kind}`);
      await editor().getByText(`kind: ${kind}`).waitFor();
      await page.locator('.schema-form > details > summary').press('Enter');
      await group('Nodes').waitFor();
      if (isShot && ['mqtt-broker', 'rule'].includes(kind)) await tab.look(`all-${kind}`);
    }
  });

  inPage('makes and revokes a token', async () => {
    await tab.open('tokens');
    await tab.button('New token').click();
    await input('Label').fill('grafana');
    await page.getByLabel('only some of my permissions').check();
    await input('devices', group('View')).check();
    await page.getByLabel('Your password').fill(password);
    await tab.look('token');
    await tab.button('Make the token').click();
    const headers = { authorization: `Bearer ${await page.locator('.new-token').innerText()}` };
    const ask = async (): Promise<number> => (await fetch(`${url}api/tokens`, { headers })).status;
    assert.equal(await ask(), 200);
    await tab.row('Tokens', /grafana.*view: devices/).waitFor();
    if (isShot) await tab.look('tokens');
    await tab.button('Revoke').click();
    await tab.button('Revoke', page.getByRole('dialog')).click();
    await tab.see('There is no token');
    assert.equal(await ask(), 401);
  });

  inPage('keeps a draft through a new login, and shows it to no other user', async () => {
    await put(`kind: account\nname: dora\npassword: ${password}\nmanage: ['*']\n`);
    await tab.open('resources?new=account');
    await input('Password').fill('only for anna');
    for (const [name, typed] of Object.entries({ dora: '', anna: 'only for anna' })) {
      await page.context().clearCookies();
      await page.getByRole('heading', { name: 'Log in' }).waitFor();
      await tab.logIn(name, password);
      assert.equal(await input('Password').inputValue(), typed);
    }
    await tab.button('Discard changes').click();
    tab.faults.splice(0, Infinity, ...tab.faults.filter((line) => !line.includes('status of 401')));
  });

  inPage('edits an account without its password, and shows a viewer no way to change', async () => {
    await put(`kind: role\nname: reader\nview: ['*']\n---\nkind: account\nname: ben\npassword: ${password}\n`);
    await tab.open('accounts');
    await tab.row('Accounts', 'ben').getByText('Edit').click();
    await input('reader', group('Roles')).check();
    assert.equal(await input('Password').inputValue(), '');
    await tab.look('account');
    await apply();
    await tab.open('accounts');
    await tab.row('Accounts', /ben.*password.*reader/).waitFor();
    await tab.look('accounts');
    await changeUser('ben');
    for (const [place, text] of Object.entries({
      accounts: 'reader',
      bridges: 'Delivered',
      'resources?id=bridge/hook': 'forwards',
    })) {
      await tab.open(place);
      await tab.see(text);
      assert.equal(await page.locator('main :is(button:visible, .button, input:enabled)').count(), 0, place);
    }
  });

  inPage('makes a tenant with an account, which gets only its own kinds', async () => {
    await changeUser('anna');
    await tab.open('tenants');
    await link('New tenant').click();
    await input('Name').fill('acme');
    await apply();
    await link('← All tenants').click();
    await link('Add an account').waitFor();
    if (isShot) await tab.look('tenants');
    await link('Add an account').click();
    await input('Name').fill('carl');
    await input('Password').fill(password);
    await input('resources', group('Manage')).check();
    await apply();
    await changeUser('carl@acme');
    await tab.open('resources?new=true');
    await tab.see('A type of device');
    assert.equal(await page.locator('.kind-list a').count(), declaredKinds.tenantKinds.length);
    await tab.open('resources?new=product');
    await input('Name').fill('boiler');
    await apply();
    await tab.open('resources');
    await tab.row('Resources', 'product/boiler').waitFor();
    assert.equal(await textOf('product/tenant--acme.boiler'), 'kind: product\nname: boiler\n');
  });
});
