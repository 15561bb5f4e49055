import assert from 'node:assert/strict';
import { loseNode } from '../../../../bench/devices/lose-node.ts';
import { nameToRef } from '../../../../src/features/devices/directory/device-name.ts';
import { JsonProtocol } from '../../../../src/features/devices/gateway/json-protocol.ts';
import { loadDevices } from '../../../../src/features/devices/api/directory.ts';
import type { DeviceProtocol } from '../../../../src/features/devices/api/device.ts';
import { findCommandError, findWatchErrors } from '../../../testing/scenarios/devices/devices-checker.ts';
import { SimFleet } from '../../../testing/scenarios/devices/sim-fleet.ts';
import { withReplication } from '../../../../src/testing/sim-cluster.ts';
import { EdgePair } from '../../edge/edge-pair.ts';
import { endOf, startFleet, watchStates, watchTopics } from './fleet-fixture.ts';

const names = Array.from({ length: 24 }, (_, index) => `p/d${index + 10}`);

describe('the state of a device', () => {
  it('is reported once, however often the device reconnects or moves', async () => {
    const { fleet, cluster, node, devices } = await startFleet();
    const seen = watchStates(node);
    const raw = watchTopics(node, '/device/p/a/*');
    let device = fleet.connect('n1', 'p/a').subscribe();
    await cluster.pass(100);
    const first = await cluster.settle(devices.get('p/a'));
    for (const name of ['n1', 'n2', 'n3', 'n3', 'n2']) {
      device.close('lost');
      await cluster.pass(300);
      device = fleet.connect(name, 'p/a').subscribe();
      await cluster.pass(2000);
    }
    assert.deepEqual(await cluster.settle(devices.get('p/a')), { ...first, node: 'n2' });
    device.close('left');
    await cluster.pass(1500);
    assert.deepEqual(seen, ['p/a online', 'p/a offline left']);
    assert.equal(
      raw.filter(({ version }, index) => Number(version) > Number(raw[index - 1]?.['version'] ?? 0)).length,
      12,
    );
  });

  for (const how of ['reset', 'silent'] as const) {
    it(`is offline within a second after its node was found dead (${how}), unless it has reconnected`, async () => {
      const { fleet, cluster, node } = await startFleet();
      const seen = watchStates(node);
      const raw = watchTopics(node, '/device/*/*/offline');
      for (const name of names) fleet.connect('n3', name).subscribe();
      await cluster.pass(1000);
      seen.length = 0;
      cluster.kill('n3', how);
      for (const name of names.slice(12)) fleet.connect('n2', name).subscribe();
      await cluster.until(() => node.members().length === 2);
      await cluster.until(() => seen.length === 12, 1000);
      await cluster.pass(20_000);
      assert.deepEqual(
        seen.toSorted(),
        names.slice(0, 12).map((name) => `${name} offline node-lost`),
      );
      assert.deepEqual(
        raw.map(({ reason, node: from }) => [reason, from]),
        seen.map(() => ['node-lost', 'n3']),
      );
    });
  }

  it('ends with online in the events and the log if the device reconnects just as its node is found dead', async () => {
    const { fleet, cluster, node, devices } = await startFleet();
    const returning = Array.from({ length: 100 }, (_, index) => `p/d${index}`);
    for (const name of returning) fleet.connect('n3', name).subscribe();
    await cluster.pass(1000);
    const events = watchTopics(node, '/device/*/*/online', '/device/*/*/offline');
    cluster.network.faults.setEverywhere({ delayMinMs: 40, delayMaxMs: 40 });
    cluster.kill('n3', 'reset');
    // The reconnects are spread out, so that some claims are in transit when their owner sweeps the record.
    for (const name of returning) {
      fleet.connect('n2', name).subscribe();
      await cluster.pass(20);
    }
    await cluster.pass(5000);
    const timelines = new Set<string>();
    for (const name of returning) {
      const own = events.filter(({ device }) => `p/${String(device)}` === name);
      const byTime = own.toSorted((one, other) => Number(one['timeMs']) - Number(other['timeMs']));
      timelines.add(byTime.map(({ reason = 'online' }) => reason).join(' '));
      const [{ state }, log] = await cluster.settle(Promise.all([devices.get(name), devices.log(name)]));
      assert.deepEqual([state, byTime.at(-1)?.['node'], log.at(-1)?.kind], ['online', 'n2', 'connected'], name);
    }
    assert.deepEqual([...timelines].toSorted(), ['node-lost online', 'online', 'online node-lost online']);
  });

  it('is reported once for thousands of devices, a few per callback, and needs no responder per device @slow', async () => {
    const { reported, states, events, responders, eventsPerCallbackMax } = await loseNode(4500, 4);
    assert.deepEqual([reported, states, events, responders], [1500, 1500, 1500, 3]);
    assert.ok(eventsPerCallbackMax <= 200, `${eventsPerCallbackMax} events in one callback`);
  });

  it('does not change for an online event that a program publishes', async () => {
    const { fleet, cluster, node, devices } = await startFleet();
    const seen = watchStates(node);
    fleet.connect('n2', 'p/a').subscribe();
    await cluster.pass(2000);
    node.bus.publish('/device/p/a/online', { product: 'p', device: 'a', node: node.name, clientId: 'c' });
    await cluster.pass(2000);
    assert.deepEqual([seen, (await cluster.settle(devices.get('p/a'))).node], [['p/a online'], 'n2']);
  });

  it('is offline for the other side of a partition, until it heals @slow', async () => {
    const { fleet, cluster, node } = await startFleet();
    const [far, near] = [watchStates(node), watchStates(cluster.node('n3'))];
    const raw = watchTopics(node, '/device/*/*/*');
    for (const name of names) fleet.connect('n3', name).subscribe();
    await cluster.pass(1000);
    cluster.network.faults.partition(['n1'], ['n2', 'n3']);
    await cluster.until(() => far.length === 48);
    cluster.network.faults.heal();
    await cluster.until(() => far.length === 72);
    await cluster.pass(20_000);
    assert.equal(near.length, 24);
    for (const name of names) {
      assert.deepEqual(
        far.filter((line) => line.startsWith(name)),
        [`${name} online`, `${name} offline node-lost`, `${name} online`],
      );
      assert.equal(raw.findLast(({ device }) => device === name.slice(2))?.['reason'], undefined);
      assert.equal((await cluster.settle(node.devices.log(name))).at(-1)?.kind, 'connected', name);
    }
  });

  it('is announced again after a partition in which it fell silent @slow', async () => {
    const options = withReplication(['n1', 'n2', 'n3']);
    const { fleet, cluster, node } = await startFleet({ policy: { silentAfterMs: 20_000 }, options });
    const raw = watchTopics(node, '/device/*/*/online', '/device/*/*/offline');
    for (const name of names) fleet.connect('n3', name).subscribe();
    await cluster.pass(1000);
    cluster.network.faults.partition(['n3'], ['n1', 'n2']);
    await cluster.until(() => raw.some(({ reason }) => reason === 'node-lost'));
    await cluster.pass(40_000);
    cluster.network.faults.heal();
    await cluster.pass(20_000);
    const lastReasons = new Map(raw.map(({ device, reason }) => [device, reason]));
    assert.deepEqual(new Set(lastReasons.values()), new Set([undefined]));
    assert.equal((await cluster.settle(node.devices.count())).silent, names.length);
  });

  it('stays online for onlineForMs after each message, and is silent then', async () => {
    const { fleet, cluster, node, devices } = await startFleet({ policy: { onlineForMs: 5000 } });
    const seen = watchStates(node);
    const raw = watchTopics(node, '/device/p/a/*');
    for (let round = 0; round < 3; round += 1) {
      fleet.connect('n2', 'p/a').publish('report', {}).close('left');
      await cluster.pass(4900);
    }
    assert.deepEqual([seen, raw.length], [['p/a online'], 1]);
    await cluster.pass(200);
    assert.deepEqual(seen, ['p/a online', 'p/a silent silent']);
    assert.equal(await cluster.settle(endOf(devices.command('p/a', 'fan'))), 'silent');
  });

  it('is silent while a connected device sends nothing', async () => {
    const { fleet, cluster, node } = await startFleet({ policy: { silentAfterMs: 2000 } });
    const seen = watchStates(node);
    const device = fleet.connect('n2', 'p/a').subscribe();
    await cluster.pass(2100);
    device.publish('report', {});
    await cluster.pass(100);
    assert.deepEqual(seen, ['p/a online', 'p/a silent', 'p/a online']);
  });

  it('is offline when the device reports that on another node', async () => {
    const { fleet, cluster, node } = await startFleet();
    const seen = watchStates(node);
    fleet.connect('n2', 'p/a').subscribe();
    await cluster.until(() => seen.length === 1);
    (await loadDevices(node)).host.leave({ product: 'p', id: 'a' });
    await cluster.pass(100);
    assert.deepEqual(seen, ['p/a online', 'p/a offline reported']);
  });

  it('follows the parent, unless the child has its own timeout', async () => {
    const via = { product: 'p', id: 'hub' };
    const json = new JsonProtocol();
    const protocol: DeviceProtocol = {
      name: 'children',
      decode: () => [
        { kind: 'report', device: { product: 'p', id: 'child' }, via, properties: {} },
        { kind: 'report', device: { product: 'p', id: 'own' }, via, onlineForMs: 9000, properties: {} },
      ],
      findCommandTarget: () => undefined,
      encode: (device, command) => json.encode(device, command),
    };
    const { fleet, cluster, node } = await startFleet({ protocol });
    const seen = watchStates(node, { parent: 'p/hub' });
    const hub = fleet.connect('n2', 'p/hub').publish('report', {});
    await cluster.until(() => seen.length === 2);
    hub.close('lost');
    await cluster.pass(10_000);
    assert.deepEqual(seen.slice(2), ['p/child offline parent-offline', 'p/own silent silent']);
  });

  it('is not online for a child that has never sent, whose queued command waits for its first message', async () => {
    const [device, via] = [nameToRef('p/child'), nameToRef('p/hub')];
    const json = new JsonProtocol();
    const protocol: DeviceProtocol = {
      name: 'children',
      decode: (message) =>
        message.topic === 'p/hub/child' ? { kind: 'report', device, via, properties: {} } : json.decode(message),
      findCommandTarget: (filter) => json.findCommandTarget(filter),
      encode: (target, command) => json.encode(target, command),
    };
    const { fleet, cluster, devices } = await startFleet({ protocol });
    await cluster.settle(devices.put('p/child', { parent: 'p/hub' }));
    const hub = fleet.connect('n2', 'p/hub').subscribe();
    await cluster.pass(1000);
    assert.equal(await cluster.settle(endOf(devices.command('p/child', 'fan', 1))), 'offline');
    assert.equal(await cluster.settle(endOf(devices.command('p/child', 'fan', 2, { ifOffline: 'keep' }))), 'kept');
    await cluster.pass(3000);
    assert.equal(fleet.received.length, 0);
    hub.publish('child', {});
    await cluster.pass(3000);
    assert.deepEqual(fleet.received, [2]);
  });

  it('appears at the hub with the name of its edge, and is unknown while the edge is cut off @slow', async () => {
    const pair = new EdgePair(3, { account: { prefix: '/hall', publish: ['/device/p/**'], answer: ['/device/**'] } });
    await pair.start();
    const { cluster } = pair;
    const fleet = new SimFleet(cluster);
    await pair.settle(fleet.open(cluster.node('edge')));
    const { devices } = cluster.node('hub');
    const seen = watchStates(cluster.node('hub'));
    await pair.define('hub', 'reports', { topics: ['/hall/**'] });
    const device = fleet.connect('edge', 'p/a').subscribe();
    fleet.connect('edge', 'private/b').subscribe();
    await cluster.until(() => seen.length === 1);
    device.publish('report', { t: 1 });
    assert.deepEqual(await pair.settle(devices.command('p/hall/a', 'fan', 2)), { status: 'replied', output: 2 });
    assert.equal(await pair.settle(endOf(devices.command('p/hall/a', 'refuse', 2))), 'refused');
    assert.equal((await pair.settle(devices.get('p/hall/a'))).edge, 'edge1');
    assert.deepEqual((await pair.settle(devices.read('p/hall/a'))).properties, { t: 1 });
    await cluster.pass(500);
    assert.equal((await pair.settle(devices.history('p/hall/a'))).length, 1);
    cluster.network.faults.partition(['hub'], ['edge']);
    await cluster.until(() => seen.length === 2, 200_000);
    assert.equal(await pair.settle(endOf(devices.command('p/hall/a', 'fan'))), 'unreachable');
    cluster.network.faults.heal();
    await cluster.until(() => seen.length === 3);
    device.close('left');
    await cluster.pass(3000);
    assert.deepEqual(
      seen,
      ['online', 'unknown edge-lost', 'online', 'offline left'].map((state) => `p/hall/a ${state}`),
    );
  });

  it('has a checker that finds duplicate states, stale states and wrong reasons', () => {
    const online = { device: 'p/a', state: 'online' } as const;
    assert.equal(findWatchErrors([online, online], new Set(['p/b'])).length, 3);
    const facts = {
      name: 'answer',
      token: 1,
      output: 2,
      received: 1,
      wasCalm: true,
      wasConnected: true,
      wasSplit: false,
      wasKept: true,
    };
    for (const result of ['replied', 'refused', 'offline', 'no-answer', 'unknown-answer', 'unreachable', 'expired']) {
      assert.notEqual(findCommandError({ ...facts, result }), undefined);
    }
  });
});
