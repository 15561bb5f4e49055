import assert from 'node:assert/strict';
import { must } from '../../../../src/base/assert.ts';
import { pickRandom, SeededRandom } from '../../../../src/base/random.ts';
import { topicSegment } from '../../../../src/base/topic.ts';
import type { History, HistoryPage, HistoryQuery } from '../../../../src/features/history/api.ts';
import { dayMs } from '../../../../src/features/history/embedded/machine/manifest.ts';
import { findDevicePartition } from '../../../../src/features/history/embedded/partitions.ts';
import { shareMetrics, createStoreMetrics } from '../../../../src/features/history/embedded/store-metrics.ts';
import type { HistoryOptions } from '../../../../src/features/history/options.ts';
import { SimHistoryCounts } from '../../../testing/scenarios/history/sim-history.ts';
import { healthOf } from '../../../../src/host/node-health.ts';
import { hostOf } from '../../../../src/host/host-of.ts';
import type { NodeOptions } from '../../../../src/node/options/node-options.ts';
import { streams } from '../../../../src/state/streams/feature.ts';
import { SimCluster, withReplication } from '../../../../src/testing/sim-cluster.ts';
import { TenantSite } from '../../../cluster/access/tenant-site.ts';
import { settleLoading } from '../../../settle-loading.ts';
import { Plant } from '../../../state/resources/plant.ts';

const hourMs = 3_600_000;
const pumps = Array.from({ length: 24 }, (_, n) => `pump/${n}`);
/** A device of each of four partitions. */
const [one = '', two = '', three = '', four = ''] = [0, 1, 2, 3].map((index) =>
  pumps.find((device) => findDevicePartition(undefined, device, 4) === index),
);

/** Nodes with the option `history`. */
class Site extends SimCluster {
  readonly todayMs = this.simulator.wallMs();

  get history(): History {
    return this.node(must(this.running[0], 'a node')).history;
  }

  async add(history: HistoryOptions, names = ['a'], options: NodeOptions = { data: '/data' }): Promise<this> {
    await settleLoading(this.simulator, Promise.all(names.map((name) => this.start(name, { ...options, history }))));
    await this.pass(15_000);
    return this;
  }

  /** Sets the wall clock of the node `a` to noon of a day, counted from the first one. */
  setDay(day: number): void {
    this.network.machine('a').loop.setWallClock((day + 0.5) * dayMs);
  }

  ask<Answer>(question: Promise<Answer>): Promise<Answer> {
    return this.settle(question, 600_000);
  }

  /** Each device gets the reading `n` at this hour of the first day. */
  write(devices: readonly string[], hour: number): Promise<void> {
    const timeMs = this.todayMs + hour * hourMs;
    return this.ask(this.history.write(devices.map((device) => ({ device, timeMs, properties: { n: hour } }))));
  }

  /** The number of readings of each device. */
  async count(query: HistoryQuery = {}): Promise<Record<string, unknown>> {
    const range = { from: 0, to: this.todayMs + dayMs };
    const { series } = await this.ask(this.history.query({ ...range, aggregates: ['count'], ...query }));
    return Object.fromEntries(series.map(({ group, values }) => [group, values.count?.[0]]));
  }

  /** For each of `count` partitions, the leaders of its five streams. */
  async listLeaders(count: number): Promise<string[]> {
    const { directory } = await hostOf(this.node(must(this.running[0], 'a node'))).use(streams);
    return Array.from({ length: count }, (_, index) => {
      const names = [...directory.names()].filter((name) =>
        new RegExp(`\\.(part-${index}|${index}-of-\\d)$`).test(name),
      );
      assert.equal(names.length, 5);
      return [...new Set(names.map((name) => directory.find(name)?.home))].join('+');
    });
  }
}

async function listPages<Item>(site: Site, ask: (after: string) => Promise<HistoryPage<Item>>): Promise<unknown> {
  const pages: unknown[] = [];
  for (let after: string | undefined = ''; after !== undefined;) {
    const { items, next }: HistoryPage<Item> = await site.ask(ask(after));
    pages.push({ items, next });
    after = next;
  }
  assert.ok(pages.length > 1);
  return pages;
}

async function askEverything(site: Site): Promise<unknown[]> {
  const { history } = site;
  const range = { from: site.todayMs, to: site.todayMs + 9 * dayMs };
  const plain = ['min', 'max', 'sum', 'mean', 'count', 'first', 'last'] as const;
  const queries: readonly HistoryQuery[] = [
    { aggregates: plain, every: '6h' },
    { aggregates: plain, every: 'day', by: 'all', fill: 'previous' },
    { aggregates: ['increase', 'timeMean', 'integral', 'sumOfLast', 'hoursInState'], every: 'day', by: 'all' },
    { aggregates: ['median', 'p90'], product: 'pump', from: site.todayMs + 7 * dayMs, by: 'label:site' },
    { aggregates: ['mean'], devices: [one, three], properties: ['x'], every: '1h', fill: 'linear' },
  ];
  const answers: unknown[] = [];
  for (const query of queries) {
    const { timesMs, series } = await site.ask(history.query({ ...range, ...query }));
    assert.ok(series.length > 0);
    answers.push({ timesMs, series });
  }
  for (const chosen of [{}, { product: 'pump' }, { devices: [one, two, four] }]) {
    answers.push(await listPages(site, (after) => history.points({ ...range, ...chosen, limit: 11, after })));
    answers.push(await listPages(site, (after) => history.entries({ ...range, ...chosen, limit: 7, after })));
  }
  const exported = async (): Promise<void> => {
    for await (const point of history.read(range)) answers.push(point);
  };
  await site.ask(exported());
  return answers;
}

/** Sends the same readings and entries in every way that there is, corrects them, and asks after each step. */
async function live(partitions: number): Promise<unknown[]> {
  const options = { keep: '4d', partitions } as const;
  const [site, random] = [await new Site(1, ['a']).add(options), new SeededRandom(7)];
  const { bus, history } = site.node('a');
  site.setDay(9);
  const devices = [...pumps, 'valve/a/b*', 'valve/温'];
  for (let n = 0; n < 900; n += 1) {
    const device = pickRandom(random, devices);
    const path = device.replace(/(?<=\/).*/, topicSegment);
    const timeMs = site.todayMs + random.below(9 * 24) * hourMs;
    // No two devices have a summary of the same property and time, so all can be moved.
    const ownMs = timeMs + devices.indexOf(device);
    const properties = { x: random.below(1000) / 7, on: n % 2 === 0 };
    if (n % 3 === 0 && timeMs > site.todayMs + 6 * dayMs) {
      await site.ask(history.write([{ device, timeMs: ownMs, properties }]));
    } else {
      bus.publish(n % 3 === 1 ? `/device/${path}/message/property/report` : `/history/${path}`, {
        timeMs: ownMs,
        properties,
      });
    }
    bus.publish(`/device/${path}/message/event/door`, { timeMs, data: n });
    if (n % 4 === 0) bus.publish(`/scalebus/history/${path}/command`, { timeMs, name: 'stop', value: { n } });
    if (n % 9 === 0) bus.publish('/scalebus/history/alarm', { timeMs, name: 'hot', value: { n } });
  }
  await site.pass(1000);
  await site.ask(history.compact());
  const answers = await askEverything(site);
  await site.ask(history.remove(three));
  answers.push(await site.ask(history.removeRange({ device: two, from: 0, to: site.todayMs + 2 * dayMs })));
  for (const device of pumps.slice(-6)) {
    const target = device === pumps.at(-1) ? 'pump/new' : one;
    answers.push(await site.ask(history.move({ device, target, merge: true })));
  }
  answers.push(...(await askEverything(site)));
  await site.ask(history.compact());
  site.kill('a', 'reset');
  await site.add(options);
  site.setDay(9);
  return [...answers, ...(await askEverything(site))];
}

describe('an embedded history with partitions', function partitions() {
  this.timeout(120_000);

  it('returns the same results as an unpartitioned one, even after corrections, moves and a restart @slow', async () => {
    assert.deepEqual(await live(4), await live(1));
  });

  it('moves summaries whose readings have expired to a partition that has never deleted any @slow', async () => {
    const site = await new Site(1, ['a']).add({ keep: '2d', partitions: 4 });
    for (const hour of [0, 1, 2]) await site.write([one], hour);
    site.setDay(10);
    await site.ask(site.history.compact());
    await site.ask(site.history.move({ device: one, target: two }));
    assert.deepEqual(await site.count({ to: site.todayMs + 2.5 * hourMs }), { [two]: 3 });
    site.node('a').bus.publish(`/history/${two}`, { timeMs: site.todayMs + 3 * hourMs, properties: { n: 3 } });
    await site.pass(1000);
    await site.ask(site.history.compact());
    assert.deepEqual(await site.count(), { [two]: 4 });
  });

  it('refuses such a move while the other partition keeps readings of those days @slow', async () => {
    const site = await new Site(1, ['a']).add({ keep: '2d', partitions: 4 });
    await site.write([one], 0);
    site.setDay(10);
    await site.ask(site.history.compact());
    site.kill('a', 'reset');
    await site.add({ keep: '30d', partitions: 4 });
    await site.write([two], 1);
    await assert.rejects(site.ask(site.history.move({ device: one, target: two })), /nothing was moved/);
    assert.deepEqual(await site.count(), { [one]: 1, [two]: 1 });
  });

  it('keeps what is written during a move, and does not deadlock on moves in both directions @slow', async () => {
    const site = await new Site(1, ['a', 'b']).add({ partitions: 4 }, ['a', 'b']);
    const [other = '', another = ''] = [one, two].map((device) =>
      pumps.findLast((last) => findDevicePartition(undefined, last, 4) === findDevicePartition(undefined, device, 4)),
    );
    await site.write([one, another], 0);
    const { history } = site;
    const moves = Promise.allSettled([
      history.move({ device: one, target: two, merge: true }),
      history.move({ device: another, target: other }),
    ]);
    for (let hour = 1; hour <= 20; hour += 1) await site.write([one], hour);
    for (const result of await site.settle(moves, 20_000)) {
      if (result.status === 'rejected') assert.match(String(result.reason), /moves another device/);
    }
    const counts = Object.values(await site.count());
    assert.equal(
      counts.reduce((sum: number, count) => sum + Number(count), 0),
      22,
    );
  });

  it('fails only the queries that need an unavailable partition @slow', async () => {
    const site = await new Site(1, ['a', 'b']).add({ partitions: 4 }, ['a', 'b']);
    await site.write(pumps, 0);
    const leaders = await site.listLeaders(4);
    assert.deepEqual(leaders.toSorted(), ['a', 'a', 'b', 'b']);
    const [near = '', far = ''] = ['a', 'b'].map((node) => [one, two, three, four][leaders.indexOf(node)]);
    site.kill('b', 'reset');
    await site.pass(10_000);
    assert.deepEqual(await site.count({ devices: [near] }), { [near]: 1 });
    for (const query of [{}, { devices: [near, far] }]) await assert.rejects(site.count(query), /history.*part-\d/);
    await site.add({ partitions: 4 }, ['b']);
    assert.equal(Object.keys(await site.count()).length, pumps.length);
  });

  for (const [away, other] of [
    ['a', 'b'],
    ['b', 'a'],
  ] as const) {
    it(`returns no partial result on a new node while the partitions of ${away} are unavailable @slow`, async () => {
      const site = await new Site(1, ['a', 'b', 'c']).add({ partitions: 4 }, ['a', 'b']);
      await site.write(pumps, 0);
      site.kill(away, 'reset');
      await site.pass(10_000);
      await site.add({ partitions: 4 }, ['c']);
      const ask = (node: string): Promise<HistoryPage<unknown>> =>
        site.ask(site.node(node).history.points({ from: 0, to: site.todayMs + dayMs }));
      for (const node of [other, 'c']) await assert.rejects(ask(node), /history/);
      await site.add({ partitions: 4 }, [away]);
      await site.pass(60_000);
      assert.equal((await ask('c')).items.length, pumps.length);
    });
  }

  it('spreads over the nodes, and loses nothing when they join and die @slow', async () => {
    const names = ['a', 'b', 'c', 'd', 'e', 'f'];
    const [site, options] = [new Site(1, names), withReplication(names.slice(0, 3))];
    await site.add({ partitions: 6 }, names.slice(0, 3), options);
    const acknowledged = new Set<string>();
    let sent = 0;
    const send = async (seconds: number): Promise<void> => {
      for (const end = sent + seconds; sent < end; sent += 1) {
        const timeMs = site.todayMs + sent;
        for (const device of pumps.slice(0, 12)) {
          void site.history.write([{ device, timeMs, properties: { n: 1 } }]).then(
            () => acknowledged.add(`${device} ${timeMs}`),
            (error: unknown) => error,
          );
        }
        await site.pass(1000);
      }
    };
    await send(5);
    await site.ask(site.history.compact());
    await site.add({ partitions: 6 }, names.slice(3), options);
    await send(100);
    assert.deepEqual((await site.listLeaders(6)).toSorted(), names);
    await site.ask(site.history.compact());
    await send(2);
    site.kill('e', 'silent');
    await send(30);
    const { items, next } = await site.ask(site.history.points({ from: 0, to: site.todayMs + dayMs, limit: 10_000 }));
    const stored = new Set(items.map(({ device, timeMs }) => `${device} ${timeMs}`));
    assert.deepEqual([[...acknowledged].filter((key) => !stored.has(key)), next], [[], undefined]);
    assert.ok(acknowledged.size > 0.9 * 12 * sent, `${acknowledged.size} were acknowledged`);
  });

  for (const [stored, other] of [
    [1, 4],
    [4, 1],
    [4, 2],
  ] as const) {
    it(`does not start with ${other} if it is stored with ${stored}, and records meanwhile @slow`, async () => {
      const site = await new Site(1, ['a']).add({ partitions: stored });
      await site.write([one, two], 0);
      await site.ask(site.stop('a'));
      await site.add({ partitions: other });
      const messages = healthOf(site.node('a'))
        .listRaisedWarnings()
        .map(({ message }) => message);
      assert.match(messages.join(), new RegExp(`stored with partitions: ${stored}, .* export the readings`));
      await assert.rejects(site.count(), /does not run/);
      site.node('a').bus.publish(`/history/${two}`, { timeMs: site.todayMs + 1, properties: { n: 1 } });
      await site.pass(1000);
      await site.ask(site.stop('a'));
      await site.add({ partitions: stored });
      assert.deepEqual(await site.count(), { [one]: 1, [two]: 2 });
    });
  }

  it('does not start on a new node with a different partition count @slow', async () => {
    const site = await new Site(1, ['a', 'b']).add({ partitions: 4 });
    await site.add({}, ['b']);
    await assert.rejects(site.ask(site.node('b').history.query({})), /does not run/);
  });

  it('rejects a document with a different partition count, a small inbox or a database', async () => {
    const plant = await Plant.of({ a: { data: 'data' } });
    await plant.apply('{ kind: history, name: all, partitions: 2 }');
    const refuse = (fields: string, message: RegExp): Promise<void> =>
      assert.rejects(plant.commit(`{ kind: history, name: all, ${fields} }`), message);
    await refuse('partitions: 3', /stored with partitions: 2, and cannot get 3/);
    await refuse('partitions: 2, inboxMax: 100MiB', /64MiB for each of the 2 partitions/);
    await refuse(
      "partitions: 2, database: { type: postgresql, server: 'postgres://localhost/x' }",
      /partitions: a database/,
    );
    await refuse('partitions: 33', /partitions/);
  });

  it('stores each report of an edge once @slow', async () => {
    const key = 'the secret key of the hall';
    const hub = { data: '/data', accounts: { hall: { key, prefix: '/hall1' } } };
    const site = await new Site(1, ['a']).add({ partitions: 4 }, ['a'], hub);
    await site.add({}, ['hall'], { data: '/data', seeds: [], edge: { hub: ['a:7700'], key } });
    const report = { timeMs: site.todayMs, properties: { n: 1 } };
    for (const device of pumps) site.node('hall').bus.publish(`/device/${device}/message/property/report`, report);
    await site.pass(20_000);
    const expected = pumps.map((device) => [device.replace('/', '/hall1/'), 1]);
    assert.deepEqual(await site.count(), Object.fromEntries(expected));
    await site.ask(site.history.remove('pump/hall1/0'));
    const { items } = await site.ask(site.history.points({ from: 0, to: site.todayMs + 1 }));
    assert.equal(items.length, pumps.length - 1);
  });

  for (const options of [{}, { copies: 3 }] as const) {
    it(`counts towards the limit of a tenant, and is deleted with it, with ${JSON.stringify(options)} @slow`, async () => {
      const site = await TenantSite.start(options, ['b', 'c']);
      const { plant } = site;
      await plant.apply('{ kind: history, name: tenant--acme, partitions: 2 }');
      assert.equal((await site.apply('admin@acme', '{ kind: history, name: all, partitions: 4 }')).status, 200);
      const more = await site.apply('admin@acme', '{ kind: history, name: more, products: p, partitions: 17 }');
      assert.match(more.text, /each partition counts as one/);
      await plant.pass(15_000);
      const report = { timeMs: plant.simulator.wallMs(), properties: { n: 1 } };
      for (const device of pumps) site.node.bus.publish(`/$tenant/acme/history/${device}`, report);
      await plant.pass(1000);
      assert.equal(JSON.parse(await site.read('admin@acme', 'readings')).items.length, pumps.length);
      await site.loading(site.node.history.compact());
      const countLogs = async (): Promise<number> => {
        const stores = plant.running.map((name) => must(hostOf(plant.node(name)).storage, 'a data folder').logs);
        const logs = await plant.settle(Promise.all(stores.map((store) => store.list())));
        return logs.flat().filter((log) => log.includes('.all.')).length;
      };
      assert.ok((await countLogs()) >= 12);
      await site.read('root', 'tenants/remove', { name: 'acme', yes: true });
      await plant.pass(60_000);
      const names = (await plant.settle(site.node.streams.list())).map(({ name }) => name);
      // The operator's history, whose name begins like those of the tenant, has an inbox and twice four other streams.
      assert.deepEqual([await countLogs(), names.filter((name) => name.startsWith('history.')).length], [0, 9]);
    });
  }

  it('maps each device to the same partition as existing histories do', () => {
    const found = ['pump/1', 'pump/2', 'valve/a/b*', ''].map((device) => findDevicePartition(undefined, device, 32));
    assert.deepEqual(found, [10, 13, 9, 0]);
  });

  it('shows the sum of the partitions of a node in a gauge', () => {
    const counts = new SimHistoryCounts();
    const create = shareMetrics(createStoreMetrics(counts, 'all'));
    const [first, second] = [create(), create()];
    first.storedBytes.set(5);
    second.storedBytes.set(7);
    first.storedBytes.set(1);
    assert.equal(counts.of('stored_bytes'), 8);
  });
});
