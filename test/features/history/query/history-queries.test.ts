import assert from 'node:assert/strict';
import { CancelSource } from '../../../../src/base/cancel.ts';
import type { DeviceInfo } from '../../../../src/features/devices/api.ts';
import { matches } from '../../../../src/features/devices/directory/device-info.ts';
import type { HistoryEntry, HistoryPage, HistoryPoint } from '../../../../src/features/history/api.ts';
import { infoToLine } from '../../../../src/features/history/commands/print-history.ts';
import { documentToDefinition, type HistoryDefinition } from '../../../../src/features/history/history-definition.ts';
import { NodeHistories } from '../../../../src/features/history/node-histories.ts';
import { HistoryQueries } from '../../../../src/features/history/query/history-queries.ts';
import { positionToToken } from '../../../../src/features/history/query/page-token.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';
import { NaiveStore } from '../naive-store.ts';

const cancel = new CancelSource();
const [hourMs, dayMs] = [3_600_000, 86_400_000];
const directory: readonly DeviceInfo[] = Object.entries({
  'boiler/b1': { site: 'north' },
  'boiler/b2': { site: 'south' },
  'pump/p1': { site: 'north' },
}).map(([device, labels]) => ({ device, labels, state: 'unknown', registered: true }));

/** The history `pumps` has its product, and `all` has the others. */
async function open(names: readonly string[] = ['all', 'pumps']) {
  const clock = new Simulator({ seed: 1 });
  const nowMs = clock.wallMs();
  const stores = { all: new NaiveStore(() => nowMs), pumps: new NaiveStore(() => nowMs - 5) };
  const histories = new NodeHistories({
    clock,
    runStore: async ({ name }) => ({ store: name === 'all' ? stores.all : stores.pumps, stop: async () => undefined }),
    onPresence: () => undefined,
  });
  for (const name of names) await histories.run(define(name, name === 'all' ? undefined : ['pump']));
  const answers = new HistoryQueries({
    clock,
    stores: histories,
    findModel: (name) => (name === 'room' ? { name, properties: { 'pm2.5': { type: 'number' } } } : undefined),
    listDirectory: async (query) => ({ devices: directory.filter((info) => matches(query, info)) }),
  });
  const write = (...points: readonly [device: string, agoMs: number, t: number][]): Promise<unknown> =>
    answers.write(
      { points: points.map(([device, agoMs, t]) => ({ device, timeMs: nowMs - agoMs, properties: { t } })) },
      cancel,
    );
  return { clock, nowMs, stores, histories, answers, write };
}

function define(name: string, products: readonly string[] | undefined): HistoryDefinition {
  const settings = { keepMs: 30 * dayMs, keepSummariesMs: 60 * dayMs, inboxBytesMax: 2 ** 32 };
  return { name, tenant: undefined, products, settings, document: undefined };
}

async function filled(): ReturnType<typeof open> {
  const site = await open();
  await site.write(
    ['boiler/b1', 3, 1],
    ['boiler/b1', 2, 3],
    ['boiler/b2', 2, 10],
    ['pump/p1', 1, 20],
    ['valve/gone', 0, 40],
  );
  return site;
}

async function readAll<Item>(read: (after: string | undefined) => Promise<HistoryPage<Item>>): Promise<Item[]> {
  const items: Item[] = [];
  for (let page = await read(undefined); ; page = await read(page.next)) {
    items.push(...page.items);
    if (page.next === undefined) return items;
  }
}

describe('history requests', () => {
  it('find a property by the name with a dot that its product declares, and still by its path', async () => {
    const { answers, nowMs } = await open();
    // An import of an earlier release has stored the name without the escape.
    const properties = { 'pm2\\.5': 1, 'pm2.5': 2, other: 3 };
    await answers.write({ points: [{ device: 'room/r1', timeMs: nowMs - 1, properties }] }, cancel);
    for (const [name, expected] of [
      ['pm2.5', ['pm2.5', 'pm2\\.5']],
      ['pm2\\.5', ['pm2\\.5']],
    ] as const) {
      const query = { properties: [name] };
      const { series } = await answers.query(query, cancel);
      assert.deepEqual(series.map(({ property }) => property).toSorted(), expected);
      const pages = [await answers.points(query, cancel)];
      for await (const page of answers.read(query, cancel)) pages.push(page);
      const found = pages.flatMap(({ items }) => items.map((point) => Object.keys(point.properties).toSorted()));
      assert.deepEqual(found, [expected, expected]);
    }
  });

  it('count the hours of a state that is given as a string or a number', async () => {
    const { answers, write, nowMs } = await open();
    await write(['boiler/b1', 3 * hourMs, 2], ['boiler/b1', hourMs / 2, 3]);
    const question = { devices: ['boiler/b1'], from: nowMs - hourMs, to: nowMs, aggregates: ['hoursInState'] };
    for (const state of [2, '2']) {
      assert.deepEqual((await answers.query({ ...question, state }, cancel)).series[0]?.values, {
        hoursInState: [0.5],
      });
    }
    await assert.rejects(answers.query({ ...question, state: [2] }, cancel), { code: 'invalid-options' });
  });

  const sums = async (answers: HistoryQueries, query: object): Promise<string> => {
    const { series } = await answers.query({ aggregates: ['sum'], ...query }, cancel);
    return series.map(({ group, values }) => `${group}=${values.sum?.join()}`).join(' ');
  };

  for (const [query, expected] of [
    [{}, 'boiler/b1=4 boiler/b2=10 pump/p1=20 valve/gone=40'],
    [{ product: 'boiler' }, 'boiler/b1=4 boiler/b2=10'],
    [{ devices: ['pump/p1', 'boiler/b2', 'pump/p1'] }, 'boiler/b2=10 pump/p1=20'],
    [{ devices: [] }, ''],
    [{ labels: { site: 'north' } }, 'boiler/b1=4 pump/p1=20'],
    [{ by: 'all' }, 'all=74'],
    [{ by: 'label:site' }, '=40 north=24 south=10'],
    [{ scope: ['site=south', 'valve/*'] }, 'boiler/b2=10 valve/gone=40'],
    [{ scope: ['site=north'], by: 'all' }, 'all=24'],
    [{ scope: ['site=north'], devices: ['pump/p1'] }, 'pump/p1=20'],
    [{ scope: ['boiler/b2'], labels: { site: 'north' } }, ''],
    [{ scope: [] }, ''],
  ] as const) {
    it(`select the devices of ${JSON.stringify(query)} in all stores`, async () => {
      assert.equal(await sums((await filled()).answers, query), expected);
    });
  }

  it('keep the groups of a label apart for each tenant', async () => {
    const { clock, histories, write } = await open(['all']);
    await histories.run({ ...define('tenant--acme.all', undefined), tenant: 'acme' });
    const names = ['boiler/b1', 'tenant--acme.boiler/b1'] as const;
    await write([names[0], 1, 1], [names[1], 1, 2]);
    const devices = names.map((device): DeviceInfo => ({
      device,
      labels: { site: 'north' },
      state: 'unknown',
      registered: true,
    }));
    const answers = new HistoryQueries({ clock, stores: histories, listDirectory: async () => ({ devices }) });
    assert.equal(await sums(answers, { by: 'label:site' }), 'north=1 tenant--acme.north=2');
    assert.equal(await sums(answers, { by: 'all', labels: { site: 'north' } }), 'all=1 tenant--acme.all=2');
    assert.equal(await sums(answers, { by: 'label:site', product: 'tenant--acme.boiler' }), 'north=2');
  });

  it('add a note if a sum of meters has lost one of them, but not for a new meter or one wrong reading', async () => {
    for (const [rest, hasNote] of [
      [[5000, 5001], true],
      [[1, 2], false],
      [[5000, 8003], false],
    ] as const) {
      const { answers, write } = await open();
      for (const [at, value] of [8000, 8001, 8002, ...rest].entries()) await write(['site/all', 100 - at, value]);
      const { notes = [] } = await answers.query({ aggregates: ['increase'] }, cancel);
      assert.equal(notes.join().includes('sum of meters'), hasNote, String(rest));
    }
  });

  it('reject a device outside the scope in every method', async () => {
    const { answers, nowMs } = await filled();
    const [scope, device] = [['site=north'], 'boiler/b2'];
    for (const work of [
      () => answers.query({ scope, devices: [device] }, cancel),
      () => answers.points({ scope, devices: [device] }, cancel),
      () => answers.read({ scope, devices: [device] }, cancel).next(),
      () => answers.entries({ scope, devices: [device] }, cancel),
      () => answers.write({ scope, points: [{ device, timeMs: nowMs, properties: { t: 1 } }] }, cancel),
      () => answers.remove({ scope, device }, cancel),
    ]) {
      await assert.rejects(work, { code: 'unauthorized' });
    }
    assert.equal(await sums(answers, { devices: [device] }), 'boiler/b2=10');
  });

  it('store the objects and lists of a written point like those of a report', async () => {
    const { answers, nowMs } = await open();
    const write = (properties: object): Promise<unknown> =>
      answers.write({ points: [{ device: 'boiler/b1', timeMs: nowMs, properties }] }, cancel);
    await write({ motor: { speed: 3, 'v1.2': { on: true }, none: null }, 'fan.speed': 4, list: [1, 2], none: null });
    const many = Object.fromEntries(Array.from({ length: 1001 }, (_, at) => [`k${at}`, at]));
    for (const [properties, message] of [
      [{ motor: { speed: Number.NaN } }, /"motor.speed" is not a finite number/],
      [{ ['m'.repeat(255)]: { speed: 1 } }, /256 characters/],
      [{ motor: {}, none: null }, /1 to 2000 readings/],
      [{ one: many, other: many }, /2000 readings/],
    ] as const) {
      await assert.rejects(write(properties), { code: 'invalid-value', message });
    }
    assert.deepEqual(
      (await answers.points({}, cancel)).items.map(({ properties }) => ({ ...properties })),
      [{ 'motor.speed': 3, 'motor.v1\\.2.on': true, 'fan.speed': 4, list: '[1,2]' }],
    );
  });

  it('are complete only as far as the slowest of their stores', async () => {
    const { answers, nowMs } = await filled();
    assert.equal((await answers.query({}, cancel)).completeUntilMs, nowMs - 5);
    assert.equal((await answers.query({ product: 'boiler' }, cancel)).completeUntilMs, nowMs);
  });

  it('report what is missing from the result', async () => {
    const { answers, histories, write } = await open(['all']);
    await write(['pump/p1', 1, 20]);
    assert.match(`${(await answers.points({ from: '31d' }, cancel)).notes?.join()}`, /keeps single readings.* 30d/);
    assert.equal((await answers.points({ from: '30d' }, cancel)).notes, undefined);
    await histories.run(define('pumps', ['pump']));
    await write(['pump/p1', 0, 1]);
    for (const query of [{}, { product: 'pump' }, { devices: ['pump/p1'] }]) {
      const { notes } = await answers.query(query, cancel);
      assert.deepEqual(notes, ['history all has earlier data of product pump: name that history to read it']);
    }
    assert.equal(await sums(answers, { history: 'all' }), 'pump/p1=20');
    await answers.remove({ device: 'pump/p1' }, cancel);
    assert.deepEqual([await sums(answers, { history: 'all' }), await sums(answers, {})], ['', '']);
  });

  it('name the earlier history of a product that has not reported since it moved', async () => {
    const { answers, histories, write } = await open(['all']);
    await write(['pump/p1', 1, 20]);
    await histories.run(define('pumps', ['pump']));
    const { notes } = await answers.query({ product: 'pump' }, cancel);
    assert.deepEqual(notes, ['history all has earlier data of product pump: name that history to read it']);
    assert.equal((await answers.query({ product: 'pump', scope: ['pump/p2'] }, cancel)).notes, undefined);
  });

  it('add a note when periods split hours of which only summaries are left', async () => {
    const { answers } = await filled();
    const notesOf = async (query: object): Promise<string> =>
      (await answers.query({ product: 'boiler', ...query }, cancel)).notes?.join() ?? '';
    for (const query of [{ every: '30m' }, { every: 'day', zone: 'Asia/Kolkata' }]) {
      assert.match(await notesOf({ from: '35d', ...query }), /only hourly summaries .* 30d.*whole hours/);
      assert.equal(await notesOf({ from: '29d', ...query }), '');
    }
    for (const query of [{}, { every: '1h' }, { every: 'day', zone: 'Europe/Berlin' }]) {
      assert.equal(await notesOf({ from: '35d', ...query }), '');
    }
  });

  it('add a note when a range of which only summaries are left splits an hour', async () => {
    const { answers, nowMs } = await filled();
    const startMs = (Math.floor(nowMs / hourMs) - 35 * 24) * hourMs;
    const notesOf = async (fromHours: number, toHours: number): Promise<string> => {
      const range = { from: startMs + fromHours * hourMs, to: startMs + toHours * hourMs };
      return (await answers.query({ product: 'boiler', ...range }, cancel)).notes?.join() ?? '';
    };
    assert.match(await notesOf(0.5, 24), /whole hours/);
    assert.match(await notesOf(0, 0.5), /whole hours/);
    assert.equal(await notesOf(0, 24), '');
  });

  it('do not mention summaries for a history that keeps them no longer than its readings', async () => {
    const { answers, histories } = await open([]);
    const { settings, ...rest } = define('all', undefined);
    await histories.run({ ...rest, settings: { ...settings, keepSummariesMs: settings.keepMs } });
    assert.match(`${(await answers.query({ from: '31d' }, cancel)).notes?.join()}`, /keeps single readings.* 30d/);
  });

  it('reject a page token with an impossible range', async () => {
    const { answers } = await filled();
    const after = positionToToken({ fromMs: 0, toMs: Number.MAX_SAFE_INTEGER, timeMs: 0, mark: 'boiler/b1' });
    await assert.rejects(answers.points({ after }, cancel), /after: give the value next/);
  });

  it('report a product without a history, instead of returning an empty result', async () => {
    const { answers } = await open(['pumps']);
    await assert.rejects(answers.query({ devices: ['boiler/b1'] }, cancel), /product boiler has no history/);
    const { notes } = await answers.query({ labels: { site: 'north' } }, cancel);
    assert.deepEqual(notes, ['product boiler has no history']);
  });

  it('parse a date without an offset in the time zone of the query', async () => {
    const { answers } = await open();
    const query = { from: '2026-03-28', to: '2026-03-31', every: '1d', zone: 'Europe/Berlin' };
    assert.deepEqual(
      (await answers.query(query, cancel)).timesMs.map((timeMs) => new Date(timeMs).toISOString().slice(8, 13)),
      ['27T23', '28T23', '29T22'],
    );
  });

  for (const [query, expected] of [
    [{ device: 'boiler/b1' }, /devices/],
    [{ from: 'yesterday' }, /from: give a time/],
    [{ from: '24' }, /from: give a time/],
    [{ from: '2026-02-30' }, /from: give a time/],
    [{ from: '1h', to: '2h' }, /before the option to/],
    [{ every: '5' }, /every: give a duration/],
    [{ zone: 'Berlin' }, /zone: give a name/],
    [{ by: 'site' }, /label:NAME/],
    [{ aggregates: ['avg'] }, /mean/],
    [{ from: '30d', every: '1s' }, /too-large.*every/],
    [{ from: '30d', every: '1m', aggregates: ['min', 'max'], valuesMax: 200_000 }, /too-large.*longer `every`/],
  ] as const) {
    it(`reject ${JSON.stringify(query)} before any store is queried`, async () => {
      const { answers, stores } = await filled();
      stores.all.summarize = () => assert.fail('the store was asked');
      await assert.rejects(answers.query(query, cancel), expected);
    });
  }

  it('return each point once in pages of any size, while time passes', async () => {
    const { answers, write, clock, nowMs } = await filled();
    await write(['boiler/b1', hourMs - 1, 7], ['valve/gone', hourMs - 1, 8]);
    const all: HistoryPoint[] = [];
    for await (const { items } of answers.read({}, cancel)) all.push(...items);
    assert.deepEqual(
      all.map(({ properties }) => properties['t']),
      [7, 1, 3, 10, 20, 8, 40],
    );
    for (const limit of [1, 2, 3, 7]) {
      assert.deepEqual(await readAll((after) => answers.points({ limit, after }, cancel)), all);
    }
    const { next } = await answers.points({ limit: 1 }, cancel);
    Object.assign(clock, { wallMs: () => nowMs + 10 });
    assert.deepEqual((await answers.points({ after: next }, cancel)).items, all.slice(1));
    await assert.rejects(answers.points({ after: 'boiler/b1' }, cancel), /after: give the value next/);
    await assert.rejects(answers.entries({ after: next }, cancel), /after: give the value next/);
  });

  it('end a page early when its points are large', async () => {
    const { answers, nowMs } = await open();
    const properties = { text: 'x'.repeat(16_000) };
    const points = Array.from({ length: 100 }, (_, at) => ({ device: 'a/b', timeMs: nowMs - at, properties }));
    await answers.write({ points }, cancel);
    assert.ok((await answers.points({}, cancel)).items.length < 70);
    assert.equal((await readAll((after) => answers.points({ after }, cancel))).length, 100);
  });

  it('merge the entries of stores by time, even if a page ends among equal timestamps', async () => {
    const { answers, stores, nowMs } = await open();
    const entry = (device: string, agoMs: number, name: string): HistoryEntry => ({
      device,
      timeMs: nowMs - agoMs,
      kind: 'alarm',
      name,
      value: null,
    });
    stores.all.addEntries([
      entry('', 2, 'b'),
      entry('boiler/b1', 2, 'c'),
      entry('boiler/b2', 2, 'd'),
      entry('boiler/b1', 0, 'g'),
    ]);
    stores.pumps.addEntries([entry('pump/p1', 3, 'a'), entry('pump/p1', 2, 'e'), entry('pump/p1', 1, 'f')]);
    const names = async (query: object): Promise<string> =>
      (await readAll((after) => answers.entries({ ...query, after }, cancel))).map(({ name }) => name).join('');
    for (const limit of [1, 2, 3, 10]) assert.equal(await names({ limit }), 'abcdefg');
    assert.equal(await names({ scope: ['site=north'], limit: 2 }), 'acefg');
    assert.equal(await names({ kinds: ['event'] }), '');
  });

  it('write all points or none, unless invalid ones are skipped', async () => {
    const { answers, nowMs } = await open();
    const good = { device: 'boiler/b1', timeMs: nowMs, properties: { t: 1 } };
    const points = [good, { ...good, timeMs: nowMs - 31 * dayMs }, { ...good, properties: { t: null } }];
    await assert.rejects(answers.write({ points }, cancel), /points\[1\]: .* is too old.* longer keep/);
    const checked = await answers.write({ points, skipsFaults: true, dryRun: true }, cancel);
    assert.deepEqual([checked.points, checked.faults.map(({ index }) => index)], [1, [1, 2]]);
    assert.equal(await sums(answers, {}), '');
    assert.deepEqual(await answers.write({ points, skipsFaults: true }, cancel), checked);
    assert.equal(await sums(answers, {}), 'boiler/b1=1');
  });

  it('reject more than 200,000 devices before any reading is read, and stop listing them @slow', async () => {
    const { answers, stores } = await open(['all']);
    let listed = 0;
    stores.all.listDevices = async function* listDevices() {
      for (const length of [200_000, 1, 1]) yield Array.from({ length }, () => `a/${(listed += 1)}`);
    };
    stores.all.summarize = () => assert.fail('it reads');
    await assert.rejects(answers.query({ by: 'all' }, cancel), /too-large.*200000 devices.*a product or a label/);
    assert.equal(listed, 200_001);
  });

  it('use exactly one history for each product', async () => {
    const { histories } = await open();
    await assert.rejects(histories.run(define('more', ['valve', 'pump'])), /records pump: take it out there first/);
    await assert.rejects(histories.run(define('more', undefined)), /records all products already/);
    assert.equal(histories.find('tenant--acme.pump'), undefined);
  });

  it('name the database of a history, which has no summaries', async () => {
    const { histories, answers } = await open(['all']);
    const fields = { products: ['pump'], keep: '400d', database: { type: 'influxdb', server: 'http://db/plant' } };
    await histories.run(documentToDefinition({ name: 'pumps', fields, texts: fields, files: new Map(), source: '{}' }));
    assert.deepEqual(answers.list(undefined).map(infoToLine), [
      'all  readings 30d  summaries 60d  all other products',
      'pumps  readings 400d  in influxdb  pump',
    ]);
  });

  it('do not fall back to another history while that of the product cannot start', async () => {
    const { histories, answers } = await open(['all']);
    let isWanted = true;
    const options = { documentExists: () => isWanted, runStore: () => Promise.reject(new Error('no disk')) };
    await assert.rejects(histories.run(define('pumps', ['pump']), options), /no disk/);
    await assert.rejects(answers.query({ product: 'pump' }, cancel), { code: 'unavailable' });
    isWanted = false;
    assert.equal(histories.find('pump')?.name, 'all');
  });
});

describe('a correction of a history', () => {
  const device = 'boiler/b1';

  it('deletes the reading at a given time, only counts in a dry run, and has no default range', async () => {
    const { answers, nowMs } = await filled();
    for (const times of [{}, { from: '1h' }, { to: 'now' }, { time: 0, from: 0, to: 1 }]) {
      await assert.rejects(answers.removeRange({ device, ...times }, cancel), /give both from and to, or the time/);
    }
    const all = { device, from: '1h', to: 'now', dryRun: true };
    assert.deepEqual(await answers.removeRange(all, cancel), { readings: 2 });
    assert.deepEqual(await answers.removeRange({ device, time: nowMs - 3 }, cancel), { readings: 1 });
    assert.deepEqual(await answers.removeRange(all, cancel), { readings: 1 });
  });

  it('requires both devices to be in the scope and in the same history', async () => {
    const { answers } = await filled();
    const scope = ['site=north'];
    await assert.rejects(answers.removeRange({ device: 'boiler/b2', time: 1, scope }, cancel), /unauthorized/);
    await assert.rejects(answers.move({ device, target: 'boiler/b2', scope }, cancel), /unauthorized/);
    await assert.rejects(answers.move({ device: 'boiler/b2', target: device, scope }, cancel), /unauthorized/);
    await assert.rejects(answers.move({ device, target: 'pump/p1', scope }, cancel), /no one history has/);
    await assert.rejects(answers.move({ device, target: device }, cancel), /another device/);
  });

  it('merges the readings of two devices only on request', async () => {
    const { answers } = await filled();
    const move = { device, target: 'boiler/b2' };
    await assert.rejects(answers.move(move, cancel), /both have readings .* give merge/);
    await assert.rejects(answers.move({ ...move, merge: true, meters: ['t'] }, cancel), /both have readings/);
    assert.deepEqual(await answers.move({ ...move, merge: true }, cancel), { readings: 2 });
  });

  it('marks a replaced meter once, even if the move has to be retried', async () => {
    const { answers, write, stores } = await open();
    await write([device, 50, 100], ['boiler/b2', 30, 7000]);
    const move = { device, target: 'boiler/b2', meters: ['t'] };
    const works = stores.all.move.bind(stores.all);
    stores.all.move = () => Promise.reject(new Error('the disk is full'));
    await assert.rejects(answers.move(move, cancel), /the disk is full/);
    stores.all.move = works;
    await answers.move(move, cancel);
    const { series } = await answers.query({ aggregates: ['count', 'increase'] }, cancel);
    assert.deepEqual(series[0]?.values, { count: [3], increase: [0] });
  });

  for (const move of [
    { device, target: 'boiler/b2' },
    { device: 'boiler/b2', target: device },
  ]) {
    it(`omits the jump between two meters, if ${move.target} continues the series`, async () => {
      const { answers, write } = await open();
      await write([device, 50, 100], [device, 40, 101], ['boiler/b2', 30, 7000], ['boiler/b2', 20, 7002]);
      await assert.rejects(answers.move({ ...move, meters: ['x'] }, cancel), /b1 has no numbers of a property x/);
      await answers.move({ ...move, meters: ['t'] }, cancel);
      const { series } = await answers.query({ aggregates: ['increase'] }, cancel);
      assert.deepEqual(series, [{ group: move.target, property: 't', values: { increase: [3] } }]);
    });
  }
});
