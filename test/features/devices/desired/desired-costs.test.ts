import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { converge } from '../../../../bench/devices/converge.ts';
import { OwnedRecords } from '../../../../src/features/devices/directory/owned-records.ts';
import { SimFleet } from '../../../testing/scenarios/devices/sim-fleet.ts';
import { DesiredCache } from '../../../../src/features/devices/desired/desired-cache.ts';
import { reconcilerLimits } from '../../../../src/features/devices/desired/desired-reconciler.ts';
import { SimCluster } from '../../../../src/testing/sim-cluster.ts';
import { stateOf, Thing } from './desired-fixture.ts';

const hourMs = 3_600_000;

async function startOne(): Promise<SimFleet> {
  const cluster = new SimCluster(1, ['n1']);
  const fleet = new SimFleet(cluster);
  await cluster.settle(fleet.start('n1'));
  await cluster.settle(cluster.node('n1').devices.want('p/*', { on: true }));
  return fleet;
}

describe('the cost of desired state', function costs() {
  this.timeout(120_000);
  const usual = { ...reconcilerLimits };
  afterEach(() => {
    Object.assign(reconcilerLimits, usual);
    mock.restoreAll();
  });

  it('is one write per device with the label, within the memory limits, and nothing afterwards @slow', async () => {
    // The limits are as far below this number of devices as the real ones are below a large fleet.
    Object.assign(reconcilerLimits, { writesMax: 8, readyMax: 32, waitingMax: 16 });
    const result = await converge(600, 8);
    const { inSync, writes, openMax, waitingMax, waitingAtEnd, quietCallbacks } = result;
    assert.deepEqual({ inSync, writes, waitingAtEnd }, { inSync: 600, writes: 600, waitingAtEnd: 0 });
    assert.ok(openMax <= 3 * 8 && waitingMax > 0 && waitingMax <= 8 + 32 + 2 * 16, JSON.stringify(result));
    assert.ok(quietCallbacks[1] - quietCallbacks[0] < 150, JSON.stringify(result));
  });

  it('includes no reads of foreign records when a tenant changes its values', async () => {
    const { cluster } = await startOne();
    const node = cluster.node('n1');
    const names = ['p/a', 'tenant--acme.p/a', 'tenant--zeta.p/a'];
    for (const name of names) await cluster.settle(node.devices.put(name));
    await cluster.pass(3000);
    const reading = mock.method(OwnedRecords.prototype, 'read');
    const listRead = async (...targets: readonly string[]): Promise<unknown> => {
      reading.mock.resetCalls();
      await cluster.settle(Promise.all(targets.map((target) => node.devices.want(target, { on: targets.length }))));
      await cluster.pass(100);
      return [...new Set(reading.mock.calls.map(({ arguments: [name] }) => name))].toSorted();
    };
    assert.deepEqual(await listRead('tenant--acme.p/*'), ['tenant--acme.p/a']);
    assert.deepEqual(await listRead('p/*', 'tenant--zeta.p/*'), ['p/a', 'tenant--zeta.p/a']);
  });

  it('is spread over event loop turns in lists and counts, if each device merges many large labels @slow', async () => {
    const { cluster } = await startOne();
    const { devices } = cluster.node('n1');
    const labels = Object.fromEntries(Array.from({ length: 16 }, (_, at) => [`l${at}`, 'x']));
    for (const label of Object.keys(labels)) await cluster.settle(devices.want(`${label}=x`, { a: 'x'.repeat(4000) }));
    const add = async (name: string): Promise<void> => {
      await devices.put(name, { labels });
      await devices.want(name, { name });
    };
    // They are more than the goals that a node keeps.
    await cluster.settle(Promise.all(Array.from({ length: 300 }, (_, at) => add(`p/d${at}`))));
    await cluster.pass(3000);
    const decoding = mock.method(DesiredCache.prototype, 'find');
    let most = 0;
    cluster.simulator.mark = () => {
      most = Math.max(most, decoding.mock.callCount());
      decoding.mock.resetCalls();
    };
    assert.equal((await cluster.settle(devices.count({ wanted: 'pending' }))).unknown, 300);
    assert.equal((await cluster.settle(devices.list({ limit: 1000 }))).devices.length, 300);
    assert.ok(most > 0 && most <= 4 * 17, String(most));
  });

  it('is few writes for devices that keep rejecting, ignoring or reverting the value @slow', async () => {
    Object.assign(reconcilerLimits, { waitingMax: 3 });
    const fleet = await startOne();
    const { cluster } = fleet;
    const things = (['refuse', 'refuse', 'forget', 'ignore', 'obey'] as const).map((manner, at) =>
      Thing.connect(fleet, 'n1', `p/d${at}`, manner),
    );
    for (let second = 0; second < 3 * 3600; second += 20) {
      await cluster.pass(20_000);
      for (const thing of things) thing.publish('report', { on: false });
    }
    // The pauses reach their end after 9 writes, and are then from half an hour to an hour.
    for (const { clientId, writes } of things) {
      assert.ok(writes.length >= 10 && writes.length <= 15, `${clientId}: ${writes.length}`);
    }
    assert.equal(await stateOf(cluster, 'p/d0'), 'refused');
    for (const thing of things.slice(0, 4)) thing.manner = 'obey';
    assert.equal(await stateOf(cluster, 'p/d0', hourMs + reconcilerLimits.lateMs), 'in-sync');
  });

  it('is one write a minute for a device that restarts at each write @slow', async () => {
    const fleet = await startOne();
    let writes = 0;
    for (let second = 0; second < 600; second += 1) {
      const thing = Thing.connect(fleet, 'n1', 'p/a', 'ignore');
      await fleet.cluster.pass(1000);
      thing.close('lost');
      writes += thing.writes.length;
    }
    assert.ok(writes >= 10 && writes <= 15, String(writes));
  });
});
