import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import mqtt from 'mqtt';
import type { Locator, Page } from 'playwright-core';
import { type ClusterNode, createConsole, createMqttBroker, createNode } from '../../../src/index.ts';
import { eventually } from '../../integration/process-fixture.ts';
import { skipWithout } from '../needs.ts';
import { type ConsoleTab, openConsoleTab } from './console-tab.ts';

const password = 'a password for the test';
const accounts = {
  anna: { key: password, manage: ['*'] },
  vera: { key: password, view: ['*'] },
  ben: { key: password, view: ['devices'], manage: ['alarms'], devices: ['boiler/b1'] },
};
const boilers = `
kind: product
name: boiler
properties:
  temperature: { type: number, title: Temperature, unit: °C }
  pressure: { type: number, title: Pressure, unit: bar }
  firmware: { type: text }
---
kind: history
name: plant
products: [boiler]
---
kind: stream
name: pumps
topics: [/device/pump/*/message/property/report]
---
kind: rule
name: too-warm
from: /device/boiler/{device}/message/property/report
each: device
alarm: { raise: value.properties.temperature > 90, severity: critical }
`;
const tenant = `
kind: tenant
name: acme
---
kind: account
name: admin
tenant: acme
password: ${password}
manage: ['*']
---
kind: history
name: own
tenant: acme
`;
const minuteMs = 60_000;

describe('history, alarms and rollouts in Chromium', function inChromium() {
  this.timeout(240_000);
  const stops: (() => unknown)[] = [];
  const devices = new Map<string, mqtt.MqttClient>();
  const orders = new Map<string, string>();
  let node: ClusterNode;
  let brokerUrl = '';
  let tab: ConsoleTab;
  let page: Page;

  before(async function start() {
    skipWithout(this, ['chromium', '--version']);
    const data = mkdtempSync(join(tmpdir(), 'scalebus-page-'));
    node = createNode({ port: 0, seeds: [], registry: true, data, accounts, logger: false });
    stops.push(
      () => rmSync(data, { recursive: true }),
      () => node.stop(),
    );
    await node.start();
    const broker = createMqttBroker(node, { listen: '127.0.0.1:0', devices: true });
    const served = createConsole(node, { listen: '127.0.0.1:0' });
    await Promise.all([broker.start(), served.start()]);
    [brokerUrl = ''] = broker.urls;
    tab = await openConsoleTab(served.url, stops);
    ({ page } = tab);
    await tab.logIn('anna', password);
  });
  after(async () => {
    for (const stop of stops.toReversed()) await stop();
  });

  const inPage = (title: string, steps: () => Promise<void>): unknown => it(title, () => tab.check(steps));
  const apply = async (text: string): Promise<unknown> =>
    node.resources.wait((await node.resources.apply([{ file: 'plant.yaml', text }])).revision, 60_000);
  const dialog = (): Locator => page.getByRole('dialog');
  const chart = (title: string): Locator => page.getByRole('application', { name: title });
  const link = (name: string | RegExp): Locator => page.locator('main').getByRole('link', { name, exact: true });

  async function send(device: string, topic: string, value: object): Promise<void> {
    let client = devices.get(device);
    if (client === undefined) {
      const own = (client = await mqtt.connectAsync(brokerUrl));
      stops.push(() => own.endAsync(true));
      devices.set(device, own);
      own.on('message', (_topic, payload) => orders.set(device, JSON.parse(String(payload)).input.id));
      await own.subscribeAsync(`${device}/command/firmware`);
    }
    await client.publishAsync(`${device}/${topic}`, JSON.stringify(value), { qos: 1 });
  }

  async function confirm(label: string, within: Page | Locator = page, note?: string): Promise<void> {
    await tab.button(label, within).click();
    if (note !== undefined) await dialog().getByLabel('Note').fill(note);
    await tab.button(label, dialog()).click();
    await dialog().waitFor({ state: 'detached' });
  }

  async function download(content: string): Promise<string> {
    await tab.button('Export').click();
    await dialog().getByLabel('Content').selectOption(content);
    const [file] = await Promise.all([page.waitForEvent('download'), tab.button('Save as CSV').click()]);
    return readFileSync(await file.path(), 'utf8');
  }

  async function logInAs(name: string): Promise<void> {
    await tab.button('Log out').click();
    await tab.logIn(name, password);
  }

  inPage('shows the next step in an empty cluster', async () => {
    for (const [place, text] of [
      ['history', 'There is no device yet'],
      ['alarms', 'No rule raises alarms yet'],
      ['alarms?show=past', 'none is switched on'],
      ['rollouts', 'The cluster has no file yet'],
    ] as const) {
      await tab.open(place);
      await tab.see(text);
    }
    await tab.look('rollouts-empty');
  });

  inPage('compares devices, with titles and units', async () => {
    await apply(boilers);
    const nowMs = Date.now();
    for (const [index, device] of ['boiler/b1', 'boiler/b2'].entries()) {
      await node.devices.put(device);
      const minutes = Array.from({ length: 1440 }, (_, ago) => ago + 1).filter(
        (ago) => index === 0 || ago < 400 || ago > 600,
      );
      await node.history.write(
        minutes.map((ago) => ({
          device,
          timeMs: nowMs - ago * minuteMs,
          properties: {
            temperature: 60 + 9 * index + Math.round(80 * Math.sin(ago / 90 + index)) / 10,
            pressure: 2 + index,
          },
        })),
      );
    }
    await tab.open('history');
    await tab.button('boiler/b1').click();
    await page.getByLabel('Add a device').fill('b2');
    await tab.button('boiler/b2').click();
    await link('24h').click();
    await tab.see('Mean of each 5m');
    await chart('Pressure (bar): last value 2 bar, 3 bar').waitFor();
    // Between 400 and 600 minutes ago, b2 has reported nothing. Only its line is more red than blue.
    const hasLineAt = (agoMinutes: number): Promise<unknown> =>
      page.evaluate(`(() => {
      const [canvas, area] = ['canvas', '.u-over'].map((name) => document.querySelector('.plot ' + name));
      const x = area.offsetLeft + area.offsetWidth * (1 - ${agoMinutes} / 1440);
      const column = new OffscreenCanvas(1, canvas.height).getContext('2d');
      column.drawImage(canvas, -x, 0);
      const { data } = column.getImageData(0, 0, 1, canvas.height);
      return data.some((red, at) => at % 4 === 0 && red > data[at + 2] + 100);
    })()`);
    assert.deepEqual([await hasLineAt(300), await hasLineAt(500)], [true, false]);
    await tab.look('history');
    await tab.lookOnPhone('history');
  });

  inPage('asks for finer periods after a zoom by keyboard or pointer', async () => {
    await chart('Temperature').press('+');
    await tab.see('Mean of each 2m');
    await page.keyboard.press('ArrowLeft');
    await page.waitForURL(/to=\d/);
    await page.locator('[aria-busy]').waitFor({ state: 'detached' });
    const { x = 0, y = 0 } = (await chart('Temperature').boundingBox()) ?? {};
    await page.mouse.move(x + 400, y + 80);
    await page.mouse.down();
    await page.mouse.move(x + 430, y + 80, { steps: 3 });
    await page.mouse.up();
    await tab.see(/Mean of each \d+s/);
  });

  inPage('takes any range and aggregate, and gives the values as a table and as files', async () => {
    const startMs = Math.floor(Date.now() / 3_600_000 - 72) * 3_600_000;
    await node.history.write(
      [10, 30].map((temperature, at) => ({ device: 'boiler/b1', timeMs: startMs + at, properties: { temperature } })),
    );
    await tab.button('Other range').click();
    const local = (ms: number): string => new Date(ms).toLocaleString('sv').replace(' ', 'T').slice(0, 16);
    await dialog().getByLabel('From').fill(local(startMs));
    await dialog()
      .getByLabel('To')
      .fill(local(startMs - minuteMs));
    await tab.button('Show the range').click();
    await tab.see('must begin before its end');
    await dialog()
      .getByLabel('To')
      .fill(local(startMs + 60 * minuteMs));
    await tab.button('Show the range').click();
    await chart('last value 20 °C').waitFor();
    await page.getByLabel('Aggregate').selectOption('Maximum');
    await page.getByLabel('Properties').selectOption('Temperature');
    await chart('last value 30 °C').waitFor();
    await chart('Temperature').press('ArrowRight');
    await tab.see('No numbers were reported in this range');
    await page.keyboard.press('ArrowLeft');
    await tab.button('Table').click();
    await tab.row('Temperature (°C)', /:00\s*30$/).waitFor();
    assert.match(await download('The values of the charts'), /\r\nboiler\/b1,[^,]+Z,10s,temperature,max,30,°C\r\n$/);
    assert.match(
      await download('Each reading, as it was reported'),
      /temperature,10,number\r\n.*temperature,30,number\r\n$/,
    );
  });

  inPage('draws a device whose reports are only in a stream, and keeps its texts as text', async () => {
    await send('pump/p1', 'report', { motor: { speed: 1400 }, '=<img src=x>': 1 });
    await tab.open('history?devices=pump/p1,boiler/b1');
    await chart('motor · speed: last value 1,400').waitFor();
    await chart('=<img src=x>').waitFor();
    await chart('Pressure').waitFor();
    assert.equal(await page.locator('main img').count(), 0);
    assert.match(await download('Each reading, as it was reported'), /pump\/p1,[^,]+,'=<img src=x>,1,number/);
  });

  inPage('adds the reports that a stream has from before the history began', async () => {
    await apply('kind: history\nname: fans\nproducts: [fan]\n');
    const stream = await node.streams.define('fans', { topics: ['/device/fan/*/message/property/report'] });
    const nowMs = Date.now();
    const older = { timeMs: nowMs - 40 * minuteMs, properties: { speed: 11, noise: 5 } };
    const newer = { timeMs: nowMs - 10 * minuteMs, properties: { speed: 22 } };
    const topic = '/device/fan/f1/message/property/report';
    for (const report of [older, newer]) await stream.append(report, { topic });
    await node.history.write([{ device: 'fan/f1', ...newer }]);
    await tab.open('history?devices=fan/f1');
    await chart('speed: last value 22').waitFor();
    const valuesOf = async (content: string): Promise<unknown> =>
      (await download(content)).match(/(?<=speed,(?:mean,)?)\d+/g)?.toSorted();
    assert.deepEqual(await valuesOf('The values of the charts'), ['11', '22']);
    assert.deepEqual(await valuesOf('Each reading, as it was reported'), ['11', '22']);
    await chart('noise: last value 5').waitFor();
  });

  inPage('filters, acknowledges, mutes and clears alarms, and then shows them as past', async () => {
    for (const id of ['b1', 'b2', 'b3']) await send(`boiler/${id}`, 'report', { temperature: 95, firmware: '1.0' });
    await tab.open('alarms');
    await tab.see('3 in all');
    await confirm('Acknowledge', tab.row('Active alarms', 'boiler/b2'), 'on my way');
    await confirm('Mute', tab.row('Active alarms', 'boiler/b3'), 'new valve');
    await tab.row('Active alarms', 'muted until').waitFor();
    await tab.look('alarms');
    await tab.lookOnPhone('alarms');
    await page.getByRole('combobox', { name: 'Acknowledged' }).selectOption('yes');
    await tab.button('Search').click();
    await tab.see('1 found');
    assert.equal(await link('boiler/b2').getAttribute('href'), '#/devices?device=boiler/b2');
    assert.equal(await link('too-warm').getAttribute('href'), '#/rules?name=too-warm');
    await confirm('Clear', tab.row('Active alarms', 'by anna: on my way'));
    await tab.see('No active alarm matches');
    await link('Past').click();
    await tab.row('Past alarms', /boiler\/b2.*\d s.*acknowledged by anna: on my way; cleared by anna/).waitFor();
    await tab.row('Past alarms', /boiler\/b1.*not yet/).waitFor();
    await tab.look('alarms-past');
    await link('Mutes').click();
    await tab.row('Mutes', /too-warm.*boiler\/b3.*anna.*new valve/).waitFor();
    await tab.button('Add a mute').click();
    await dialog().getByLabel('Product').fill('pump');
    await page.keyboard.press('Enter');
    await tab.row('Mutes', 'product pump').waitFor();
    await tab.look('mutes');
    await confirm('Unmute', tab.row('Mutes', 'new valve'));
    await tab.row('Mutes', 'new valve').waitFor({ state: 'detached' });
  });

  inPage('uploads a file in parts without crypto.subtle, and goes on after a failure', async () => {
    const buffer = Buffer.alloc(1_200_000, 'a firmware');
    const offsets: unknown[] = [];
    await page.route('**/api/files/write', (route) =>
      offsets.push(route.request().postDataJSON().offset) === 2 ? route.abort() : route.continue(),
    );
    await page.evaluate('delete Crypto.prototype.subtle');
    await tab.open('rollouts');
    await tab.button('Upload a file').click();
    await dialog()
      .getByLabel('File', { exact: true })
      .setInputFiles({ name: 'boiler 2.10.bin', mimeType: 'application/octet-stream', buffer });
    await tab.button('Upload').click();
    await tab.see('does not respond');
    assert.match(tab.faults.splice(0).join(), /^[^,]*ERR_FAILED[^,]*$/);
    await tab.look('upload');
    await tab.button('Upload').click();
    await tab.row('Files', createHash('sha256').update(buffer).digest('hex')).waitFor();
    assert.deepEqual(offsets, [0, 524_288, 524_288, 1_048_576]);
  });

  inPage('starts a rollout by a form, and steers it through a failure', async () => {
    await link('Roll out').click();
    await page.getByLabel('Version').fill('2.10');
    await page.getByLabel('Product').fill('boiler');
    await page.getByLabel('Waves', { exact: true }).fill('1, all');
    await tab.look('rollout-form');
    await tab.button('Review').click();
    await tab.see('Now 3 match, and 3 of them are online');
    await tab.button('Start').click();
    await eventually('a device has its order', () => orders.size === 1);
    const [[first = '', id] = []] = orders;
    await send(first, 'event/firmware', { id, state: 'failed', error: '<b>no room</b>' });
    await tab.see('Halted: 1 of 1 devices have failed in wave 1');
    await tab.row('Devices of the rollout', '<b>no room</b>').waitFor();
    await tab.look('rollout-halted');
    await tab.lookOnPhone('rollout');
    orders.clear();
    await confirm('Retry');
    await confirm('Resume');
    await eventually('a device has a new order', () => orders.size === 1);
    await send([...orders.keys()].join(), 'report', { firmware: '2.10', temperature: 95 });
    await tab.row('Waves', /running\s*0 of 2 ended, 2 open/).waitFor();
    await confirm('Pause');
    await tab.row('Waves', 'paused').waitFor();
    await link('← All rollouts').click();
    await tab.row('Rollouts', /boiler-2.10.*1 of 3 done/).waitFor();
    await tab.look('rollouts');
  });

  inPage('does not overwrite a rollout of the same name', async () => {
    await tab.open('rollouts?new=1&file=boiler-2.10.bin&product=boiler');
    await page.getByLabel('Version').fill('2.10');
    await page.keyboard.press('Enter');
    await tab.see('There is a rollout boiler-2.10 already');
  });

  inPage('does not overwrite a rollout that somebody starts after the review', async () => {
    await node.files.put('late.bin', Buffer.from('a firmware'));
    await tab.open('rollouts');
    await tab.row('Files', 'late.bin').getByRole('link', { name: 'Roll out' }).click();
    await page.getByLabel('Product').fill('lamp');
    await page.getByLabel('Version').fill('3');
    await page.keyboard.press('Enter');
    await tab.button('Start').waitFor();
    await apply('kind: rollout\nname: lamp-3\nproduct: lamp\nfile: late.bin\nversion: 3\ndevices: [l1]\n');
    await tab.button('Start').click();
    await tab.see('somebody has changed rollout/lamp-3 meanwhile');
    assert.match(tab.faults.splice(0).join(), /status of 409/);
    await tab.button('Cancel').click();
  });

  inPage('offers a viewer no change', async () => {
    await logInAs('vera');
    for (const [place, text] of [
      ['alarms', 'boiler/b1'],
      ['alarms?show=mutes', 'product pump'],
      ['rollouts?new=1', 'boiler-2.10.bin'],
      ['rollouts?name=boiler-2.10', 'boiler/b3'],
    ] as const) {
      await tab.open(place);
      await tab.see(text);
      assert.deepEqual(
        await page.locator('main :is(button:not(form *), a[href*="new="], a[href*=resources])').allInnerTexts(),
        [],
      );
    }
  });

  inPage('shows an account only its devices', async () => {
    await logInAs('ben');
    for (const [place, text] of [
      ['history', 'boiler/b1'],
      ['rollouts', 'There is no rollout that you may see'],
      ['alarms?show=past', 'boiler/b1'],
      ['alarms', '1 in all'],
    ] as const) {
      await tab.open(place);
      await tab.see(text);
      assert.doesNotMatch(await page.innerText('main'), /b2|b3|pump|2\.10/);
    }
    await confirm('Mute');
    await tab.see('muted until');
  });

  inPage('deletes the history of a device with it, but only if the box is ticked', async () => {
    await logInAs('anna');
    const left: number[] = [];
    for (const [device, isTicked] of [
      ['boiler/kept', false],
      ['boiler/erased', true],
    ] as const) {
      await node.devices.put(device);
      await node.history.write([{ device, timeMs: Date.now() - minuteMs, properties: { temperature: 7 } }]);
      const count = async (): Promise<number> =>
        (await node.history.points({ devices: [device], from: '1h' })).items.length;
      await eventually('the reading', async () => (await count()) === 1);
      await tab.open(`devices?device=${device}`);
      await tab.button('Delete').click();
      await dialog().getByLabel('Also delete its readings, events and alarms').setChecked(isTicked);
      await tab.button('Delete', dialog()).click();
      await dialog().waitFor({ state: 'detached' });
      left.push(await count());
    }
    assert.deepEqual(left, [1, 0]);
  });

  inPage('shows a tenant only what is its own, and lets it roll out', async () => {
    await apply(tenant);
    await node.devices.put('tenant--acme.boiler/t1');
    await node.history.write([
      { device: 'tenant--acme.boiler/t1', timeMs: Date.now() - minuteMs, properties: { level: 7 } },
    ]);
    await node.files.put('tenant--acme.own.bin', new Uint8Array(10));
    await logInAs('admin@acme');
    for (const [place, text] of [
      ['history?devices=boiler/t1', 'level'],
      ['alarms', 'No alarm is active'],
      ['alarms?show=past', 'No such alarm'],
      ['alarms?show=mutes', 'No alarm is muted'],
      ['rollouts', 'own.bin'],
    ] as const) {
      await tab.open(place);
      await tab.see(text);
      assert.doesNotMatch(await page.innerText('main'), /b1|pump|2\.10|tenant--/);
    }
    await link('Roll out').click();
    await page.getByLabel('Version').fill('3');
    await page.getByLabel('Product').fill('boiler');
    await tab.button('Review').click();
    await tab.button('Start').click();
    await tab.row('Devices of the rollout', /boiler\/t1.*absent/).waitFor();
    await confirm('Cancel the rollout');
    await confirm('Delete');
    await tab.see('There is no rollout yet');
  });
});
