import assert from 'node:assert/strict';
import { readField } from '../../../src/base/errors.ts';
import { rolloutHooksOf } from '../../../src/features/devices/api/message-hold.ts';
import { SimFleet } from '../../testing/scenarios/devices/sim-fleet.ts';
import { createExtension } from '../../../src/features/rollouts/firmware-service.ts';
import { RolloutChecker } from '../../testing/scenarios/rollouts/rollout-checker.ts';
import { UpdatingDevice } from '../../testing/scenarios/rollouts/updating-device.ts';
import { healthOf } from '../../../src/host/node-health.ts';
import { hostOf } from '../../../src/host/host-of.ts';
import { takeRows } from '../../../src/host/operations/paging.ts';
import { FakeClient } from '../devices/fake-client.ts';
import { EdgePair } from '../edge/edge-pair.ts';
import { askPart } from '../files/file-fixture.ts';
import { RolloutSite } from './rollout-site.ts';

describe('features/rollouts/rollout-leader', () => {
  it('halts, retries with a new id, resumes, and gives an offline device a fresh signed URL', async () => {
    const site = await RolloutSite.start();
    const { plant, rollouts } = site;
    const { devices, registry } = plant.node('a');
    const [good, bad, had, away] = [
      site.device('a'),
      site.device('b', 'refuses'),
      site.device('c', 'quick', '2'),
      site.device('d'),
    ];
    for (const device of [good, bad, had]) device.connect();
    for (const id of ['d', 'e']) await plant.settle(devices.put(`lamp/${id}`));
    assert.deepEqual(await plant.settle(rollouts.list()), []);
    assert.equal(hostOf(plant.node('a')).find({ name: 'rollouts' }), undefined);
    await site.apply({ timeout: '5s' });
    const reason = '1 of 2 devices have failed in wave 1, which is more than 5%';
    const failure = 'b failed it refused the order: battery low';
    assert.deepEqual(await site.show(), [`halted ${reason}`, 'a done', failure, 'c done', 'd absent', 'e absent']);
    assert.deepEqual(
      healthOf(plant.node('a'))
        .listRaisedWarnings()
        .map(({ message }) => message),
      [reason],
    );
    bad.behaviour = 'quick';
    await plant.settle(rollouts.retry('two'));
    await plant.settle(rollouts.resume('two'));
    await plant.settle(devices.remove('lamp/e'));
    await plant.pass(70_000);
    assert.equal((await site.status()).reason, 'it waits for absent devices');
    away.connect();
    await plant.pass(5000);
    assert.deepEqual(await site.show(), ['done', 'a done', 'b done', 'c done', 'd done', 'e skipped it was removed']);
    assert.deepEqual([had.orders, new Set(bad.orders.map((order) => readField(order, 'id'))).size], [[], 2]);
    assert.notEqual(readField(away.orders[0], 'ticket'), readField(good.orders[0], 'ticket'));
    assert.deepEqual(healthOf(plant.node('a')).listRaisedWarnings(), []);
    await plant.done(plant.resources.delete(['rollout/two']));
    await plant.pass(1000);
    assert.deepEqual((await plant.settle(registry.list('/rollouts'))).entries, []);
  });

  it('does not roll back updates when it halts', async () => {
    const site = await RolloutSite.start();
    const updated = site.device('a').connect();
    site.device('b', 'refuses').connect();
    await site.plant.settle(site.plant.node('a').devices.put('lamp/c'));
    await site.apply();
    await site.plant.pass(70_000);
    assert.deepEqual([(await site.status()).state, updated.version, updated.orders.length], ['halted', '2', 1]);
  });

  it('times out a device after 30 minutes and its ticket after 31, and omits the URL if no node has a port @slow', async () => {
    const site = await RolloutSite.start();
    const device = site.device('a', 'hangs').connect();
    await site.apply();
    const [order] = device.orders;
    assert.deepEqual(Object.keys(order ?? {}), ['id', 'title', 'version', 'size', 'sha256', 'ticket']);
    const fetch = (): Promise<unknown> =>
      site.plant.settle(askPart(site.plant.node('a'), String(readField(order, 'ticket')), 0, 1));
    await site.plant.pass(29.5 * 60_000);
    assert.equal((await site.status()).devices.failed, 0);
    await site.plant.pass(60_000);
    assert.equal((await site.status()).devices.failed, 1);
    await fetch();
    await site.plant.pass(60_000);
    await assert.rejects(fetch(), { code: 'unauthorized' });
  });

  it('updates the devices of a wave in random order', async () => {
    const site = await RolloutSite.start();
    const devices = Array.from({ length: 30 }, (_, at) => site.device(`d${at + 10}`, 'hangs').connect());
    await site.apply({ waves: ['10', 'all'] });
    const places = devices.flatMap(({ orders }, at) => (orders.length > 0 ? at : []));
    assert.equal(places.length, 10);
    assert.ok(Math.max(...places) - Math.min(...places) > 10, String(places));
  });

  it('updates a device that was added after completion only when the rollout is resumed', async () => {
    const site = await RolloutSite.start();
    site.device('a', 'quick', '1').connect();
    await site.apply();
    const added = site.device('b', 'quick', '1').connect();
    await site.plant.pass(60_000);
    assert.deepEqual([(await site.status()).state, added.version], ['done', '1']);
    await site.plant.settle(site.rollouts.resume('two'));
    await site.plant.pass(10_000);
    assert.equal(added.version, '2');
  });

  it('compares versions as strings, can downgrade, and updates a reverted device only in a new rollout', async () => {
    const site = await RolloutSite.start();
    const device = site.device('a', 'quick', 'v2').connect();
    await site.apply();
    assert.equal(device.version, '2');
    await site.apply({ version: '1' });
    assert.equal(device.version, '1');
    device.disconnect();
    device.version = '2';
    device.connect();
    await site.plant.settle(site.rollouts.resume('two'));
    await site.plant.pass(5000);
    assert.equal(device.version, '2');
    await site.apply({ name: 'again', version: '1' });
    assert.equal(device.version, '1');
  });

  it('includes a device that is added while it runs, and retries only the named device', async () => {
    const site = await RolloutSite.start();
    const failing = ['a', 'b'].map((id) => site.device(id, 'refuses').connect());
    site.device('c', 'hangs').connect();
    await site.apply({ failedMax: '100%' });
    for (const device of failing) device.behaviour = 'quick';
    const late = site.device('d').connect();
    await site.plant.settle(site.rollouts.retry('two', { device: 'lamp/b' }));
    await site.plant.pass(70_000);
    assert.deepEqual(
      [...failing, late].map(({ version }) => version),
      ['1', '2', '2'],
    );
  });

  for (const action of ['pause', 'cancel'] as const) {
    it(`lets a device that has an order finish after ${action}, and sends it nothing more`, async () => {
      const site = await RolloutSite.start();
      const device = site.device('a', 'slow').connect();
      await site.apply();
      await site.plant.settle(site.rollouts[action]('two'));
      await site.plant.pass(80_000);
      const log = await site.plant.settle(site.plant.node('a').devices.log('lamp/a'));
      assert.deepEqual([device.version, log.filter(({ kind }) => kind === 'command').length], ['2', 1]);
    });
  }

  it('waits while its file is replaced or missing, and accepts new content only by its checksum @slow', async () => {
    const site = await RolloutSite.start();
    const { plant } = site;
    await site.apply();
    const sha256 = await site.put('other');
    await plant.pass(6000);
    const device = site.device('a').connect();
    await plant.pass(3000);
    assert.match(String(await site.show()), new RegExp(`^running the file has other content.*${sha256},a waiting$`));
    await plant.settle(plant.node('a').files.remove('lamp.bin'));
    await plant.pass(7000);
    assert.match(String(await site.show()), /there is no file lamp.bin/);
    await site.put('other');
    await site.apply({ sha256 });
    assert.deepEqual(
      [await site.show(), device.orders.map((order) => readField(order, 'sha256'))],
      [['done', 'a done'], [sha256]],
    );
  });

  it('assigns a device to the newer of two rollouts once its pending order has ended @slow', async () => {
    const site = await RolloutSite.start();
    const [slow, away] = [site.device('a', 'slow').connect(), site.device('b')];
    await site.plant.settle(site.plant.node('a').devices.put('lamp/b'));
    await site.apply();
    await site.apply({ name: 'three', version: '3' });
    assert.deepEqual(await site.show(), ['running', 'a downloading 10', 'b skipped the newer rollout three has it']);
    assert.equal(slow.orders.length, 1);
    slow.behaviour = 'quick';
    away.connect();
    await site.plant.pass(135_000);
    assert.deepEqual([slow.version, away.version, away.orders.length], ['3', '3', 1]);
  });

  it('skips a new device that matches the filter of a newer, completed rollout', async () => {
    const site = await RolloutSite.start();
    const { plant, rollouts } = site;
    const put = (id: string, place: string) =>
      plant.settle(plant.node('a').devices.put(`lamp/${id}`, { labels: { site: place } }));
    await put('a', 'north');
    site.device('a').connect();
    await site.apply();
    await site.apply({ name: 'three', version: '3', labels: { site: 'north' } });
    for (const id of ['b', 'c']) await put(id, 'north');
    await put('d', 'south');
    const [north, south] = [site.device('b').connect(), site.device('d').connect()];
    await plant.settle(rollouts.resume('two'));
    await plant.pass(8000);
    const skipped = 'skipped the newer rollout three has it';
    assert.deepEqual(await site.show(), ['done', 'a done', `b ${skipped}`, `c ${skipped}`, 'd done']);
    await plant.settle(rollouts.resume('three'));
    await plant.pass(8000);
    assert.deepEqual([north.orders.length, north.version, south.version], [1, '3', '2']);
  });

  it('applies new limits and labels while it runs, and counts pending orders of an earlier version @slow', async () => {
    const site = await RolloutSite.start();
    const devices = ['a', 'b', 'c', 'd'].map((id) => site.device(id, 'hangs').connect());
    const count = (): number => devices.flatMap(({ orders }) => orders).length;
    for (const { name } of devices) {
      await site.plant.settle(
        site.plant.node('a').devices.put(name, { labels: { site: name === 'lamp/d' ? 'south' : 'north' } }),
      );
    }
    await site.apply({ atOnce: 1, devices: 'a' });
    await site.apply({ atOnce: 1 });
    assert.deepEqual([count(), (await site.status()).total], [1, 4]);
    await site.apply({ atOnce: 2, labels: { site: 'north' } });
    assert.deepEqual([count(), (await site.show())[4]], [2, 'd skipped it no longer matches the filter']);
    await site.apply({ atOnce: 3, version: '3' });
    assert.deepEqual([count(), (await site.status()).devices.downloading], [3, 1]);
  });

  it('sends nothing outside its hours, while paused, or after it is cancelled @slow', async () => {
    const site = await RolloutSite.start();
    const { plant, rollouts } = site;
    const device = site.device('a').connect();
    const hour = new Date(plant.node('a').parts.clock.wallMs()).getUTCHours();
    const hours = `${(hour + 9) % 24}:00-${(hour + 11) % 24}:00`;
    await site.apply({ hours });
    assert.deepEqual(await site.show(), ['running it waits for its hours', 'a waiting']);
    await plant.settle(rollouts.pause('two'));
    await site.apply({ hours, timeZone: 'Asia/Tokyo', version: '3' });
    assert.deepEqual(await site.show(), ['paused', 'a waiting']);
    await plant.settle(rollouts.cancel('two'));
    await assert.rejects(plant.settle(rollouts.resume('two')), { code: 'conflict' });
    assert.deepEqual([await site.show(), device.orders], [['cancelled', 'a skipped'], []]);
    await site.apply({ hours, timeZone: 'Asia/Tokyo', version: '4' });
    assert.equal(device.version, '4');
  });

  it('serves a device and a watch on a node that is not the leader @slow', async () => {
    const site = await RolloutSite.start(['a', 'b']);
    const { plant } = site;
    await plant.settle(plant.node('a').devices.put('lamp/a'));
    await site.apply();
    const other = plant.node((await site.status()).node === 'a' ? 'b' : 'a');
    const ask = (id: string) => plant.settle(createExtension(hostOf(other)).firmware({ product: 'lamp', id }));
    const watching = takeRows(other.rollouts.watch('two'));
    await plant.pass(1000);
    const order = await ask('a');
    assert.deepEqual(
      [order?.version, order?.size, (await ask('a'))?.id, await ask('x')],
      ['2', 3, order?.id, undefined],
    );
    await plant.pass(1000);
    site.device('a', 'quick', '2').connect();
    const seen = (await plant.settle(watching)).rows.map(
      ({ devices }) => Object.entries(devices).find(([, count]) => count > 0)?.[0],
    );
    assert.deepEqual([[...new Set(seen)], await ask('a')], [['absent', 'ordered', 'done'], undefined]);
  });

  it('sends no order that it could not store, and leaves it to the next leader @slow', async () => {
    const site = await RolloutSite.start(['a', 'b']);
    const { plant } = site;
    await plant.settle(plant.node('a').devices.put('lamp/a'));
    await site.apply({}, 1000);
    const { node } = await site.status();
    const device = site.device('a').connect();
    plant.registry.cutOff(node);
    await plant.pass(5000);
    assert.equal(device.orders.length, 0);
    await plant.pass(15_000);
    plant.registry.reconnect(node);
    await plant.pass(3000);
    assert.deepEqual([device.orders.length, await site.show()], [1, ['done', 'a done']]);
    assert.notEqual((await site.status()).node, node);
  });

  it('finds a version that was reported while there was no leader, although the directory has lost it @slow', async () => {
    const site = await RolloutSite.start(['a', 'b']);
    const { plant } = site;
    const device = site.device('a', 'hangs').connect();
    await site.apply();
    for (const name of ['a', 'b']) {
      plant.registry.cutOff(name);
      plant.node(name).devices.read = async () => ({ properties: {}, timesMs: {} });
    }
    await plant.pass(12_000);
    device.version = '2';
    device.connect('b');
    await plant.pass(1000);
    plant.registry.reconnect('a');
    await plant.pass(15_000);
    assert.deepEqual(await site.show(), ['done', 'a done']);
  });

  it('does not resend an order whose progress reached only a node that then died @slow', async () => {
    const site = await RolloutSite.start(['a', 'b']);
    const { plant } = site;
    const device = site.device('a', 'hangs');
    await plant.settle(plant.node('a').devices.put(device.name));
    await site.apply({}, 1000);
    plant.registry.cutOff('a');
    await plant.pass(15_000);
    plant.registry.reconnect('a');
    await plant.pass(3000);
    assert.equal((await site.status()).node, 'b');
    device.connect('b');
    await plant.until(() => device.orders.length > 0);
    plant.network.faults.partition(['a'], ['b']);
    plant.registry.cutOff('b');
    await plant.pass(1000);
    plant.kill('b', 'silent');
    device.onNodeLost(1000);
    await plant.pass(70_000);
    assert.deepEqual([device.orders.length, await site.show()], [1, ['running', 'a downloading 10']]);
  });

  it('acknowledges progress on a single node only once it is stored in the registry @slow', async () => {
    const site = await RolloutSite.start();
    const { plant } = site;
    const client = new FakeClient('lamp/a');
    site.fleet.accept('a', client);
    client.ask('lamp/a/command/+');
    client.say('lamp/a/report', { firmware: '1' });
    await site.apply({}, 2000);
    const keep = (event: string): Promise<boolean> | undefined =>
      rolloutHooksOf(plant.node('a')).storeProgress?.(
        { product: 'lamp', id: 'a' },
        { kind: 'event', device: { product: 'lamp', id: 'a' }, event, data: { state: 'downloading' } },
      );
    assert.deepEqual([keep('door'), keep('constructor')], [undefined, undefined]);
    plant.registry.cutOff('a');
    assert.equal(await plant.settle(Promise.resolve(keep('firmware')), 60_000), false);
    const keeping = Promise.resolve(keep('firmware'));
    plant.registry.reconnect('a');
    assert.equal(await plant.settle(keeping, 60_000), true);
    assert.deepEqual(await site.show(), ['running', 'a downloading']);
  });

  it('halts after ten minutes without a leader, as after a restore, but not after a restart @slow', async () => {
    const site = await RolloutSite.start();
    const { plant } = site;
    const restart = async (downMs: number): Promise<void> => {
      await plant.settle(plant.stop('a'));
      await plant.pass(downMs);
      await plant.settle(site.fleet.start('a', { registry: plant.registry, data: 'data' }));
      await plant.pass(3000);
    };
    await plant.settle(plant.node('a').devices.put('lamp/a'));
    await site.apply({}, 200_000);
    await restart(500_000);
    assert.equal((await site.status()).state, 'running');
    await restart(700_000);
    const device = site.device('a', 'quick', '3').connect();
    await plant.pass(5000);
    assert.match(String(await site.show()), /^halted no node has led it for 1\d minutes.*,a waiting$/);
    assert.deepEqual(device.orders, []);
    await plant.settle(site.rollouts.resume('two'));
    await plant.pass(5000);
    assert.deepEqual(await site.show(), ['done', 'a done']);
  });

  for (const prefix of ['', '/hall']) {
    it(`updates the devices of an edge ${prefix === '' ? 'without' : 'with'} a prefix @slow`, async () => {
      const account = { ...(prefix !== '' && { prefix }), publish: ['/device/**'], answer: ['/device/**'] };
      const pair = new EdgePair(1, { account, hubNode: { registry: true } });
      await pair.start();
      const { cluster } = pair;
      const { files, resources, rollouts } = cluster.node('hub');
      const checker = new RolloutChecker({ atOnce: 1, timeoutMs: Infinity });
      const world = { fleet: new SimFleet(cluster), checker, pickNode: () => 'edge' };
      await pair.settle(world.fleet.open(cluster.node('edge')));
      new UpdatingDevice(world, 'lamp/a').connect();
      new UpdatingDevice(world, 'lamp/b', 'fails').connect();
      new UpdatingDevice(world, 'lamp/c', 'quick', '2').connect();
      await pair.settle(files.put('f', new Uint8Array(3)));
      const text = "{ kind: rollout, name: two, product: lamp, file: f, version: '2', atOnce: 1, failedMax: 100% }";
      await pair.settle(resources.apply([{ file: 'two.yaml', text }]));
      await cluster.pass(15_000);
      const { devices } = await pair.settle(rollouts.devices('two'));
      assert.deepEqual(
        devices.map(({ device, state }) => `${device} ${state}`),
        [`lamp${prefix}/a done`, `lamp${prefix}/b failed`, `lamp${prefix}/c done`],
      );
      assert.deepEqual([checker.faults, checker.ordered, checker.repeatedOrderCount], [[], 2, 0]);
    });
  }

  it('reports each error in a document @slow', async () => {
    const site = await RolloutSite.start();
    for (const [fields, message] of [
      [{ waves: ['10%', '1%'] }, /waves.*growing/],
      [{ waves: ['0%'] }, /waves/],
      [{ timeout: '49h' }, /timeout/],
      [{ failedMax: 5 }, /failedMax.*5%/],
      [{ hours: '2:00-02:00' }, /two different times/],
      [{ timeZone: 'Mars/Olympus' }, /timeZone/],
      [{ nodes: ['a'] }, /every node/],
      [{ file: 'tenant--acme.lamp.bin' }, /file.*tenant--/],
      [{ product: 'tenant--acme.lamp' }, /product.*tenant--/],
    ] as const) {
      await assert.rejects(site.apply(fields), { code: 'invalid-options', message });
    }
  });
});
