import assert from 'node:assert/strict';
import { loadDeviceProtocol } from '../../../../src/features/devices/products/load-protocol.ts';
import { DeviceSite } from './device-site.ts';

describe('the device list of a bridge', () => {
  it('takes a device offline that it no longer lists, until it lists it again', async () => {
    const site = await new DeviceSite(['n1'], await loadDeviceProtocol('zigbee2mqtt')).start();
    const bridge = await site.connect('n1');
    const list = async (...names: string[]): Promise<readonly string[]> => {
      await site.say(
        bridge,
        'zigbee2mqtt/bridge/devices',
        names.map((name) => ({ friendly_name: name, type: 'Router' })),
      );
      const { devices } = await site.cluster.settle(site.cluster.node('n1').devices.list({ state: 'online' }));
      return devices.map(({ device }) => device.replace('zigbee2mqtt/', ''));
    };
    await site.say(bridge, 'zigbee2mqtt/bridge/state', 'online');
    assert.deepEqual(await list('lamp', 'plug', 'door'), ['bridge', 'door', 'lamp', 'plug']);
    await site.say(bridge, 'zigbee2mqtt/lamp', { state: 'ON' });
    assert.deepEqual(await list('door'), ['bridge', 'door']);
    assert.deepEqual(await list('lamp'), ['bridge', 'lamp']);
  });
});
