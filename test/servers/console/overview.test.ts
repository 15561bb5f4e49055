import assert from 'node:assert/strict';
import mqtt from 'mqtt';
import { toColumns } from '../../../src/console/fleet/fleet-day.ts';
import { figureNames } from '../../../src/console/fleet/fleet-figures.ts';
import { type ClusterNode, createMqttBroker } from '../../../src/index.ts';
import { Consoles, key } from '../../integration/console/console-fixture.ts';
import { skipWithout } from '../needs.ts';
import { type ConsoleTab, openConsoleTab } from './console-tab.ts';

const reports = '/device/{product}/{device}/message/property/report';

describe('the Overview in Chromium', function inChromium() {
  this.timeout(240_000);
  const consoles = new Consoles();
  const stops: (() => unknown)[] = [() => consoles.stop()];
  let node: ClusterNode;
  let tab: ConsoleTab;
  let brokerUrl: string;

  const apply = async (...documents: readonly string[]): Promise<unknown> =>
    node.resources.wait((await node.resources.apply([{ file: 'a.yaml', text: documents.join('\n---\n') }])).revision);
  const figure = (name: string, text: RegExp): Promise<void> =>
    tab.page.locator('.figures > div').filter({ hasText: name }).locator('dd').filter({ hasText: text }).waitFor();
  const inPage = (title: string, steps: () => Promise<void>): unknown => it(title, () => tab.check(steps));
  const change = async (user: string): Promise<void> => {
    await tab.button('Log out').click();
    await tab.logIn(user, key);
  };

  before(async function start() {
    skipWithout(this, ['chromium', '--version']);
    const accounts = {
      anna: { key, manage: ['*'], subscribe: ['/**'], publish: ['/**'] },
      ben: { key, view: ['devices', 'alarms'], devices: ['room/r2'] },
      cleo: { key, view: ['alarms'] },
    };
    const started = await consoles.start({ registry: true, data: consoles.folder(), accounts });
    ({ node } = started);
    const broker = createMqttBroker(node, { listen: '127.0.0.1:0', devices: true });
    await broker.start();
    brokerUrl = broker.urls[0] ?? '';
    tab = await openConsoleTab(started.client.url, stops);
    await tab.logIn('anna', key);
  });
  after(async () => {
    for (const stop of stops.toReversed()) await stop();
  });

  inPage('shows the next step on an empty cluster, and no warning', async () => {
    await tab.see('1 of 6 done');
    await tab.see('All nodes healthy');
    assert.equal(await tab.page.locator('[aria-current=step] a').getAttribute('href'), '#/resources?new=product');
    await tab.look('overview-empty');
    await tab.lookOnPhone('overview-empty');
    const empty = { streams: 'New stream', objects: 'A program defines one', sessions: 'No client has a session' };
    for (const [place, text] of Object.entries(empty)) {
      await tab.open(place);
      await tab.see(text);
    }
  });

  inPage('ticks off the first steps, and shows devices, alarms and backlogs', async () => {
    await tab.open('overview');
    await apply(
      '{ kind: product, name: room, properties: { heat: number } }',
      `{ kind: rule, name: hot, from: '${reports}', each: device, alarm: { raise: value.properties.heat > 40 } }`,
    );
    await node.devices.put('room/r2', {});
    const stream = await node.streams.define('log', { topics: ['/device/*/*/message/property/report'] });
    await stream.consumer('billing').acknowledge(await stream.append(0).then(() => 1));
    const device = await mqtt.connectAsync(brokerUrl, { username: 'anna', password: key });
    stops.push(() => device.endAsync(true));
    await device.subscribeAsync('room/r1/command/+');
    await device.publishAsync('room/r1/report', '{"heat":50}', { qos: 1 });
    await tab.see('5 of 6 done');
    await figure('Devices online', /^1 of 21 never seen/);
    await figure('Connections', /^1open/);
    await tab.row('Active alarms', /hot.*r1/).waitFor();
    await tab.row('Backlogs', /billing of logConsumerok1/).waitFor();
    await apply('{ kind: history, name: main }');
    await tab.page.getByRole('list', { name: 'First steps' }).waitFor({ state: 'detached' });
  });

  inPage('draws a whole day with its gap, and gives it as a table', async () => {
    // A day does not pass in a test, so the answer is changed on its way.
    const atMs = 60_000 * Math.floor(Date.now() / 60_000);
    const minutes = Array.from({ length: 1440 }, (_, place) => {
      const devices = place > 900 && place < 930 ? 61_000 : Math.round(92_000 + 4000 * Math.sin(place / 200));
      const queues = { bridges: Math.max(0, 9000 - 150 * Math.abs(place - 930)), consumers: place % 7, edges: 0 };
      const alarms = Math.round(3 + 2 * Math.sin(place / 90));
      return {
        atMs: atMs - (1439 - place) * 60_000,
        devices,
        connections: devices + 12,
        reports: devices / 10,
        alarms,
        ...queues,
      };
    }).filter((_, place) => place < 400 || place > 450);
    await tab.page.route('**/api/fleet/day', (route) => route.fulfill({ json: toColumns(minutes, figureNames, atMs) }));
    await tab.page.reload();
    const chart = tab.page.getByRole('img', { name: 'Connected devices: 61,000 to 96,000' });
    assert.equal(await chart.locator('.gap').getAttribute('d'), 'M400 0H451V100H400Z');
    await tab.see('billing of log');
    assert.doesNotMatch(await tab.page.innerText('main'), /\$keeper/);
    await tab.look('overview');
    await tab.lookOnPhone('overview');
    await tab.page.getByRole('link', { name: '1 h' }).press('Enter');
    await tab.button('Table').press('Enter');
    await tab.row('Last hour', /9\d,\d+ to 9\d,\d+/).waitFor();
    await tab.page.unrouteAll({ behavior: 'wait' });
  });

  inPage('has a menu on a phone, which closes after a choice', async () => {
    const { page } = tab;
    await page.setViewportSize({ width: 390, height: 800 });
    await tab.button('Menu').press('Enter');
    await tab.look('menu');
    await page.getByRole('navigation').getByRole('link', { name: 'Nodes' }).click();
    await tab.row('Nodes', 'n0').waitFor();
    assert.equal(await page.getByRole('navigation').isVisible(), false);
    await page.setViewportSize({ width: 1360, height: 860 });
  });

  inPage('shows an account and a tenant only what they may see, and asks for nothing else', async () => {
    const names = (): Promise<string[]> => tab.page.locator('.figures dt, main h2').allInnerTexts();
    await apply(
      '{ kind: tenant, name: acme }',
      `{ kind: account, name: eve, tenant: acme, key: ${key}, manage: ['*'] }`,
    );
    await tab.open('overview');
    await change('ben');
    await figure('Devices online', /^0 of 1/);
    await tab.see('No alarm is active.');
    assert.deepEqual(await names(), ['Active alarms', 'Devices online', 'Active alarms']);
    await change('cleo');
    await tab.row('Active alarms', 'r1').waitFor();
    assert.match((await names()).join(), /^Active alarms,Active alarms,Last [\w ]+$/);
    await change('eve@acme');
    await tab.see('0 of 4 done');
    await figure('Devices online', /^0 of 0/);
    await figure('Waiting messages', /^0in all queues/);
    assert.deepEqual(await names(), [
      'Active alarms',
      'Devices online',
      'Active alarms',
      'Waiting messages',
      'First steps',
    ]);
    await tab.look('overview-tenant');
  });
});
