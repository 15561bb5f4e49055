import assert from 'node:assert/strict';
import { type DeviceServices, deviceServices } from '../../../../src/features/devices/api/device-services.ts';
import type { DeviceClient } from '../../../../src/features/devices/api/device.ts';
import { ServiceRequestHandler } from '../../../../src/features/devices/session/service-request-handler.ts';
import { extend } from '../../../../src/host/feature.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';

describe('the requests of a device', () => {
  it('are served once the code of their services can be loaded', async () => {
    const wanted = { version: 3, values: {} };
    const services: Partial<DeviceServices> = { wanted: async () => wanted };
    let loads = 0;
    const extension = extend(deviceServices, async () => {
      loads += 1;
      if (loads === 1) throw new Error('EMFILE: too many open files');
      return { createExtension: () => services };
    });
    const simulator = new Simulator({ seed: 1 });
    const handler = new ServiceRequestHandler({
      clock: simulator,
      bus: { request: () => assert.fail('no service is asked') },
      load: () => extension.load().then(() => [services]),
      loadProvisioner: () => assert.fail('no device is provisioned'),
      reportDrop: (_device, why) => assert.fail(why),
    });
    const client = { clientId: 'v1' } as DeviceClient;
    const request = () =>
      simulator.settle(handler.handle({ product: 'valve', id: 'v1' }, { kind: 'wanted' }, client, 1000), 1000);
    await assert.rejects(request(), /EMFILE/);
    assert.deepEqual([await request(), await request(), loads], [{ wanted }, { wanted }, 2]);
  });
});
