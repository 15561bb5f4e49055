import assert from 'node:assert/strict';
import { must } from '../../../../src/base/assert.ts';
import type { DevicePage, DeviceQuery } from '../../../../src/features/devices/api.ts';
import { loadDevices } from '../../../../src/features/devices/api/directory.ts';
import type { SlotQueries } from '../../../../src/features/devices/directory/slot-queries.ts';
import { textToBytes } from '../../../../src/base/text.ts';
import { readDeviceFile } from '../../../../src/features/devices/commands/read-device-file.ts';
import { eachPage } from '../../../../src/host/operations/paging.ts';
import { matches, type ScopedQuery } from '../../../../src/features/devices/directory/device-info.ts';
import { collect, startFleet } from './fleet-fixture.ts';

describe('the list of devices', () => {
  const names = ['a', 'b', 'b-c']
    .flatMap((product) => Array.from({ length: 40 }, (_, id) => `${product}/${id}`))
    .toSorted();
  let site: Awaited<ReturnType<typeof startFleet>>;
  const queries: SlotQueries[] = [];

  before(async () => {
    site = await startFleet();
    const { cluster, devices } = site;
    // The first list sorts the slots, so the devices must be added to sorted ones.
    await cluster.settle(devices.list());
    await cluster.settle(Promise.all(names.map((name) => devices.put(name, { labels: { last: name.slice(-1) } }))));
    for (const node of cluster.running) queries.push((await loadDevices(cluster.node(node))).queries);
  });

  async function listAll(query: DeviceQuery): Promise<string[]> {
    const listed: string[] = [];
    for (let after: string | undefined = ''; after !== undefined;) {
      const page: DevicePage = await site.cluster.settle(site.devices.list({ ...query, after }));
      listed.push(...page.devices.map(({ device }) => device));
      after = page.next;
    }
    return listed;
  }

  it('is sorted across its pages', async () => {
    assert.deepEqual(await listAll({ limit: 40 }), names);
    assert.deepEqual(
      await listAll({ limit: 7, product: 'b' }),
      names.filter((name) => name.startsWith('b/')),
    );
    assert.deepEqual(
      await listAll({ limit: 5, labels: { last: '7' } }),
      names.filter((name) => name.endsWith('7')),
    );
  });

  it('matches a label from a CSV file case-insensitively in a filter, and case-sensitively in a permission', async () => {
    const { cluster, devices } = site;
    const north: ScopedQuery[] = [{ labels: { site: 'north' } }, { scope: ['site=north'] }, { scope: ['Site=north'] }];
    for (const [title, value, found] of [
      ['Site', 'north', [['a/1'], [], ['a/1']]],
      ['SITE', 'south', [[], [], ['a/1']]],
    ] as const) {
      const [row] = await collect(readDeviceFile(textToBytes(`ID,${title},Secret.Password\na/1,${value},x`)).rows);
      assert.ok(row !== undefined && 'entry' in row);
      await cluster.settle(devices.put(row.device, row.entry));
      for (const [index, query] of north.entries()) assert.deepEqual(await listAll(query), found[index]);
    }
    const { labels, secretNames } = await cluster.settle(devices.get('a/1'));
    assert.deepEqual([labels, secretNames], [{ last: '1', Site: 'north', SITE: 'south' }, ['password']]);
  });

  it('queries each node once, for a page and for the counts', async () => {
    const calls: string[] = [];
    for (const own of queries) {
      const [list, listOwned, countOwned] = [own.list.bind(own), own.listOwned.bind(own), own.countOwned.bind(own)];
      own.list = (...input) => (calls.push('slot'), list(...input));
      own.listOwned = (input) => (calls.push('list'), listOwned(input));
      own.countOwned = (input) => (calls.push('count'), countOwned(input));
    }
    await site.cluster.settle(site.devices.list());
    assert.equal((await site.cluster.settle(site.devices.count())).unknown, names.length);
    assert.deepEqual(calls, ['list', 'list', 'list', 'count', 'count', 'count']);
  });

  it('fetches few devices beyond those on its page', async () => {
    let readCount = 0;
    for (const own of queries) {
      const listOwned = own.listOwned.bind(own);
      own.listOwned = async (input) => {
        const answer = await listOwned(input);
        readCount += answer.items.length;
        return answer;
      };
    }
    const { devices } = await site.cluster.settle(site.devices.list({ limit: 40 }));
    assert.ok(devices.length === 40 && readCount < 2 * 40, `${readCount} devices`);
  });

  it('is complete when a node cannot serve all its slots in one request', async () => {
    const older = must(queries[1], 'a second node');
    older.listOwned = older.countOwned = (): Promise<never> => Promise.reject(new Error('unknown method'));
    assert.deepEqual(await listAll({ limit: 100 }), names);
    assert.equal((await site.cluster.settle(site.devices.count())).unknown, names.length);
  });
});

describe('the list of many devices in few slots', () => {
  const texts = ['north', 'nord-öst', '北', 'a long name of a place, which ends in north'];
  const entries = Array.from({ length: 1500 }, (_, id) => ({
    device: `${id % 3 === 0 ? 'pump' : 'Valve'}/${id}`,
    labels: id % 97 < texts.length ? { site: must(texts[id % 97], 'a text') } : { note: 'north' },
  })).toSorted((one, other) => (one.device < other.device ? -1 : 1));

  it('finds a part of a display name in any letter case, and no other label', async () => {
    const { cluster, devices } = await startFleet({ slots: 4 });
    const names = ['Cellar, left', 'KÜHLRAUM Süd', '北京 1', '\u212Aelvin İzmir'];
    await cluster.settle(Promise.all(names.map((displayName, at) => devices.put(`p/${at}`, { displayName }))));
    await cluster.settle(devices.put('p/cellar', { labels: { note: 'left' } }));
    const find = async (query: ScopedQuery): Promise<string> =>
      (await cluster.settle(devices.list(query))).devices.map(({ device }) => device).join();
    const found = {
      CELLAR: 'p/0,p/cellar',
      'r, LEFT': 'p/0',
      kühlraum: 'p/1',
      Ü: 'p/1',
      北京: 'p/2',
      kel: 'p/3',
      İZ: 'p/3',
    };
    for (const [search, expected] of Object.entries(found)) assert.equal(await find({ search }), expected, search);
    assert.equal(await find({ search: 'cellar', scope: ['p/cellar'] }), 'p/cellar');
  });

  it('returns exactly the devices that match, however rare they are', async () => {
    const { cluster, devices } = await startFleet({ slots: 4 });
    await cluster.settle(Promise.all(entries.map(({ device, labels }) => devices.put(device, { labels }))));
    const cases: ScopedQuery[] = [
      { search: '1499' },
      { search: 'VALVE/7', product: 'Valve' },
      { search: 'nothing' },
      { product: 'pump', state: 'unknown' },
      { state: 'online' },
      ...texts.map((site) => ({ labels: { site } })),
      { scope: ['site=北', 'pump/999'] },
      { scope: ['pump/*'], labels: { site: 'north' } },
    ];
    for (const query of cases) {
      const listed: string[] = [];
      for await (const page of eachPage((after) => cluster.settle(devices.list({ ...query, after, limit: 13 })))) {
        listed.push(...page.devices.map(({ device }) => device));
      }
      const wanted = entries.filter((one) => matches(query, { ...one, state: 'unknown' })).map(({ device }) => device);
      assert.deepEqual(listed, wanted, JSON.stringify(query));
    }
  });
});

describe('a list of disconnected devices', () => {
  it('includes those that left or lost power, but no silent one that is connected', async () => {
    const { fleet, cluster, devices } = await startFleet({ policy: { silentAfterMs: 1000 } });
    const ends = ['silent', undefined, undefined, undefined, 'left', 'silent'] as const;
    for (const [index, end] of ends.entries()) {
      const device = fleet.connect('n2', `p/d${index}`).subscribe();
      if (end !== undefined) device.close(end);
    }
    await cluster.pass(3000);
    const first = await cluster.settle(devices.list({ state: 'disconnected', limit: 2 }));
    const rest = await cluster.settle(devices.list({ state: 'disconnected', after: first.next ?? '' }));
    assert.deepEqual(
      [first, rest].map((page) => page.devices.map(({ device, state }) => `${device} ${state}`)),
      [['p/d0 silent', 'p/d4 offline'], ['p/d5 silent']],
    );
  });
});
