import assert from 'node:assert/strict';
import type { SimMqttClient } from '../../../testing/scenarios/broker/sim-mqtt-client.ts';
import { loadDeviceProtocol } from '../../../../src/features/devices/products/load-protocol.ts';
import { watchTopics } from '../../devices/directory/fleet-fixture.ts';
import { DeviceSite } from './device-site.ts';

/** A restart forgets what the protocol has in memory, so the second life gets another one. */
async function start(name: string) {
  const [first, second] = [await loadDeviceProtocol(name), await loadDeviceProtocol(name)];
  let present = first;
  const protocol = new Proxy(first, {
    get: (_first, key): unknown => {
      const member: unknown = Reflect.get(present, key);
      return typeof member === 'function'
        ? (...args: unknown[]): unknown => Reflect.apply(Reflect.get(present, key), present, args)
        : member;
    },
  });
  const site = new DeviceSite(['n1'], protocol);
  const { brokers, cluster } = site;
  await brokers.start(['n1'], '', { data: 'data' });
  await cluster.pass(7000);
  const retain = async (client: SimMqttClient, topic: string, value: unknown): Promise<void> => {
    client.publish(topic, JSON.stringify(value), 1, { retain: true });
    await cluster.pass(2000);
  };
  const restart = async (how: 'stop' | 'kill'): Promise<void> => {
    if (how === 'stop') await cluster.settle(cluster.stop('n1'));
    else cluster.kill('n1', 'reset');
    present = second;
    await brokers.start(['n1'], '', { data: 'data' });
  };
  return { site, cluster, retain, restart };
}

for (const how of ['stop', 'kill'] as const) {
  describe(`retained messages after a ${how} of the node`, () => {
    it('bring the children of a bridge back online with it, unless their availability says otherwise', async () => {
      const { site, cluster, retain, restart } = await start('zigbee2mqtt');
      const first = await site.connect('n1');
      await retain(first, 'zigbee2mqtt/bridge/state', { state: 'online' });
      await retain(first, 'zigbee2mqtt/hall/door/availability', { state: 'offline' });
      const list = ['lamp', 'hall/door'].map((name) => ({ friendly_name: name, type: 'Router' }));
      await retain(first, 'zigbee2mqtt/bridge/devices', list);
      await restart(how);
      const events = watchTopics(cluster.node('n1'), '/device/*/*/online');
      const bridge = await site.connect('n1', ['zigbee2mqtt/+/set']);
      await retain(bridge, 'zigbee2mqtt/bridge/state', { state: 'online' });
      assert.deepEqual(
        events.map(({ device }) => device),
        ['bridge', 'lamp'],
      );
      await cluster.settle(cluster.node('n1').devices.command('zigbee2mqtt/lamp', 'state', 'ON', { wait: 'sent' }));
      await cluster.pass(100);
      assert.deepEqual(bridge.payloads, ['{"state":"ON"}']);
    });

    it('turn the first state of a sensor into a report, using only its own announcement', async () => {
      const { site, cluster, retain, restart } = await start('homeassistant');
      for (const clientId of ['cellar', 'stranger']) {
        const config = { name: clientId, state_topic: 'cellar/t', device: { identifiers: ['cellar'] } };
        await retain(await site.connect('n1', [], { clientId }), `homeassistant/sensor/${clientId}/config`, config);
      }
      await restart(how);
      const reports = watchTopics(cluster.node('n1'), '/device/*/*/message/property/report');
      await site.say(await site.connect('n1', [], { clientId: 'cellar' }), 'cellar/t', '12.75');
      await cluster.pass(2000);
      assert.deepEqual(
        reports.map(({ properties }) => properties),
        [{ cellar: 12.75 }],
      );
    });
  });
}
