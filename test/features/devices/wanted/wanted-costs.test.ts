import assert from 'node:assert/strict';
import { converge } from '../../../../bench/devices/converge.js';
import { SimFleet } from '../../../../src/features/devices/sim/sim-fleet.js';
import { wantedLimits } from '../../../../src/features/devices/wanted/wanted-records.js';
import { SimCluster } from '../../../../src/testing/sim-cluster.js';
import { stateOf, Thing } from './wanted-fixture.js';

const hourMs = 3_600_000;

async function startOne(): Promise<SimFleet> {
  const cluster = new SimCluster(1, ['n1']);
  const fleet = new SimFleet(cluster);
  await cluster.settle(fleet.start('n1'));
  await cluster.settle(cluster.node('n1').devices.want('p/*', { on: true }));
  return fleet;
}

describe('the cost of wanted state', function costs() {
  this.timeout(120_000);
  const usual = { ...wantedLimits };
  afterEach(() => Object.assign(wantedLimits, usual));

  it('is one write for each device of a label, within the limits of memory, and nothing afterwards @slow', async () => {
    // The limits are as far below this number of devices as the real ones are below a large fleet.
    Object.assign(wantedLimits, { writesMax: 8, readyMax: 32, waitingMax: 16 });
    const result = await converge(600, 8);
    const { inSync, writes, openMax, waitingMax, waitingAtEnd, quietCallbacks } = result;
    assert.deepEqual({ inSync, writes, waitingAtEnd }, { inSync: 600, writes: 600, waitingAtEnd: 0 });
    assert.ok(openMax <= 3 * 8 && waitingMax > 0 && waitingMax <= 8 + 32 + 2 * 16, JSON.stringify(result));
    assert.ok(quietCallbacks[1] - quietCallbacks[0] < 150, JSON.stringify(result));
  });

  it('is few writes for devices that refuse, say nothing, or take the value back for ever @slow', async () => {
    Object.assign(wantedLimits, { waitingMax: 3 });
    const fleet = await startOne();
    const { cluster } = fleet;
    const things = (['refuse', 'refuse', 'forget', 'ignore', 'obey'] as const).map((manner, at) =>
      Thing.connect(fleet, 'n1', `p/d${at}`, manner),
    );
    for (let second = 0; second < 3 * 3600; second += 20) {
      await cluster.pass(20_000);
      for (const thing of things) thing.say('report', { on: false });
    }
    // The pauses reach their end after 9 writes, and are then from half an hour to an hour.
    for (const { clientId, writes } of things) {
      assert.ok(writes.length >= 10 && writes.length <= 15, `${clientId}: ${writes.length}`);
    }
    assert.equal(await stateOf(cluster, 'p/d0'), 'refused');
    for (const thing of things.slice(0, 4)) thing.manner = 'obey';
    assert.equal(await stateOf(cluster, 'p/d0', hourMs + wantedLimits.lateMs), 'in-sync');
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
