import assert from 'node:assert/strict';
import { readField } from '../../../../src/base/errors.ts';
import type { DeviceFilter } from '../../../../src/features/devices/api.ts';
import { deviceServices } from '../../../../src/features/devices/api/device-services.ts';
import { hostOf } from '../../../../src/host/host-of.ts';
import { placementOf } from '../../../../src/state/placement/feature.ts';
import { collect, startFleet, watchTopics } from '../directory/fleet-fixture.ts';
import { addProduct, stateOf, Thing } from './desired-fixture.ts';

const limit = { type: 'number', max: 100, write: true } as const;

describe('desired state', () => {
  it('sends the values that differ, and resends them when the device reports another value', async () => {
    const { fleet, cluster, node, devices } = await startFleet();
    const thing = Thing.connect(fleet, 'n2', 'p/a').publish('report', { limit: 50, mode: 'eco' });
    assert.equal(await stateOf(cluster, 'p/a'), undefined);
    const roles = (await cluster.settle(placementOf(node))).info().map(({ role }) => role);
    assert.deepEqual([roles, await devices.wanted(), await devices.unwant('p/*')], [['devices'], [], false]);
    const events = watchTopics(node, '/device-state/p/a');
    await cluster.settle(devices.want('p/*', { limit: 80, mode: 'eco' }));
    assert.equal(await stateOf(cluster, 'p/a'), 'in-sync');
    const { wanted } = await cluster.settle(devices.get('p/a'));
    assert.deepEqual(wanted, { version: wanted?.version, values: { limit: 80, mode: 'eco' }, state: 'in-sync' });
    await cluster.settle(devices.want('p/*', { limit: 80 }));
    thing.publish('report', { mode: 'boost' });
    assert.equal(await stateOf(cluster, 'p/a', 15_000), 'in-sync');
    assert.deepEqual(thing.writes, [{ limit: 80 }, { mode: 'eco' }]);
    assert.equal(await cluster.settle(devices.unwant('p/*')), true);
    assert.equal(await stateOf(cluster, 'p/a'), undefined);
    const states = ['pending', 'in-sync', 'pending', 'in-sync'].map((state) => ({ version: wanted.version, state }));
    assert.deepEqual(
      events.map((event) => event['wanted']),
      [...states, undefined],
    );
  });

  it('takes each value from the device, else from its first label, else from its product', async () => {
    const { fleet, cluster, devices } = await startFleet();
    const thing = Thing.connect(fleet, 'n3', 'p/a');
    const versions: number[] = [];
    const valuesAfter = async (change: Promise<unknown>): Promise<unknown> => {
      await cluster.settle(change);
      const { wanted } = await cluster.settle(cluster.node('n2').devices.get('p/a'));
      versions.push(wanted?.version ?? 0);
      return wanted?.values;
    };
    await cluster.settle(devices.want('zone=z', { a: 'zone', b: 'zone', c: 'zone' }));
    await cluster.settle(devices.want('site=s', { a: 'site', b: 'site' }));
    await cluster.settle(devices.want('Site=s', { e: 'other label' }));
    assert.deepEqual(await valuesAfter(devices.want('p/*', { c: 'p', d: 'p' })), { c: 'p', d: 'p' });
    const ofLabels = { a: 'site', b: 'site', c: 'zone', d: 'p' };
    assert.deepEqual(await valuesAfter(devices.put('p/a', { labels: { zone: 'z', site: 's' } })), ofLabels);
    assert.deepEqual(await valuesAfter(devices.want('p/a', { a: 'own' })), { ...ofLabels, a: 'own' });
    assert.deepEqual(await valuesAfter(devices.want('p/a', { a: null })), ofLabels);
    assert.deepEqual(await valuesAfter(devices.put('p/a', { labels: { site: '' } })), {
      ...ofLabels,
      a: 'zone',
      b: 'zone',
    });
    assert.deepEqual(
      versions,
      [...new Set(versions)].toSorted((one, other) => one - other),
    );
    assert.equal(await stateOf(cluster, 'p/a', 15_000), 'in-sync');
    assert.ok(thing.writes.length <= 6);
    const targets = (await cluster.settle(devices.wanted())).map(({ target }) => target);
    assert.deepEqual(targets, ['Site=s', 'p/*', 'site=s', 'zone=z']);
  });

  it('treats an object as one value', async () => {
    const { cluster, devices } = await startFleet();
    await cluster.settle(devices.put('p/a'));
    await cluster.settle(devices.want('p/*', { pid: { p: 1, i: 2 } }));
    await cluster.settle(devices.want('p/a', { pid: { p: 3 } }));
    assert.deepEqual((await cluster.settle(devices.get('p/a'))).wanted?.values, { pid: { p: 3 } });
  });

  it('replaces an object that is set again, and keeps the other properties', async () => {
    const { cluster, devices } = await startFleet();
    await cluster.settle(devices.put('p/a'));
    await cluster.settle(devices.want('p/a', { limit: 80, pid: { p: 1, i: 2 } }));
    await cluster.settle(devices.want('p/a', { pid: { p: 3 } }));
    assert.deepEqual((await cluster.settle(devices.get('p/a'))).wanted?.values, { limit: 80, pid: { p: 3 } });
  });

  it('trusts the last report of a device that reconnects, and reverts nothing when it is removed', async () => {
    const { fleet, cluster, devices } = await startFleet();
    const first = Thing.connect(fleet, 'n2', 'p/a').publish('report', { limit: 50 });
    await cluster.settle(devices.want('p/*', { limit: 80 }));
    assert.equal(await stateOf(cluster, 'p/a'), 'in-sync');
    first.close('lost');
    await cluster.pass(3000);
    const second = Thing.connect(fleet, 'n3', 'p/a');
    assert.equal(await stateOf(cluster, 'p/a', 15_000), 'in-sync');
    await cluster.settle(devices.unwant('p/*'));
    await cluster.pass(15_000);
    assert.deepEqual(second.writes, []);
  });

  it('is not created by a queued write, so later reports of the device are not corrected', async () => {
    const { fleet, cluster, devices } = await startFleet();
    await cluster.settle(devices.command('p/a', 'write', { limit: 80 }, { ifOffline: 'keep' }));
    const thing = Thing.connect(fleet, 'n2', 'p/a');
    await cluster.pass(2000);
    thing.publish('report', { limit: 60 });
    assert.deepEqual([await stateOf(cluster, 'p/a', 15_000), thing.writes], [undefined, [{ limit: 80 }]]);
  });

  it('is removed with the device, and is rejected for an unknown device', async () => {
    const { fleet, cluster, devices } = await startFleet();
    await assert.rejects(cluster.settle(devices.want('p/a', { on: true })), { code: 'not-found' });
    Thing.connect(fleet, 'n2', 'p/a');
    await cluster.pass(100);
    await cluster.settle(devices.want('p/a', { on: true }));
    assert.equal((await cluster.settle(devices.get('p/a'))).registered, true);
    assert.deepEqual((await cluster.settle(devices.wanted('p/a')))[0]?.values, { on: true });
    await cluster.settle(devices.remove('p/a'));
    await cluster.settle(devices.put('p/a'));
    assert.deepEqual([await stateOf(cluster, 'p/a'), await cluster.settle(devices.wanted('p/a'))], [undefined, []]);
  });

  it('filters devices in lists, counts and commands, immediately after a change', async () => {
    const { fleet, cluster, devices } = await startFleet();
    for (const manner of ['obey', 'refuse', 'forget'] as const) Thing.connect(fleet, 'n2', `p/${manner}`, manner);
    Thing.connect(fleet, 'n2', 'q/other');
    await cluster.settle(devices.put('p/away'));
    await cluster.settle(devices.want('p/*', { on: true }));
    await cluster.pass(2500);
    const list = async (wanted: 'in-sync' | 'pending' | 'refused'): Promise<string> =>
      (await cluster.settle(devices.list({ wanted }))).devices.map(({ device }) => device).join();
    assert.deepEqual(
      [await list('in-sync'), await list('pending'), await list('refused')],
      ['p/obey', 'p/away,p/forget', 'p/refuse'],
    );
    assert.match(String((await cluster.settle(devices.get('p/refuse'))).wanted?.why), /too hot/);
    const named = { wanted: 'pending', devices: ['p/away', 'p/obey'] } as const;
    assert.deepEqual(await cluster.settle(devices.count(named)), { online: 0, offline: 0, silent: 0, unknown: 1 });
    const outcomes = await cluster.settle(collect(devices.commandAll({ wanted: 'refused' }, 'restart')));
    assert.deepEqual(
      outcomes.map(({ device }) => device),
      ['p/refuse'],
    );
    await cluster.settle(devices.want('p/*', { on: false }));
    assert.equal(await list('in-sync'), '');
    await assert.rejects(devices.list({ wanted: 'synced' as never }), { code: 'invalid-options' });
  });

  it('filters devices in a watch, where a device that leaves the filter is reported as unknown', async () => {
    const { fleet, cluster, devices } = await startFleet();
    for (const manner of ['obey', 'refuse'] as const) Thing.connect(fleet, 'n2', `p/${manner}`, manner);
    await cluster.settle(devices.want('p/*', { on: true }));
    await cluster.pass(2500);
    const seen: string[] = [];
    const follow = async (name: string, filter: DeviceFilter): Promise<void> => {
      for await (const one of cluster.node('n3').devices.watch(filter)) seen.push(`${name} ${one.device} ${one.state}`);
    };
    const takeSeen = async (): Promise<string[]> => (await cluster.pass(15_000), seen.splice(0).toSorted());
    void follow('synced', { wanted: 'in-sync' });
    void follow('refused', { wanted: 'refused', devices: ['p/refuse'] });
    void follow('other', { wanted: 'refused', devices: ['p/obey'] });
    assert.deepEqual(await takeSeen(), ['refused p/refuse online', 'synced p/obey online']);
    await cluster.settle(devices.want('p/obey', { on: false }));
    assert.deepEqual(await takeSeen(), ['synced p/obey online', 'synced p/obey unknown']);
    await cluster.settle(devices.unwant('p/*'));
    assert.deepEqual(await takeSeen(), ['refused p/refuse unknown']);
  });

  it('is sent on each connect, on any node, even if the device subscribes late', async () => {
    const { fleet, cluster, devices } = await startFleet();
    await cluster.settle(devices.want('p/*', { on: true }));
    const first = Thing.connect(fleet, 'n2', 'p/a', 'forget');
    await cluster.pass(500);
    first.close('lost');
    const second = Thing.connect(fleet, 'n3', 'p/a', 'forget');
    await cluster.pass(500);
    assert.deepEqual([first.writes, second.writes], [[{ on: true }], [{ on: true }]]);
    const late = fleet.connect('n1', 'p/b').publish('report', {});
    await cluster.pass(1000);
    late.subscribe();
    await cluster.pass(2500);
    assert.deepEqual(fleet.received, [{ on: true }]);
  });

  it('has one write in flight at a time, and converges on the last change', async () => {
    const { fleet, cluster, devices } = await startFleet();
    const thing = Thing.connect(fleet, 'n2', 'p/a', 'refuse').publish('report', { limit: 1 });
    thing.answerMs = 3000;
    await cluster.pass(2000);
    await cluster.settle(devices.want('p/*', { limit: 2 }));
    await cluster.until(() => thing.writes.length === 1);
    thing.manner = 'obey';
    await cluster.settle(devices.want('p/*', { limit: 3 }));
    assert.deepEqual([await stateOf(cluster, 'p/a', 1000), thing.writes.length], ['pending', 1]);
    await cluster.until(() => thing.writes.length === 2);
    // The refusal was for the earlier value.
    assert.equal(await stateOf(cluster, 'p/a', 100), 'pending');
    await cluster.settle(devices.want('p/*', { limit: 1 }));
    assert.equal(await stateOf(cluster, 'p/a', 15_000), 'in-sync');
    assert.deepEqual(thing.writes, [{ limit: 2 }, { limit: 3 }, { limit: 1 }]);
  });

  it('is validated against the model, when it is set and for each device', async () => {
    const { fleet, cluster, devices } = await startFleet();
    addProduct(cluster, { name: 'p', properties: { limit, heat: { type: 'number' } } });
    addProduct(cluster, {
      name: 'q',
      properties: { limit: { ...limit, max: 50 }, fan: { type: 'boolean', write: true } },
    });
    for (const [target, values, message] of [
      ['p/*', { limit: 101 }, /above the maximum/],
      ['p/a', { heat: 1 }, /read-only/],
      ['p/*', { fan: true }, /no property/],
      ['site=s', { limit: 101 }, /above the maximum/],
    ] as const) {
      await assert.rejects(cluster.settle(devices.want(target, values)), { code: 'invalid-value', message });
    }
    const things = ['p/a', 'q/b'].map((name) => Thing.connect(fleet, 'n2', name));
    for (const { clientId } of things) await cluster.settle(devices.put(clientId, { labels: { site: 's' } }));
    await cluster.settle(devices.want('site=s', { limit: '80', fan: true }));
    assert.deepEqual([await stateOf(cluster, 'p/a'), await stateOf(cluster, 'q/b')], ['in-sync', 'refused']);
    assert.deepEqual(
      things.map(({ writes }) => writes),
      [[{ limit: 80 }], [{ fan: true }]],
    );
    assert.match(String((await cluster.settle(devices.get('q/b'))).wanted?.why), /above the maximum 50/);
    addProduct(cluster, { name: 'q', properties: { limit } });
    await cluster.until(() => things[1]?.writes.length === 2, 300_000);
  });

  it('rejects invalid input, and enforces its limits @slow', async () => {
    const { cluster, devices } = await startFleet();
    const codeOf = (...given: Parameters<typeof devices.want>): Promise<unknown> =>
      cluster.settle(
        devices.want(...given).then(
          () => 'taken',
          (error: unknown) => readField(error, 'code'),
        ),
      );
    const many = (from: number): Record<string, number> =>
      Object.fromEntries(Array.from({ length: 40 }, (_, at) => [`v${from + at}`, 1]));
    for (const target of ['*', 'p', 'site=', '', 5 as never]) {
      assert.equal(await codeOf(target, { a: 1 }), 'invalid-value');
    }
    for (const values of [{}, [1], null, { a: Number.NaN }, { a: () => 1 }]) {
      assert.equal(await codeOf('p/*', values as never), 'invalid-value');
    }
    for (const options of [{ tolerance: -1 }, { confirm: 'never' }, { wait: 1 }]) {
      assert.equal(await codeOf('p/*', { a: 1 }, options as never), 'invalid-options');
    }
    assert.deepEqual(
      [await codeOf('p/*', { a: 'x'.repeat(5000) }), await codeOf('p/*', many(0)), await codeOf('p/*', many(40))],
      ['too-large', 'taken', 'too-large'],
    );
    const wide = Object.fromEntries(Array.from({ length: 20_000 }, (_, at) => [`v${at}`, 1]));
    const deep: unknown = JSON.parse(`${'['.repeat(3000)}${']'.repeat(3000)}`);
    for (const values of [wide, { wide }, { deep }, { ['x'.repeat(257)]: 1 }]) {
      assert.equal(await codeOf('p/*', values), 'too-large');
    }
    assert.equal(await codeOf(`site=${'x'.repeat(1_000_000)}`, { a: 1 }), 'invalid-value');
    const codes: unknown[] = [];
    const labels: Record<string, string> = {};
    for (let at = 0; at < 17; at += 1) {
      codes.push(await codeOf(`tenant--acme.l${at}=x`, { [`v${at}`]: 'x'.repeat(4000) }));
      labels[`l${at}`] = 'x';
    }
    assert.deepEqual([codes.indexOf('overloaded'), await codeOf('l0=x', { a: 1 })], [16, 'taken']);
    await cluster.settle(devices.put('tenant--acme.p/a', { labels }));
    const { wanted } = await cluster.settle(devices.get('tenant--acme.p/a'));
    assert.deepEqual([wanted?.state, Object.keys(wanted?.values ?? {})], ['refused', ['v0', 'v1', 'v10', 'v11']]);
    await cluster.settle(devices.put('q/a', { labels: { 'tenant--acme.l0': 'x' } }));
    assert.equal(await stateOf(cluster, 'q/a', 0), undefined);
  });

  it('is returned to a device that requests it, even before it has a record', async () => {
    const { cluster, node, devices } = await startFleet();
    const services = await cluster.settle(hostOf(node).loadExtensions(deviceServices));
    const ask = async (id: string): Promise<unknown> =>
      services.find((one) => one.wanted)?.wanted?.({ product: 'p', id });
    assert.deepEqual(await cluster.settle(ask('a')), { version: 0, values: {} });
    await cluster.settle(devices.want('p/*', { on: true }));
    assert.deepEqual(readField(await cluster.settle(ask('a')), 'values'), { on: true });
    assert.deepEqual((await cluster.settle(devices.list())).devices, []);
  });
});
