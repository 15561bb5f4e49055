import assert from 'node:assert/strict';
import { readField } from '../../../src/base/errors.ts';
import { createMqttBroker } from '../../../src/features/broker/mqtt-broker.ts';
import { SimMqttClient } from '../../testing/scenarios/broker/sim-mqtt-client.ts';
import { loadDevices } from '../../../src/features/devices/api/directory.ts';
import type { ClusterNode } from '../../../src/node/cluster-node.ts';
import { allRights, key, TenantSite } from './tenant-site.ts';

const reportTopics = [
  '/device-state/boiler/b1',
  '/mqtt-client/c1/online',
  ...['online', 'offline', 'registered', 'unregistered', 'command-result'].map((kind) => `/device/boiler/b1/${kind}`),
];

describe('the reports of nodes', function suite() {
  this.timeout(60_000);
  let site: TenantSite;
  beforeEach(async () => {
    site = await TenantSite.start();
    await site.loading(loadDevices(site.node));
  });

  async function startEdge(): Promise<ClusterNode> {
    await site.plant.apply(`{ kind: account, name: hall, key: ${key}, publish: ['/**'] }`);
    const edge = { hub: [site.node.address], key };
    const node = await site.loading(site.plant.start('hall', { label: 'hall', data: 'data', seeds: [], edge }));
    await site.plant.pass(3000);
    return node;
  }

  async function labelDevices(): Promise<(device: string) => boolean> {
    await site.plant.apply(`{ kind: account, name: north, ${allRights}, devices: [site=north] }`);
    await site.read('root', 'devices/put', { device: 'boiler/b1', entry: { labels: { site: 'north' } } });
    await site.plant.pass(1000);
    return (device) => site.node.parts.access.principalOf('north').allows('request', `/device/${device}/command/off`);
  }

  async function stateOf(device: string): Promise<string> {
    await site.plant.pass(1000);
    return (await site.plant.settle(site.node.devices.get(device))).state;
  }

  const northPump = { device: 'pump/p9', labels: { site: 'north' }, state: 'online', version: 2 };

  it('cannot be forged to add a device to a scope', async () => {
    const has = await labelDevices();
    await site.ask('north', 'publish', { topic: '/device-state/boiler/b1', value: northPump });
    await site.plant.pass(100);
    assert.deepEqual([has('boiler/b1'), has('pump/p9')], [true, false]);
  });

  it('apply only to the device in their topic', async () => {
    const has = await labelDevices();
    const watched = site.node.devices.watch()[Symbol.asyncIterator]();
    await site.plant.settle(watched.next());
    site.node.bus.publish('/device-state/boiler/b1', northPump);
    site.node.bus.publish('/device-state/lamp/l1', { device: 'boiler/b1', labels: {} });
    site.node.bus.publish('/device-state/lamp/l1', { device: 'lamp/l1', state: 'online', version: 2 });
    const next = await site.plant.settle(watched.next());
    assert.deepEqual([has('boiler/b1'), has('pump/p9'), readField(next.value, 'device')], [true, false, 'lamp/l1']);
  });

  it('cannot be published by any user of the console, even on the topics of a tenant', async () => {
    await site.apply('root', '{ kind: stream, name: notes }');
    const ofTenant = reportTopics.map((topic) => `/$tenant/acme${topic}`);
    const tries = [
      ...[...reportTopics, ...ofTenant].map((topic) => ['root', topic] as const),
      ...reportTopics.map((topic) => ['admin@acme', `${topic.slice(1)}/`] as const),
    ];
    for (const [user, topic] of tries) {
      const replies = [
        await site.ask(user, 'publish', { topic, value: 1 }),
        await site.relay(user, 'node/publish', { topic, value: 1 }),
        await site.ask(user, 'streams/notes/append', { topic, value: 1 }),
      ];
      for (const { text } of replies) assert.match(text, /only nodes say what has happened/, `${user} ${topic}`);
    }
    for (const topic of ['/device/boiler/b1/message/event/online', '/device/online', '/mqtt/device/a/b/online']) {
      await site.read('root', 'publish', { topic, value: 1 });
    }
  });

  it('cannot be published by the rules of a tenant', async () => {
    for (const topic of reportTopics) {
      const { text } = await site.apply('admin@acme', `{ kind: rule, name: r, from: /in, to: ${topic} }`);
      assert.match(text, /only nodes/, topic);
    }
  });

  it('reach the subscribers of a hub from an edge, with the name of the edge', async () => {
    const edge = await startEdge();
    const got: string[] = [];
    site.node.bus.subscribe(reportTopics, ({ topic, headers }) => void got.push(`${topic} ${headers['via']}`));
    for (const topic of reportTopics) edge.bus.publish(topic, 1);
    await site.plant.pass(1000);
    assert.deepEqual(got.toSorted(), reportTopics.map((topic) => `${topic} hall`).toSorted());
  });

  it('do not change the state of a device without a version, whether a node or an edge publishes them', async () => {
    const edge = await startEdge();
    edge.bus.publish('/device/boiler/b1/online', { node: 'a', clientId: 'c' });
    site.node.bus.publish('/device/boiler/b2/offline', { node: 'a', reason: 'closed' });
    assert.deepEqual([await stateOf('boiler/b1'), await stateOf('boiler/b2')], ['unknown', 'unknown']);
  });

  it('set neither state nor values of a device of a tenant if they come from an edge', async () => {
    const edge = await startEdge();
    const { host } = await site.loading(loadDevices(edge));
    const products = ['boiler', 'tenant--acme.boiler'];
    const port = { clientId: 'c', remote: 'r', command: async () => undefined, drop: () => undefined };
    for (const product of products) host.attach({ product, id: 'b1' }, port);
    await site.plant.pass(3000);
    for (const product of products) {
      edge.bus.publish(`/device/${product}/b1/message/property/report`, { properties: { t: 71 } });
    }
    await site.plant.pass(3000);
    const found = [];
    for (const product of products) {
      const values = await site.plant.settle(site.node.devices.read(`${product}/b1`));
      found.push([await stateOf(`${product}/b1`), readField(values, 'properties')]);
    }
    assert.deepEqual(found, [
      ['online', { t: 71 }],
      ['unknown', {}],
    ]);
  });

  it('do not become messages on $SYS if they come from an edge', async () => {
    const node = await site.plant.add('b', {
      label: 'other',
      data: 'data',
      seeds: [],
      accounts: { hall: { key, publish: ['/**'] } },
    });
    const options = { listen: 'b:1883', insecure: true, sysClientEvents: true, slots: 4 };
    await site.loading(createMqttBroker(node, options).start());
    const hub = { hub: [node.address], key };
    const edge = await site.loading(site.plant.start('hall', { label: 'hall', data: 'data', seeds: [], edge: hub }));
    const reader = new SimMqttClient(site.plant, { clientId: 'r', clean: true, filters: ['$SYS/brokers/+/clients/#'] });
    reader.connect('b');
    await site.plant.pass(3000);
    edge.bus.publish('/mqtt-client/forged/online', { node: 'b', clientId: 'forged' });
    new SimMqttClient(site.plant, { clientId: 'real', clean: true }).connect('b');
    await site.plant.pass(1000);
    assert.deepEqual(
      reader.messages.map(({ topic }) => topic),
      ['$SYS/brokers/b/clients/real/connected'],
    );
  });
});
