import assert from 'node:assert/strict';
import { findLargestShare, report, SimPlant, subtractCounts } from '../../bench/work/sim-plant.ts';
import type { SimMqttClient } from '../testing/scenarios/broker/sim-mqtt-client.ts';

describe('six nodes with a history of six partitions', () => {
  it('share the work of connects and reports, and send an offline event to one partition @slow', async () => {
    const plant = new SimPlant(6, { mqttSlots: 128, deviceSlots: 128 });
    const { cluster } = plant;
    await plant.start(6);
    await cluster.pass(45_000);
    const devices = plant.createDevices(240);
    const connect = (device: SimMqttClient, at: number): void => device.connect(`n${at % 6}`);
    for (const act of [connect, report]) {
      const before = plant.count();
      for (const [at, device] of devices.entries()) {
        act(device, at);
        await cluster.pass(3);
      }
      await cluster.until(() => devices.every(({ state, openCount }) => state === 'connected' && openCount === 0));
      const { events, syncs } = subtractCounts(plant.count(), before);
      assert.ok(findLargestShare(events) < 1.5 && findLargestShare(syncs) < 1.5, JSON.stringify({ events, syncs }));
    }
    const { bus } = cluster.node('n0');
    // One member of this group of the device directory gets the event too.
    const options = { exceptGroups: ['scalebus.devices'] };
    const receipts = devices.map(({ clientId }) => bus.publish(`/device/boiler/${clientId}/offline`, {}, options));
    assert.equal(Math.max(...receipts.map(({ nodes }) => nodes)), 1);
  });

  it('share the syncs for the devices that go offline at different nodes @slow', async () => {
    const plant = new SimPlant(6, { mqttSlots: 128, deviceSlots: 128 });
    const { cluster } = plant;
    await plant.start(6);
    await cluster.pass(45_000);
    const devices = plant.createDevices(240);
    for (const [at, device] of devices.entries()) device.connect(`n${at % 6}`);
    await cluster.pass(5000);
    const before = plant.count();
    // The nodes lose their first devices at different times, so that only the wall clock can align their batches.
    for (const device of devices) {
      device.drop();
      await cluster.pass(13);
    }
    await cluster.pass(3000);
    const syncs = subtractCounts(plant.count(), before).syncs.reduce((sum, count) => sum + count) / devices.length;
    // They are 5.8, and 7.9 if each node sends its batches at times of its own.
    assert.ok(syncs < 6.5, `${syncs} syncs for a disconnect`);
  });
});
