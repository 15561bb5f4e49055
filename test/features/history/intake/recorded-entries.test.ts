import assert from 'node:assert/strict';
import { readField } from '../../../../src/base/errors.ts';
import { toTenantBus } from '../../../../src/cluster/access/tenant-bus.ts';
import type { HistoryEntry } from '../../../../src/features/history/api.ts';
import { SimCluster } from '../../../../src/testing/sim-cluster.ts';
import { key, publish, subscribe, TenantSite } from '../../../cluster/access/tenant-site.ts';
import type { RawClient } from '../../broker/gateway/mqtt-fixture.ts';

const reports = "from: '/device/boiler/{device}/message/property/report'";
const documents = [
  `{ kind: rule, name: hot, ${reports}, each: device, alarm: { raise: value.properties.heat > 90 }, to: /elsewhere }`,
  `{ kind: rule, name: hall, ${reports}, alarm: { raise: value.properties.heat > 90 } }`,
  `{ kind: rule, name: mean, ${reports}, each: device, window: 1s, aggregate: { top: { max: value.properties.heat } }, alarm: { raise: top > 90 } }`,
  `{ kind: rule, name: kelvin, ${reports}, select: { timeMs: value.timeMs, properties: { kelvin: value.properties.heat + 273 } }, to: '/history/boiler/{device}' }`,
];

for (const [title, options, others] of [
  ['on one node', {}, []],
  ['with replication', { copies: 2 }, ['b', 'c']],
] as const) {
  describe(`a history ${title} @slow`, () => {
    let site: TenantSite;
    const heard: string[] = [];

    async function timeline(user: string, query: string): Promise<HistoryEntry[]> {
      return (JSON.parse(await site.read(user, `timeline?${query}`)) as { items: HistoryEntry[] }).items;
    }

    async function connect(user: string, id: string): Promise<RawClient> {
      const client = await site.connect(user, id);
      client.onPublish = ({ messageId = 0 }) => client.send({ cmd: 'puback', messageId, reasonCode: 0 });
      await subscribe(client, `boiler/${id}/command/#`);
      return client;
    }

    before(async () => {
      site = await TenantSite.start(options, others);
      await site.apply('root', "{ kind: stream, name: everything, topics: ['/**'] }");
      site.node.bus.subscribe('/**', ({ topic }) => void heard.push(topic));
      for (const user of ['root', 'admin@acme']) {
        assert.equal((await site.apply(user, '{ kind: history, name: all }', ...documents)).status, 200);
        await site.plant.pass(8000);
        const boiler = await connect(user, 'b1');
        await publish(boiler, 'boiler/b1/event/door', '{"open":true}');
        await publish(boiler, 'boiler/b1/report', '{"heat":95}');
        await site.plant.pass(500);
        await site.read(user, 'alarms/acknowledge', { rule: 'hot', key: 'b1', note: 'on my way' });
        await site.read(user, 'devices/command', { device: 'boiler/b1', name: 'fan', input: [1], wait: 'sent' });
        await site.relay(user, 'devices/command', { device: 'boiler/b2', name: 'fan' });
        await site.plant.pass(8000);
        await publish(boiler, 'boiler/b1/report', '{"heat":20}');
        await site.plant.pass(500);
        boiler.connection.destroy();
        await site.plant.pass(2000);
      }
    });

    for (const user of ['root', 'admin@acme']) {
      it(`records the connects and events of ${user}`, async () => {
        const entries = await timeline(user, 'device=boiler/b1&kind=connection&kind=event');
        assert.deepEqual(entries.map(({ name }) => name).toSorted(), ['door', 'offline', 'online']);
      });

      it(`records the commands of ${user}, including one that was not sent`, async () => {
        const entries = (await timeline(user, 'kind=command')).filter(({ device }) => device.startsWith('boiler/'));
        assert.deepEqual(
          entries.map(({ device, name }) => `${device} ${name}`),
          ['boiler/b1 fan', 'boiler/b2 fan'],
        );
        assert.deepEqual(entries[0]?.value, {
          input: [1],
          by: user,
          node: readField(entries[0]?.value, 'node'),
          status: 'sent',
        });
        assert.deepEqual(
          [readField(entries[1]?.value, 'reason'), readField(entries[1]?.value, 'by')],
          ['offline', user],
        );
        assert.doesNotMatch(JSON.stringify(entries), /tenant--/);
      });

      it(`records the alarms of ${user}, with their device if the key has one`, async () => {
        const entries = await timeline(user, 'kind=alarm&device=boiler/b1');
        const changesOf = (rule: string): unknown[] =>
          entries.filter(({ name }) => name === rule).map(({ value }) => readField(value, 'change'));
        assert.deepEqual(
          [changesOf('hot'), changesOf('mean'), changesOf('hall')],
          [['raised', 'seen', 'cleared'], ['raised', 'cleared'], []],
        );
        const seen = entries.find(({ value }) => readField(value, 'change') === 'seen')?.value;
        assert.deepEqual([readField(seen, 'by'), readField(seen, 'note')], [user, 'on my way']);
        assert.equal(readField(seen, 'reason'), 'heat is 95, above 90');
        const ofHall = await timeline(user, 'kind=alarm&name=hall');
        assert.deepEqual(new Set(ofHall.map(({ device }) => device)), new Set(['']));
      });

      it(`records the readings that a rule of ${user} derives`, async () => {
        const { items } = JSON.parse(await site.read(user, 'readings?device=boiler/b1')) as {
          items: { properties: object }[];
        };
        assert.deepEqual(
          items.map(({ properties }) => properties),
          [
            { heat: 95, kelvin: 368 },
            { heat: 20, kelvin: 293 },
          ],
        );
      });
    }

    it('records a command on the bus, and both the start and the end of a queued one', async () => {
      const { node, plant } = site;
      await plant.settle(node.devices.command('boiler/b3', 'later', 1, { ifOffline: 'keep', wait: 'sent' }));
      await connect('root', 'b3');
      await plant.pass(3000);
      await plant.settle(node.bus.request('/device/boiler/b3/command/now', 2, { headers: { wait: 'sent' } }));
      await plant.pass(500);
      const entries = await timeline('root', 'kind=command&device=boiler/b3');
      const rows = entries.map(({ name, value }) =>
        [name, readField(value, 'input'), readField(value, 'status')].join(),
      );
      assert.deepEqual(rows, ['later,1,kept', 'later,1,sent', 'now,2,sent']);
    });

    it('publishes no extra events to a subscriber or a stream of all topics', async () => {
      const stream = await site.plant.settle(site.node.streams.open('everything'));
      const read = async (): Promise<string[]> => {
        const topics = [];
        for await (const { topic } of stream.read({ untilNow: true })) topics.push(topic);
        return topics;
      };
      for (const topics of [heard, await site.plant.settle(read())]) {
        assert.ok(topics.includes('/elsewhere'));
        assert.deepEqual(
          topics.filter((topic) => topic.includes('scalebus/history')),
          [],
        );
      }
    });

    it('records the account that acknowledged an alarm by a request, whatever name it claims', async () => {
      const request = (id: string, by?: string): object => ({ topic: `/alarm/hot/${id}/acknowledge`, value: { by } });
      for (const user of ['root', 'admin@acme']) {
        for (const id of ['c1', 'c2']) await publish(await connect(user, id), `boiler/${id}/report`, '{"heat":95}');
        await site.plant.pass(500);
        await site.read(user, 'request', request('c1', 'ann'));
        assert.equal((await site.relay(user, 'node/request', request('c2'))).status, 200);
        await site.plant.pass(500);
        const entries = await timeline(user, 'kind=alarm&name=hot&device=boiler/c1&device=boiler/c2');
        assert.deepEqual(
          entries.flatMap(({ value }) => readField(value, 'by') ?? []),
          [`${user} for ann`, user],
        );
      }
    });

    it('records the account that sent a command by a request', async () => {
      await connect('root', 'c3');
      await site.plant.pass(3000);
      const headers = { wait: 'sent', 'scalebus-user': 'ann' };
      await site.relay('root', 'node/request', { topic: '/device/boiler/c3/command/now', headers });
      await site.plant.pass(500);
      const entries = await timeline('root', 'kind=command&device=boiler/c3');
      assert.deepEqual(
        entries.map(({ value }) => readField(value, 'by')),
        ['root'],
      );
    });

    it('accepts no command or alarm entry from an account, and readings only for its devices', async () => {
      await site.apply('root', `{ kind: account, name: anna, key: ${key}, publish: ['/**'], devices: [boiler/b1] }`);
      const statusOf = async (user: string, topic: string): Promise<number> =>
        (await site.ask(user, 'publish', { topic, value: {} })).status;
      for (const root of ['', '/hall', '/$tenant/acme']) {
        assert.equal(await statusOf('anna', `${root}/scalebus/history/boiler/b1/command`), 403, root);
      }
      assert.equal(await statusOf('admin@acme', '/scalebus/history/alarm'), 403);
      assert.deepEqual(
        [await statusOf('anna', '/history/boiler/b1'), await statusOf('anna', '/history/boiler/b2')],
        [200, 403],
      );
      assert.throws(
        () => toTenantBus(site.node.bus, 'acme').publish('/scalebus/history/alarm', {}),
        /only nodes write/,
      );
    });
  });
}

describe('a node without a data directory @slow', () => {
  it('sends its commands to the history that other nodes have as an option', async () => {
    const cluster = new SimCluster(1, ['a', 'b']);
    const durablePublisher = await cluster.settle(cluster.start('a', { data: '/data', history: true }));
    const other = await cluster.settle(cluster.start('b'));
    assert.ok(await cluster.simulator.runUntil(() => other.rpc.instances('scalebus.history').length > 0, 30_000));
    await assert.rejects(cluster.settle(other.devices.command('boiler/b1', 'fan')), /offline/);
    await cluster.simulator.runUntil(() => false, 1000);
    const { items } = await cluster.settle(durablePublisher.history.entries({ kinds: ['command'] }));
    assert.deepEqual(
      items.map(({ device, value }) => [device, readField(value, 'node')]),
      [['boiler/b1', 'b']],
    );
  });
});

describe('a cluster without a history @slow', () => {
  it('leaves the topics below /history and the name in an acknowledgement to its programs', async () => {
    const site = await TenantSite.start();
    const rights = "publish: ['/**'], request: ['/**'], devices: [boiler/b1]";
    await site.apply('root', `{ kind: account, name: anna, key: ${key}, ${rights} }`, documents[0] ?? '');
    await site.plant.pass(8000);
    await site.read('anna', 'publish', { topic: '/history/orders/7', value: {} });
    site.node.bus.publish('/device/boiler/b1/message/property/report', { properties: { heat: 95 } });
    await site.plant.pass(500);
    const request = { topic: '/alarm/hot/b1/acknowledge', value: { by: 'ann' } };
    assert.match(await site.read('root', 'request', request), /"by":"ann"/);
  });
});

describe('an internal event for the history', () => {
  it('is not sent to a node whose patterns do not name it explicitly', async () => {
    const cluster = new SimCluster(1, ['a', 'b', 'c']);
    const [a, b, c] = await cluster.settle(Promise.all(['a', 'b', 'c'].map((name) => cluster.start(name))));
    assert.ok(a !== undefined && b !== undefined && c !== undefined);
    b.bus.subscribe('/**', () => undefined);
    b.bus.subscribe('/**', () => undefined, { group: { name: 'all', strategy: 'random' } });
    c.bus.subscribe('/scalebus/history/**', () => undefined);
    await cluster.pass(3000);
    const reachOf = (topic: string): number[] => {
      const { nodes, groups } = a.bus.publish(topic, {});
      return [nodes, groups];
    };
    assert.deepEqual(reachOf('/scalebus/history/boiler/b1/command'), [1, 0]);
    assert.deepEqual(reachOf('/scalebus/history/of-a-program'), [2, 1]);
  });
});
