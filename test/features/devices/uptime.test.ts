import assert from 'node:assert/strict';
import { uptimeOf } from '../../../src/features/devices/api/uptime.js';
import { Plant } from '../../state/resources/plant.js';

describe('the uptime for devices', () => {
  it('lacks the time in which the only gateway admits nobody, also at a node without one', async () => {
    const plant = await Plant.of({ a: {}, b: {} });
    const [gateway, other] = [uptimeOf(plant.node('a')), uptimeOf(plant.node('b'))];
    gateway.addGateway();
    await plant.pass(40_000);
    assert.deepEqual([other.findDelayMs(20_000, 0), other.awaitsDevices()], [0, false]);
    const end = gateway.addOverloadCheck(() => true);
    await plant.pass(60_000);
    end();
    await plant.pass(10_000);
    assert.deepEqual([Math.round(other.findDelayMs(90_000, 0) / 10_000), other.awaitsDevices()], [6, true]);
  });
});
