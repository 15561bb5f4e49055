import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { Locator } from 'playwright-core';
import { loadDevices } from '../../../src/features/devices/api/directory.ts';
import { gapsToNotes } from '../../../src/features/history/embedded/machine/gap-notes.ts';
import type { PastResult } from '../../../src/features/rules/dry-run/past-results.ts';
import type { ClusterNode } from '../../../src/index.ts';
import { type Client, Consoles, key } from '../../integration/console/console-fixture.ts';
import { eventually } from '../../integration/process-fixture.ts';
import { skipWithout } from '../needs.ts';
import { type ConsoleTab, openConsoleTab } from './console-tab.ts';

const from = 'from: /device/boiler/{device}/message/property/report';
const hot = `kind: rule\nname: hot\n${from}\neach: device\nalarm: { raise: value.properties.heat > 80, severity: critical }\n`;
const plant = `
{ kind: product, name: boiler, properties: { flow: { type: number, title: Flow, unit: l/min }, heat: { type: number, title: Heat, unit: °C } } }
---
{ kind: history, name: plant }
---
${hot}`;
const total = `kind: rule
name: sites
${from}
total:
  byLabel: site # as on the map
  every: 1h
  maxAge: 1d
  properties:
    top: { max: heat }
to: /device/site/{key}/message/property/report
`;
const hourMs = 3_600_000;

describe('alarms, receivers and runs over the history in Chromium', function inChromium() {
  this.timeout(240_000);
  const consoles = new Consoles();
  const stops: (() => unknown)[] = [() => consoles.stop()];
  const arrived: string[] = [];
  let node: ClusterNode;
  let client: Client;
  let tab: ConsoleTab;

  const apply = async (text: string): Promise<unknown> =>
    node.resources.wait((await node.resources.apply([{ file: 'a.yaml', text }])).revision, 60_000);
  const inPage = (title: string, steps: () => Promise<void>): unknown => it(title, () => tab.check(steps));
  const field = (name: string): Locator => tab.page.getByLabel(name, { exact: true });
  const confirm = async (label: string, within?: Locator): Promise<void> => {
    await tab.button(label, within).click();
    await tab.button(label, tab.page.getByRole('dialog')).click();
  };
  const logInAs = async (user: string): Promise<void> => {
    await tab.open('alarms');
    await tab.button('Log out').click();
    await tab.logIn(user, key);
  };
  const storedText = async (name: string): Promise<string> => (await node.resources.get(`rule/${name}`))[0]?.text ?? '';
  const applyInPage = async (): Promise<void> => {
    await tab.button('Review and apply').click();
    await tab.button('Apply').click();
    await tab.page.getByRole('dialog').waitFor({ state: 'detached' });
  };

  before(async function start() {
    skipWithout(this, ['chromium', '--version']);
    const server = createServer(({ url = '' }, response) => {
      arrived.push(url);
      response.writeHead(url === '/desk' ? 200 : 503).end();
    });
    stops.push(() => server.close().closeAllConnections());
    await once(server.listen(0, '127.0.0.1'), 'listening');
    const accounts = {
      anna: { key, manage: ['*'] },
      cleo: { key, view: ['alarms', 'rules'] },
      dora: { key, view: ['devices'], manage: ['rules'] },
    };
    const started = await consoles.start({ registry: true, data: consoles.folder(), accounts });
    ({ node } = started);
    client = started.client.as('anna');
    for (const name of ['desk', 'pager']) {
      const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/${name}`;
      await apply(`{ kind: receiver, name: ${name}, groupWait: 0ms, groupInterval: 6s, webhook: { url: '${url}' } }`);
    }
    await apply(plant);
    const readings = { b1: [70, 95], b2: [60, 85], b3: [20, 21] };
    for (const [device, heats] of Object.entries(readings)) {
      await node.devices.put(`boiler/${device}`, { labels: { site: 'north', name: `Boiler ${device}` } });
      for (const [index, heat] of heats.entries()) {
        const value = {
          product: 'boiler',
          device,
          timeMs: Date.now() - (5 - index) * hourMs,
          properties: { flow: 12, heat },
        };
        node.bus.publish(`/device/boiler/${device}/message/property/report`, value);
      }
    }
    const hasAll = async (): Promise<boolean> =>
      (await client.json<PastResult>('rules/try-history', { text: hot, from: '1d' })).run?.events === 6;
    await eventually('the history has the reports', hasAll, 60_000);
    tab = await openConsoleTab(client.url, stops);
    await tab.logIn('anna', key);
  });
  after(async () => {
    for (const stop of stops.toReversed()) await stop();
  });

  inPage('begins the Overview with where and what, and marks the devices', async () => {
    await tab.open('overview');
    await tab.row('Active alarms', /hot.*Boiler b1boiler\/b1, site=north.*Heat is 95 °C, above 80/).waitFor();
    assert.equal(await tab.page.locator('.figures dt, main h2').first().innerText(), 'Active alarms');
    await tab.look('overview-alarms');
    await tab.lookOnPhone('overview-alarms');
    for (const place of ['devices', 'products?product=boiler']) {
      await tab.open(place);
      await tab.row('Devices', 'boiler/b1').getByRole('link', { name: 'critical' }).waitFor();
      assert.doesNotMatch(await tab.row('Devices', 'boiler/b3').innerText(), /critical/);
    }
  });

  inPage('begins the page of a device with its alarm, its values and the chart of the cause', async () => {
    const gap = { fromMs: Date.now() - 9 * hourMs, toMs: Date.now() - 8 * hourMs, reason: 'not-recorded' } as const;
    await tab.page.route(/readings\/query/, async (route) => {
      const answer: object = await (await route.fetch()).json();
      await route.fulfill({ json: { ...answer, notes: gapsToNotes([gap], gap) } });
    });
    const link = { clientId: 'b1', remote: 'test', command: () => Promise.resolve(), drop: () => undefined };
    const latest = { properties: { flow: 12, heat: 95 }, timeMs: Date.now(), isPartial: false, order: undefined };
    (await loadDevices(node)).host.attach({ product: 'boiler', id: 'b1' }, link).keep(latest);
    await tab.open('devices?device=boiler/b1&from=24h');
    await tab.page.locator('.device-head').getByText('1 alarm').waitFor();
    await tab.page
      .locator('.history-charts .card')
      .first()
      .getByText(/hot since .*, limit 80 °C/)
      .waitFor();
    await tab.see('The history has a gap in this range.');
    await tab.look('device-alarm');
    await tab.page.setViewportSize({ width: 390, height: 800 });
    const box = await tab.page.locator('.device-now').getByText('95 °C').boundingBox();
    assert.ok(box !== null && box.y + box.height < 600);
    const [chart, remove] = await Promise.all([
      tab.page.locator('.history-charts canvas').first().boundingBox(),
      tab.button('Delete').boundingBox(),
    ]);
    assert.ok(chart !== null && remove !== null && chart.y < 700 && remove.y > chart.y);
    await tab.lookOnPhone('device-alarm');
    await tab.page.unrouteAll({ behavior: 'wait' });
  });

  inPage('keeps the buttons of the alarms of a site in view', async () => {
    const labels = { site: 'north', name: 'Boiler b2', building: 'old brewery, second basement', vendor: 'Kesselwerk' };
    await node.devices.put('boiler/b2', { labels });
    await tab.open('sites?site=north');
    await tab.row('Active alarms', 'old brewery').waitFor();
    await tab.look('site-alarms');
    const isCut =
      '[...document.querySelectorAll(".active-alarms .table")].map((one) => one.scrollWidth > one.clientWidth)';
    assert.deepEqual(await tab.page.evaluate(isCut), [false]);
  });

  inPage('shows who was told and what failed, and acknowledges several alarms', async () => {
    await tab.open('alarms');
    await tab.row('Active alarms', /boiler\/b1.*sent desk/).waitFor();
    await tab.row('Active alarms', /boiler\/b1.*waiting pager.*503/).waitFor();
    await tab.see('2 in all');
    await field('Select all on this page').check();
    await tab.look('alarms-told');
    await tab.lookOnPhone('alarms-told');
    await confirm('Acknowledge 2');
    for (const id of ['b1', 'b2']) await tab.row('Active alarms', new RegExp(`boiler/${id}.*by anna`)).waitFor();
  });

  inPage('lists the receivers, and tests them', async () => {
    await tab.open('alarms?show=receivers');
    await confirm('Test', tab.row('Receivers', /pager.*failing.*503/));
    await tab.see(/has not reached pager.*503/);
    await tab.button('Cancel').click();
    const before = arrived.length;
    await confirm('Test', tab.row('Receivers', 'desk'));
    await tab.see('has sent a test message to desk');
    assert.ok(arrived.slice(before).includes('/desk'));
    await tab.look('receivers');
  });

  inPage('shows the alarm that a higher limit removes, and lets notify name a receiver', async () => {
    await tab.open('rules?name=hot');
    await tab.page.getByRole('button', { name: /^Alarm/ }).click();
    await field('Value (°C)').fill('90');
    await tab.button('Run over the history').click();
    await tab.see('0 added, 1 removed, 0 changed, 1 same');
    await tab.row('Alarms that differ', /removed.*boiler\/b2.*Heat is 85 °C/).waitFor();
    await tab.page.getByRole('img', { name: 'Alarms of each version: last value 1, 2' }).waitFor();
    await tab.page.getByRole('img', { name: 'Heat (°C): last value 95 °C, 20 °C' }).waitFor();
    await tab.look('history-trial');
    await apply(
      `{ kind: rule, name: tell, from: /a, notify: { webhook: 'https://chat.test/', timeout: 5s, text: Hi } }`,
    );
    await tab.open('rules?name=tell');
    await tab.page.getByRole('button', { name: /^Notify people/ }).click();
    await field('Send by').selectOption('Receiver');
    await field('Receiver').fill('desk');
    await applyInPage();
    assert.match(await storedText('tell'), /receiver: desk/);
    assert.doesNotMatch(await storedText('tell'), /webhook|timeout/);
  });

  inPage('fills the past of a total, and adds an alarm to it without a loss', async () => {
    await apply(total);
    await tab.open('rules?name=sites');
    await tab.button('Run over the history').click();
    await confirm('Fill the past');
    await tab.see(/Stored readings: [1-9]/);
    await tab.button('Add alarm').click();
    await field('Value').fill('99');
    await tab.see('The text has changed since this run.');
    assert.equal(await tab.button('Fill the past').count(), 0);
    await tab.page.getByRole('button', { name: /^Total/ }).click();
    await field('Leave out values older than').fill('2h');
    await tab.look('total');
    await applyInPage();
    const text = await storedText('sites');
    for (const line of [...total.replace('1d', '2h').split('\n'), 'raise: value.properties.top > 99']) {
      assert.ok(text.includes(line), `${line} is not in ${text}`);
    }
  });

  inPage('shows the current value of an alarm, and keeps its peak, span and limit after its end', async () => {
    const report = (heat: number): void => {
      const value = { product: 'boiler', device: 'b3', timeMs: Date.now(), properties: { flow: 12, heat } };
      node.bus.publish('/device/boiler/b3/message/property/report', value);
    };
    for (const heat of [91, 120, 100]) report(heat);
    await tab.open('devices?device=boiler/b3&from=5m');
    await tab.see('Heat was 91 °C, above 80, now 100 °C');
    report(60);
    await tab.see(/hot at .* for .*, limit 80 °C/);
    await tab.look('device-past-alarm');
    await tab.lookOnPhone('device-past-alarm');
    await tab.open('alarms?show=past&device=boiler/b3');
    await tab
      .row('Past alarms', /Heat was 91 °C, above 80, peak 120 °C(?!, now)/)
      .getByRole('link', { name: 'Chart' })
      .click();
    await tab.see(/hot at .* for .*, limit 80 °C/);
    await tab.look('chart-of-past-alarm');
  });

  inPage('offers accounts and a tenant only what they may do, and asks for nothing else', async () => {
    await logInAs('cleo');
    await tab.row('Active alarms', /boiler\/b1.*Heat is 95/).waitFor();
    await tab.settle();
    assert.equal(await tab.page.getByRole('checkbox').count(), 0);
    await tab.open('alarms?show=receivers');
    await tab.row('Receivers', 'desk').waitFor();
    assert.equal(await tab.button('Test').count(), 0);
    await logInAs('dora');
    await tab.open('devices');
    await tab.row('Devices', 'boiler/b1').waitFor();
    await tab.settle();
    await apply(
      `{ kind: tenant, name: acme }\n---\n{ kind: account, name: eve, tenant: acme, key: ${key}, manage: ['*'] }`,
    );
    const own = await node.resources.apply([{ file: 'own.yaml', text: plant, tenant: 'acme' }]);
    await node.resources.wait(own.revision, 60_000);
    await logInAs('eve@acme');
    await tab.open('alarms?show=receivers');
    await tab.see('There is no receiver.');
    await tab.open('rules?name=hot');
    await tab.button('Run over the history').click();
    await tab.see('Events: 0. Alarms: 0 added');
  });
});
