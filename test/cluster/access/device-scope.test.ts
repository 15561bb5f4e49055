import assert from 'node:assert/strict';
import { always } from '../../../src/cluster/access/grants.ts';
import { Principal } from '../../../src/cluster/access/principal.ts';
import { hasTopic } from '../../../src/cluster/access/scope.ts';
import { toRoutes } from '../../../src/console/route.ts';
import * as busTopics from '../../../src/features/devices/api/device-topic.ts';
import { stateTopic } from '../../../src/features/devices/directory/device-name.ts';
import { historyTopics } from '../../../src/features/history/intake/history-topics.ts';
import { loadOperations } from '../../../src/node/all-operations.ts';
import { message } from '../../features/broker/broker-fixture.ts';
import { allRights, key, publish, subscribe, TenantSite } from './tenant-site.ts';

const [own, foreign] = ['boiler/north1', 'boiler/south1'];
const mqttTopics = ['report', 'event/open', 'command/fan', 'reply', 'ask/wanted', 'answer/wanted'];

/** The tests of rollouts ask it, because it needs a rollout that runs. */
const needsRollout = '/api/rollouts/retry';

/** A value for each input that some operation requires. */
const inputs: Readonly<Record<string, unknown>> = {
  name: 'password',
  values: { target: 1 },
  rule: 'hot',
  key: 'k',
  id: 'c1',
};
/** Inputs without which an operation fails before it looks at the device. */
const moreInputs: Readonly<Record<string, readonly [string, unknown]>> = {
  '/api/readings/remove-range': ['time', '0'],
  '/api/readings/move': ['device', own],
};

describe('the "devices" permission', function suite() {
  this.timeout(60_000);
  let site: TenantSite;
  before(async () => {
    site = await TenantSite.start();
    await site.plant.apply(
      `{ kind: account, name: north, ${allRights}, devices: [site=north] }`,
      `{ kind: account, name: north, tenant: acme, ${allRights}, devices: [site=north] }`,
      ...['', 'tenant: acme,'].map(
        (tenant) => `{ kind: account, name: reader, ${tenant} key: ${key}, subscribe: ['/**'], devices: [site=north] }`,
      ),
    );
    for (const user of ['root', 'admin@acme']) {
      await site.read(user, 'devices/put', { device: own, entry: { labels: { site: 'north' } } });
      await site.read(user, 'devices/put', { device: foreign, entry: { labels: { site: 'south' } } });
    }
    await site.plant.pass(3000);
  });

  for (const [admin, user] of [
    ['root', 'north'],
    ['admin@acme', 'north@acme'],
  ] as const) {
    it(`denies ${user} every MQTT topic of another device`, async () => {
      const [sender, reader] = [await site.connect(admin, 'sender'), await site.connect(user, 'reader')];
      await subscribe(reader, `${foreign}/#`);
      for (const rest of mqttTopics) {
        await publish(sender, `${foreign}/${rest}`, '{"id":"1"}');
        assert.deepEqual(reader.take(), [], rest);
        assert.deepEqual(await reader.say(message(`${foreign}/${rest}`, '{}', 1)), ['puback 1 0x87'], rest);
        assert.deepEqual(await subscribe(reader, `$share/g/+/+/${rest}`), ['suback 135'], rest);
        const ask = (device: string) => site.ask(user, 'publish', { topic: `/mqtt/${device}/${rest}`, value: {} });
        assert.deepEqual([(await ask(own)).status, (await ask(foreign)).status], [200, 403], rest);
      }
    });

    it(`refuses ${user} a delayed or direct message on the topic of another device`, async () => {
      const client = await site.connect(user, 'direct');
      for (const start of ['$delayed/1', '$p2p/anybody', '$delayed/1/$p2p/anybody']) {
        const topic = (device: string): string => `${start}/${device}/command/fan`;
        assert.deepEqual(await client.say(message(topic(foreign), '{}', 1)), ['puback 1 0x87'], start);
        const ask = (device: string) => site.ask(user, 'publish', { topic: `/mqtt/${topic(device)}`, value: {} });
        assert.deepEqual([(await ask(own)).status, (await ask(foreign)).status], [200, 403], start);
      }
    });

    it(`shows the clients of other devices to ${user} only with the "clients" area`, async () => {
      const follow = (name: string) => site.follow(name, 'live?topic=/mqtt-client/**');
      const [withArea, without] = [await follow(user), await follow(user.replace('north', 'reader'))];
      for (const device of [own, foreign]) await subscribe(await site.connect(admin, device), 'news');
      await site.plant.pass(1000);
      const sees = (texts: readonly string[]) => [own, foreign].map((device) => texts.join().includes(device));
      assert.deepEqual([...sees(withArea), ...sees(without)], [true, true, true, false]);
    });
  }

  it('shows clients under $SYS only with the "clients" area', () => {
    const scope = { devices: { selectors: [], has: () => false } };
    const reads = (area: string): boolean =>
      new Principal({ name: 'some', scope, grants: { 'mqtt-read': always, view: (one) => one === area } }).allows(
        'mqtt-read',
        '$SYS/brokers/a/clients/one/connected',
      );
    assert.deepEqual([reads('clients'), reads('devices')], [true, false]);
  });

  it('covers every bus topic of a device', () => {
    const device = { product: 'boiler', id: 'b1' };
    const declared = [...Object.values(busTopics), stateTopic].map((one) =>
      typeof one === 'string' ? one.replace('{product}/{device}', 'boiler/b1') : one(device, 'x'),
    );
    const recorded = historyTopics({ tenant: undefined, products: ['boiler'] })
      .filter((pattern) => pattern.includes('/boiler/*'))
      .map((pattern) => pattern.replace('*', 'b1'));
    assert.ok(recorded.length > 0);
    for (const topic of [...declared, ...recorded]) {
      const has = (name: string): boolean =>
        hasTopic({ devices: { selectors: [], has: (one) => one === name } }, topic);
      assert.deepEqual([has('boiler/b1'), has('boiler/b2')], [true, false], topic);
    }
  });

  it('is enforced on every route that can name a device', async () => {
    await site.plant.apply('{ kind: history, name: all }');
    const routes = toRoutes(await loadOperations()).filter(
      ({ path, operation: { input, right } }) =>
        right?.[1] === 'devices' && ('device' in input || 'target' in input) && path !== needsRollout,
    );
    assert.ok(routes.some(({ path }) => path === '/api/devices/want'));
    const allowed: string[] = [];
    for (const { method, path, operation } of routes) {
      const given = Object.entries(operation.input).flatMap(([name, { traits }]) => {
        if (name === 'device' || name === 'target') return [[name, foreign]];
        return traits.required === true ? [[name, inputs[name]]] : [];
      });
      if (path in moreInputs) given.push([...(moreInputs[path] ?? [])]);
      const address = path.slice('/api/'.length);
      const query = new URLSearchParams(Object.fromEntries(given)).toString();
      if (operation.events !== undefined) {
        const texts = await site.follow('north', `${address}?${query}`);
        if (!texts.join().includes('failed')) allowed.push(`${address} ${texts.join()}`);
        continue;
      }
      const { status, text } = await (method === 'GET'
        ? site.ask('north', `${address}?${query}`)
        : site.ask('north', address, Object.fromEntries(given)));
      if (status !== 403) allowed.push(`${address} ${status} ${text}`);
    }
    assert.deepEqual(allowed, []);
  });
});
