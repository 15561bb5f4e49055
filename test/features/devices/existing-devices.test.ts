/** The files and messages of the tutorial on a simulated node, where a stop can last for hours. The package test types its commands. */
import assert from 'node:assert/strict';
import { toClusterName } from '../../../src/base/tenant-names.ts';
import { createMqttBroker } from '../../../src/features/broker/mqtt-broker.ts';
import { SimMqttClient } from '../../testing/scenarios/broker/sim-mqtt-client.ts';
import { loadDeviceProtocol } from '../../../src/features/devices/products/load-protocol.ts';
import { typeCommand } from '../../cli/sim-command.ts';
import { readNamedBlock } from '../../docs/snippets.ts';
import { settleLoading } from '../../settle-loading.ts';
import { ReceiverSite } from '../rules/receivers/receiver-site.ts';

const block = (name: string): string => readNamedBlock('docs/tutorials/existing-devices.md', name);

async function startBroker({ plant }: ReceiverSite): Promise<void> {
  const protocol = await loadDeviceProtocol([{ file: 'profile.yaml', text: block('profile.yaml') }]);
  const broker = createMqttBroker(plant.node('a'), {
    listen: '0.0.0.0:1883',
    logins: [{ kind: 'devices' }],
    devices: { protocol },
    slots: 4,
  });
  await settleLoading(plant.simulator, broker.start());
}

/** Sends what `mosquitto_pub` sends for these logins, with the present time. */
async function report({ plant }: ReceiverSite, tenant: string | undefined, users: readonly string[]): Promise<void> {
  const ts = new Date(plant.simulator.wallMs()).toLocaleString('sv-SE', { timeZone: 'Europe/Berlin' });
  const commands = block('report')
    .replaceAll(`'"$ts"'`, ts)
    .matchAll(/-i (\S+) -u (\S+) -P (\S+) -q 1 -t (\S+)[\s\\]+-m '(.*)'/g);
  for (const [, clientId = '', user = '', password = '', topic = '', payload = ''] of commands) {
    if (!users.includes(user)) continue;
    const client = new SimMqttClient(plant, {
      clientId,
      clean: true,
      username: toClusterName(tenant, user),
      password: Buffer.from(password),
    });
    client.connect('a');
    await plant.until(() => client.state === 'connected');
    client.publish(topic, payload, 1);
    await plant.until(() => client.acknowledged.has(payload));
    client.drop();
  }
}

describe('the tutorial on existing devices, with a long outage', () => {
  for (const tenant of [undefined, 'acme']) {
    it(`notifies ${tenant ?? 'the operator'} of the warm fridge, and only of the one that stays offline`, async () => {
      const site = await ReceiverSite.start();
      const { plant, posted } = site;
      await site.apply(
        "{ kind: tenant, name: acme, deviceProtocols: true, allowedOrigins: ['http://127.0.0.1:9000'] }",
      );
      await startBroker(site);
      const sources = Array.from(['fridge.yaml', 'staff.yaml'], (file) => ({
        file,
        text: block(file),
        ...(tenant !== undefined && { tenant }),
      }));
      assert.equal((await settleLoading(plant.simulator, plant.resources.apply(sources))).warnings, undefined);
      await plant.pass(6000);
      const fleet = block('fleet.csv')
        .replace('1O', '10')
        .replaceAll(/fridge|gateway/g, (product) => toClusterName(tenant, product));
      const [header, ...rows] = fleet.split('\n');
      // A simulated command cannot send its rows side by side.
      for (const row of rows) {
        await typeCommand(plant, 'scalebus device import fleet.csv', { 'fleet.csv': `${header}\n${row}` });
      }
      await report(site, tenant, ['fridge/f1', 'gateway/g1']);
      await plant.pass(5000);
      assert.deepEqual(
        posted.map(({ text }) => text.split('\n')[0]),
        [block('message')],
      );

      await settleLoading(plant.simulator, plant.stop('a'));
      await plant.pass(2 * 3_600_000);
      await site.add('a');
      await startBroker(site);
      await plant.pass(8000);
      for (let round = 0; round < 12; round += 1) {
        await report(site, tenant, ['gateway/g1']);
        await plant.pass(10_000);
      }
      assert.deepEqual(site.changesAt('/alarms'), ['f2 raised', 'f1 raised']);
      assert.match(posted[1]?.text ?? '', /^Dairy, north: silent.*\noffline raised \(warning\): fridge\/f1,/);
    });
  }
});
