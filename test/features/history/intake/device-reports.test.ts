import assert from 'node:assert/strict';
import { loadDeviceProtocol } from '../../../../src/features/devices/products/load-protocol.ts';
import { readNamedBlock } from '../../../docs/snippets.ts';
import { join, put, startBrokers, type Talker } from '../../devices/network/listeners/fleet-site.ts';
import { Site } from '../../devices/network/listeners/site.ts';

const readBlock = (name: string): string => readNamedBlock('docs/guide/devices.md', name);
const [hourMs, dayMs] = [3_600_000, 86_400_000];
const converting = `topics:
  - { topic: '{product}/{device}/raw', report: { temperature: value.tenths / 10 } }`;

describe('the history of a device at a broker', () => {
  let site: Site;
  const wallMs = (): number => site.node('a').parts.clock.wallMs();

  before(async () => {
    site = await Site.openWith({ data: 'data', history: true });
    const profiles = [readBlock('batch'), converting].map((text, at) => ({ file: `${at}.yaml`, text }));
    const protocol = await loadDeviceProtocol(['json', ...profiles]);
    await startBrokers(site, { devices: { protocol }, logins: [{ kind: 'devices' }] });
    // The times in the guide must be past.
    await site.pass(60_000);
  });

  async function connect(name: string): Promise<Talker> {
    await put(site, name, { secrets: { password: 'pw' } });
    return join(site, `${name}:pw`);
  }

  async function read(
    device: string,
    from: string | undefined = '1d',
  ): Promise<readonly { timeMs: number; properties: object }[]> {
    const { items } = await site.load(site.node('a').history.points({ devices: [device], from }));
    return items.map(({ timeMs, properties }) => ({ timeMs, properties: { ...properties } }));
  }

  it('stores a report at its arrival time, and the reports of a batch at their own timestamps', async () => {
    const device = await connect('boiler/b1');
    const nowMs = wallMs();
    await device.say('boiler/b1/report', { temperature: 30, ts: nowMs - hourMs });
    await device.say('boiler/b1/batch', readBlock('batch-payload'));
    const [first, second, live] = await read('boiler/b1');
    const batch = JSON.parse(readBlock('batch-payload')) as { ts: number; values: object }[];
    assert.deepEqual(
      [first, second],
      batch.map(({ ts, values }) => ({ timeMs: ts, properties: values })),
    );
    assert.ok(Math.abs((live?.timeMs ?? 0) - nowMs) < 500);
    assert.equal((await site.load(site.node('a').devices.read('boiler/b1'))).properties['temperature'], 30);
  });

  it('accepts a batch of 1,000 reports, but no larger one', async () => {
    const device = await connect('boiler/b2');
    const counts: number[] = [];
    for (const length of [1001, 1000]) {
      site.reports.length = 0;
      await device.say(
        'boiler/b2/batch',
        Array.from({ length }, (_, at) => ({ ts: wallMs() - at, values: { at } })),
      );
      await site.pass(2000);
      counts.push(site.reports.length);
    }
    assert.deepEqual(counts, [0, 1000]);
  });

  it('stores unchanged values too, only what a profile yields, and nothing that the product rejects', async () => {
    await site.deploy(
      '{ kind: product, name: tank, ifInvalid: refuse, properties: { temperature: { type: number, max: 100 } } }',
    );
    const device = await connect('tank/t1');
    for (const tenths of [215, 215, 9999]) await device.say('tank/t1/raw', { tenths, noise: 1 });
    assert.deepEqual(
      (await read('tank/t1')).map(({ properties }) => properties),
      [{ temperature: 21.5 }, { temperature: 21.5 }],
    );
  });

  it('returns the last hour by default, also for the children of a parent, and is deleted without the device', async () => {
    const { history, devices } = site.node('a');
    await put(site, 'probe/p1', { parent: 'hub/h1' });
    const points = [59, 61].map((ago) => ({
      device: 'probe/p1',
      timeMs: wallMs() - ago * 60_000,
      properties: { ago },
    }));
    await site.load(history.write(points));
    const { series } = await site.load(history.query({ parent: 'hub/h1' }));
    assert.deepEqual(series, [{ group: 'probe/p1', property: 'ago', values: { mean: [59] } }]);
    await site.load(history.remove('probe/p1'));
    assert.deepEqual([await read('probe/p1'), (await site.load(devices.get('probe/p1'))).registered], [[], true]);
  });

  it('keeps events as long as readings', async () => {
    const { bus, history } = site.node('a');
    for (const days of [29, 32]) {
      const value = { timeMs: wallMs() - days * dayMs, data: days };
      await site.load(bus.publishConfirmed('/device/door/d1/message/event/open', value, { level: 'handled' }));
    }
    await site.load(history.compact());
    const { items } = await site.load(history.entries({ devices: ['door/d1'], from: '40d' }));
    assert.deepEqual(
      items.map(({ value }) => value),
      [29],
    );
  });
});

describe('a history in a cluster with one replica', () => {
  it('has no replica on another node', async () => {
    const site = await Site.openWith({ data: 'data', history: true }, 'b');
    const { history, streams, parts } = site.node('a');
    await site.load(history.write([{ device: 'p/a', timeMs: parts.clock.wallMs(), properties: { t: 1 } }]));
    await site.pass(5000);
    const all = await site.load(streams.list());
    assert.deepEqual(
      [all.length, new Set(all.map(({ home }) => home)).size, all.flatMap(({ copy }) => copy ?? [])],
      [5, 1, []],
    );
  });
});

describe('a product that moves to another history', () => {
  it('leaves its earlier readings in the old one', async () => {
    const site = await Site.openWith({ data: 'data', history: true });
    const { history, parts } = site.node('a');
    const write = (t: number): Promise<unknown> =>
      site.load(history.write([{ device: 'p/a', timeMs: parts.clock.wallMs(), properties: { t } }]));
    const read = async (more = {}): Promise<unknown[]> =>
      (await site.load(history.points({ devices: ['p/a'], ...more }))).items.map(({ properties }) => properties['t']);
    await write(1);
    await site.deploy('{ kind: history, name: other, products: [p] }');
    await site.pass(5000);
    await write(2);
    await site.pass(5000);
    assert.deepEqual([await read(), await read({ history: 'default' })], [[2], [1]]);
  });
});
