import assert from 'node:assert/strict';
import { SimFleet } from '../../../testing/scenarios/devices/sim-fleet.ts';
import { settleLoading } from '../../../settle-loading.ts';
import { Plant } from '../../../state/resources/plant.ts';

describe('a deleted reading', () => {
  it('is replaced as the latest value by the previous reading, until the next report @slow', async () => {
    const plant = await Plant.of({ a: { data: 'data' } });
    const settle = <T>(work: Promise<T>): Promise<T> => settleLoading(plant.simulator, work);
    await settle(plant.resources.apply([{ file: 'f', text: '{ kind: history, name: all }' }]));
    const node = plant.node('a');
    const fleet = new SimFleet(plant);
    await settleLoading(plant.simulator, fleet.open(node));
    const device = fleet.connect('a', 'p/a');
    const report = async (values: object) => {
      device.publish('report', { ...values });
      await plant.pass(100);
      return settle(node.devices.read('p/a'));
    };
    await plant.pass(5000);
    const first = await report({ t: 1, m: { a: 1, b: 1 } });
    const { t: time = 0 } = (await report({ t: 999, m: { a: 999, b: 2 }, once: 999, kept: 2 })).timesMs;
    await settle(node.history.removeRange({ device: 'p/a', time, properties: ['t', 'm.a', 'once'] }));
    for (const waitMs of [0, 60_000]) {
      await plant.pass(waitMs);
      assert.deepEqual(await settle(node.devices.read('p/a')), {
        properties: { t: 1, m: { a: 1, b: 2 }, kept: 2 },
        timesMs: { t: first.timesMs['t'], m: time, kept: time },
      });
    }
    assert.deepEqual((await report({ t: 3, once: 3 })).properties, { t: 3, m: { a: 1, b: 2 }, once: 3, kept: 2 });
  });
});
