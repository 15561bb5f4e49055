import assert from 'node:assert/strict';
import { must } from '../../../../src/base/assert.ts';
import { SimFleet } from '../../../testing/scenarios/devices/sim-fleet.ts';
import { healthOf } from '../../../../src/host/node-health.ts';
import { hostOf } from '../../../../src/host/host-of.ts';
import { SimCluster } from '../../../../src/testing/sim-cluster.ts';

const refusal = { code: 'overloaded', message: /records of devices have nearly filled the memory/ };
const long = 'x'.repeat(3000);
const keep = { ifOffline: 'keep' } as const;

/** A node with 1 MB of memory, of which the records of p/a and p/b take 3 %. */
async function start() {
  const cluster = new SimCluster(1, ['a']);
  const fleet = new SimFleet(cluster);
  let residentBytes = 0;
  cluster.readHeap = () => ({ liveBytes: 0, limitBytes: 256e6 });
  cluster.readMemory = () => ({ residentBytes, externalBytes: residentBytes, limitBytes: 1e6 });
  await cluster.settle(fleet.start('a', { data: 'data' }));
  const { devices } = cluster.node('a');
  for (const name of ['p/a', 'p/b']) await cluster.settle(devices.put(name, { settings: { s: long.repeat(5) } }));
  const fill = (share: number): Promise<unknown> => {
    residentBytes = share * 1e6;
    return cluster.pass(2000);
  };
  return { cluster, fleet, devices, fill };
}

describe('device records that fill the memory @slow', () => {
  it('accept no further settings or commands, even after a restart, until some are removed', async () => {
    const { cluster, fleet, devices: first, fill } = await start();
    await fill(0.5);
    await cluster.settle(first.command('p/a', 'one', long, keep));
    await fill(0.65);
    await assert.rejects(cluster.settle(first.command('p/a', 'two', 1, keep)), refusal);
    cluster.kill('a', 'reset');
    await cluster.settle(fleet.start('a', { data: 'data' }));
    const { devices } = cluster.node('a');
    const hasConcern = (): boolean =>
      /records of devices/.test(JSON.stringify(healthOf(cluster.node('a')).listRaisedWarnings()));
    assert.equal((await cluster.settle(devices.get('p/a'))).kept?.length, 1);
    await cluster.pass(1000);
    await assert.rejects(cluster.settle(devices.put('p/c', { settings: { long } })), refusal);
    await cluster.settle(devices.put('p/small', { labels: { site: 'a' } }));
    await fill(0.99);
    assert.ok(hasConcern());
    await cluster.settle(devices.command('p/a', 'one', 'short', keep));
    await cluster.settle(devices.put('p/a', { secrets: { password: 'a new one' }, disabled: true }));
    await cluster.settle(devices.put('p/a', { settings: { s: long.repeat(4) } }));
    await cluster.settle(devices.remove('p/b'));
    await cluster.pass(2000);
    assert.ok(!hasConcern());
    await cluster.settle(devices.put('p/c', { settings: { long } }));
  });

  it('stop growing before the state store is full, although the machine has capacity', async () => {
    const { cluster, devices, fill } = await start();
    const { state } = must(hostOf(cluster.node('a')).storage, 'a data folder');
    assert.ok(state.size !== undefined && state.size.bytes > 30_000 && state.size.bytesMax === 2 ** 30);
    Object.defineProperty(state, 'size', { value: { bytes: 70_000, bytesMax: 100_000 } });
    await fill(0.1);
    await assert.rejects(cluster.settle(devices.put('p/c', { settings: { long } })), refusal);
    assert.equal(await cluster.settle(devices.remove('p/b')), true);
  });

  it('accept values and replies much longer, and after that still states and values that need no extra space', async () => {
    const { cluster, fleet, devices, fill } = await start();
    const kept = await cluster.settle(devices.command('p/a', 'one', long, keep));
    assert.ok(kept.status === 'kept');
    await fill(0.65);
    const device = fleet.connect('a', 'p/a').publish('report', { t: 1, note: 'short' });
    await cluster.pass(2000);
    await fill(0.9);
    device.subscribe().publish('report', { t: 2.5, note: long, further: 1 });
    assert.deepEqual(await cluster.settle(devices.result('p/a', kept.id)), { status: 'replied', output: long });
    device.close('lost');
    await cluster.pass(3000);
    assert.deepEqual((await cluster.settle(devices.read('p/a'))).properties, { t: 2.5, note: 'short' });
    assert.equal((await cluster.settle(devices.get('p/a'))).state, 'offline');
  });
});
