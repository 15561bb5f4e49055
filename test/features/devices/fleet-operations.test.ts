import assert from 'node:assert/strict';
import mqtt from 'mqtt';
import type { DeviceTablePage, FleetListeners } from '../../../src/features/devices/fleet-operations.ts';
import {
  type ClusterNode,
  createConsole,
  createMqttBroker,
  createMqttGateway,
  createNode,
} from '../../../src/index.ts';
import { everybody } from '../../console/everybody.ts';

describe('the API behind the device pages', () => {
  let node: ClusterNode;
  let url = '';
  const read = async <Answer>(path: string): Promise<Answer> =>
    (await (await fetch(`${url}api/devices/${path}`)).json()) as Answer;

  before(async () => {
    node = createNode({ port: 0, seeds: [], logger: false });
    await node.start();
    const httpConsole = createConsole(node, { listen: '127.0.0.1:0', ...everybody });
    await httpConsole.start();
    ({ url } = httpConsole);
  });
  after(() => node.stop());

  it('lists each open listener at which a plain client can connect as a device', async () => {
    const broker = createMqttBroker(node, {
      devices: true,
      listen: [
        { url: '127.0.0.1:0', advertise: 'plant.example:1883', logins: [{ kind: 'devices' }], allowAnonymous: true },
        { url: '127.0.0.1:0', mountPoint: 'hall/' },
        'ws://127.0.0.1:0',
      ],
    });
    const gateway = createMqttGateway(node, { listen: '127.0.0.1:0', authenticate: node.devices.authenticate });
    await broker.start();
    await gateway.start();
    const { listeners } = await read<FleetListeners>('listeners');
    assert.deepEqual(
      listeners.map(({ host, port, logins, protocols }) => `${host}:${port} ${logins.join()} ${protocols.join()}`),
      ['plant.example:1883 device,none json', `${gateway.address} device json`],
    );
    await Promise.all([broker.stop(), gateway.stop()]);
    assert.deepEqual(await read('listeners'), { listeners: [], missing: [], userPrefix: '' });
  });

  it('returns the selected values first, and elides long ones', async () => {
    const gateway = createMqttGateway(node, { listen: '127.0.0.1:0' });
    await gateway.start();
    const many = Object.fromEntries(Array.from({ length: 30 }, (_, index) => [`b${index}`, index]));
    const client = await mqtt.connectAsync(`mqtt://${gateway.address}`);
    await client.publishAsync('p/1/report', JSON.stringify({ ...many, a: 'x'.repeat(300), z: 0 }), { qos: 1 });
    await client.endAsync();
    await Promise.all(['p/1', 'p/2'].map((device) => node.devices.put(device)));
    const { devices, next } = await read<DeviceTablePage>('table?property=z&property=constructor&limit=1');
    const values = Object.entries(devices[0]?.values ?? {});
    assert.deepEqual([Object.fromEntries(values.slice(0, 2)), values.length, next], [{ z: 0, a: '…' }, 16, 'p/1']);
  });
});
