import assert from 'node:assert/strict';
import type { SimMqttClient } from '../../../testing/scenarios/broker/sim-mqtt-client.ts';
import { loadDeviceProtocol } from '../../../../src/features/devices/products/load-protocol.ts';
import { endOf } from '../../devices/directory/fleet-fixture.ts';
import { DeviceSite } from './device-site.ts';

const commands = 'application/+/device/+/command/+';
const down = 'application/a1/device/e1/command/down';

async function start(names: readonly string[]) {
  const site = new DeviceSite(names, await loadDeviceProtocol(['json', 'chirpstack']));
  const { brokers, cluster } = site;
  await brokers.start(names, '', { data: 'data' });
  await cluster.pass(7000);
  return {
    site,
    up: (server: SimMqttClient, id = 'e1') =>
      site.say(server, `application/a1/device/${id}/event/up`, { object: { t: 1 } }),
    send: async () => {
      const end = await cluster.settle(
        endOf(cluster.node('n1').devices.command('chirpstack/e1', 'down', { data: 'AQ==' })),
      );
      await cluster.pass(100);
      return end;
    },
  };
}

const topicsOf = ({ messages }: SimMqttClient): readonly string[] => messages.map(({ topic }) => topic);

describe('a server that acts for many devices', () => {
  it('gets each command once through a shared subscription', async () => {
    const { site, up, send } = await start(['n1', 'n2']);
    const one = await site.connect('n2', [`$share/servers/${commands}`]);
    const other = await site.connect('n1', [`$share/servers/${commands}`]);
    await up(one);
    await up(other);
    assert.equal(await send(), 'replied');
    assert.deepEqual([one, other].flatMap(topicsOf), [down]);
    assert.deepEqual([one.state, other.state], ['connected', 'connected']);
  });

  it('gets commands through a group whose members publish on other connections', async () => {
    const { site, up, send } = await start(['n1', 'n2']);
    const member = await site.connect('n2', [`$queue/${commands}`]);
    await up(await site.connect('n1'));
    assert.equal(await send(), 'replied');
    assert.deepEqual(topicsOf(member), [down]);
  });

  it('gets commands after it reconnects with a new id, and a passive subscriber gets none', async () => {
    const { site, up, send } = await start(['n1', 'n2']);
    const first = await site.connect('n1', [commands]);
    await up(first);
    first.drop();
    const listeners = [await site.connect('n1', [commands]), await site.connect('n1', ['$share/all/application/#'])];
    assert.equal(await send(), 'unreachable');
    const second = await site.connect('n2', [commands]);
    await up(second, 'e2');
    assert.equal(await send(), 'replied');
    assert.deepEqual(
      [...listeners, second].map((one) => topicsOf(one).includes(down)),
      [false, false, true],
    );
  });

  for (const how of ['stop', 'kill'] as const) {
    it(`gets commands after a ${how} of the only node, before the device sends again`, async () => {
      const { site, up, send } = await start(['n1']);
      const { cluster, brokers } = site;
      const first = await site.connect('n1', [commands], { clientId: 'server' });
      await up(first);
      await cluster.pass(3000);
      if (how === 'stop') await cluster.settle(cluster.stop('n1'));
      else cluster.kill('n1', 'reset');
      first.drop();
      await brokers.start(['n1'], '', { data: 'data' });
      const server = await site.connect('n1', [commands], { clientId: 'server' });
      await cluster.pass(5000);
      assert.equal(await send(), 'replied');
      await cluster.settle(cluster.node('n1').bus.request('/device/chirpstack/e1/command/down', { data: 'AQ==' }));
      await cluster.pass(100);
      assert.deepEqual(topicsOf(server), [down, down]);
    });
  }
});
