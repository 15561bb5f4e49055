/**
 * Saves the pictures of the console in `docs/pictures`. With `--all FOLDER` it saves every page there instead: light and dark, wide and on a
 * phone. `--devices N` is the size of the fleet; with 0 the cluster is empty. It needs `chromium`.
 */
import assert from 'node:assert/strict';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { type ConsoleTab, openConsoleTab } from '../test/servers/console/console-tab.ts';
import { password, startCluster } from './screenshots/start-cluster.ts';

/** The package has the pictures too, and its size is limited. */
const pictureBytesMax = 60_000;
const windows = { wide: { width: 1280, height: 800 }, phone: { width: 390, height: 800 } };

/** The pictures of the documentation, each with its page and with a text that shows when the page is complete. */
const pictures = {
  device: ['devices?device=boiler/b7&from=24h&properties=temperature,pressure', 'Mean of each'],
  rule: ['rules?name=too-hot', /\d{3} received/],
} as const;

/** The pages that are no entry of the navigation. */
const forms = ['resources?new=1', 'resources?new=product', 'resources?new=bridge', 'rules?new=1', 'rollouts?new=1'];
const details = [
  'devices?device=boiler/b7',
  'sites?site=south',
  'products?product=boiler',
  'history?devices=boiler/b1,boiler/b7,boiler/b23',
  'alarms?show=past',
  'alarms?show=mutes',
  'rollouts?name=boiler-2.0',
  'rules?name=too-hot',
  'nodes?node=node-1',
  'resources?id=product/boiler',
  'accounts?id=account/ben',
];

const { values } = parseArgs({ options: { all: { type: 'string' }, devices: { type: 'string', default: '120' } } });
const devices = Number(values.devices);
assert.ok(Number.isSafeInteger(devices) && devices >= 0, '--devices needs a number, such as 100000');
assert.ok(values.all !== undefined || devices >= 23, 'the pictures of the documentation need at least 23 devices');

const stops: (() => unknown)[] = [];
try {
  const tab = await openConsoleTab(await startCluster(devices, stops), stops);
  await tab.page.setViewportSize(windows.wide);
  await tab.logIn('anna', password);
  await tab.check(() => (values.all === undefined ? savePictures(tab) : saveAll(tab, values.all)));
} finally {
  for (const stop of stops.toReversed()) await stop();
}

async function savePictures(tab: ConsoleTab): Promise<void> {
  const browser = await tab.page.context().newCDPSession(tab.page);
  for (const [name, [place, text]] of Object.entries(pictures)) {
    await tab.open(place);
    await tab.see(text);
    await tab.settle();
    await tab.page.evaluate('scrollTo(0, 0)');
    const { data } = await browser.send('Page.captureScreenshot', { format: 'webp', quality: 60 });
    const picture = Buffer.from(data, 'base64');
    assert.ok(picture.length < pictureBytesMax, `the picture ${name} has ${picture.length} bytes`);
    writeFileSync(join(import.meta.dirname, `../docs/pictures/console-${name}.webp`), picture);
  }
}

async function saveAll(tab: ConsoleTab, folder: string): Promise<void> {
  const { page } = tab;
  mkdirSync(folder, { recursive: true });
  const links = await page.locator('nav a').all();
  const entries = await Promise.all(links.map(async (link) => (await link.getAttribute('href'))?.slice(2) ?? ''));
  for (const place of [...(devices === 0 ? [] : details), ...entries, ...forms]) {
    await tab.open(place);
    for (const [size, window] of Object.entries(windows)) {
      await page.setViewportSize(window);
      await tab.settle();
      for (const colorScheme of ['light', 'dark'] as const) {
        await page.emulateMedia({ colorScheme });
        const path = join(folder, `${place.replaceAll(/\W+/g, '-')}-${size}-${colorScheme}.png`);
        await page.screenshot({ path, fullPage: true, caret: 'initial' });
      }
      if (await page.evaluate('document.documentElement.scrollWidth > innerWidth')) {
        tab.faults.push(`${place} does not fit the window ${size}`);
      }
    }
  }
}
