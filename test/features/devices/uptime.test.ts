import assert from 'node:assert/strict';
import { uptimeOf } from '../../../src/features/devices/api/uptime.ts';
import { Plant } from '../../state/resources/plant.ts';

describe('the uptime for devices', () => {
  it('excludes the time in which the only gateway is overloaded, except for a connected device', async () => {
    const plant = await Plant.of({ a: {}, b: {} });
    const [gateway, other] = [uptimeOf(plant.node('a')), uptimeOf(plant.node('b'))];
    gateway.addGateway();
    await plant.pass(40_000);
    assert.deepEqual([other.findDelayMs(20_000, 0, true), other.awaitsDevices()], [0, false]);
    const end = gateway.addOverloadCheck(() => true);
    await plant.pass(60_000);
    end();
    await plant.pass(10_000);
    assert.equal(Math.round(other.findDelayMs(90_000, 0, true) / 10_000), 6);
    assert.deepEqual([other.findDelayMs(90_000, 0, false), other.awaitsDevices()], [0, false]);
  });

  it('resumes an hour after the last gateway was removed', async () => {
    const plant = await Plant.of({ a: {} });
    const uptime = uptimeOf(plant.node('a'));
    const remove = uptime.addGateway();
    await plant.pass(40_000);
    remove();
    await plant.pass(3_500_000);
    assert.deepEqual([uptime.findDelayMs(20_000, 3_490_000, true) > 3_490_000, uptime.awaitsDevices()], [true, true]);
    await plant.pass(200_000);
    assert.deepEqual([uptime.findDelayMs(20_000, 3_690_000, true) > 3_690_000, uptime.awaitsDevices()], [false, false]);
  });
});
