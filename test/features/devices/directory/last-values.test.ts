import assert from 'node:assert/strict';
import { startFleet } from './fleet-fixture.ts';

describe('the latest values of many devices that report often', () => {
  it('are stored after a second, so they survive the loss of their node @slow', async () => {
    const { fleet, cluster, devices } = await startFleet();
    const names = Array.from({ length: 100 }, (_, at) => `p/${at}`);
    const all = names.map((name) => fleet.connect('n2', name).publish('report', { t: 1 }));
    await cluster.pass(2000);
    for (const device of all) device.publish('report', { t: 2 });
    await cluster.pass(1500);
    cluster.kill('n2', 'reset');
    await cluster.pass(8000);
    const values = await cluster.settle(Promise.all(names.map((name) => devices.read(name))));
    assert.deepEqual(new Set(values.map(({ properties }) => properties['t'])), new Set([2]));
  }).timeout(120_000);
});
