import assert from 'node:assert/strict';
import { readField } from '../../../../src/base/errors.ts';
import { brokerContract } from '../../../../src/features/broker/operations.ts';
import { loadDeviceProtocol } from '../../../../src/features/devices/products/load-protocol.ts';
import { withReplication } from '../../../../src/testing/sim-cluster.ts';
import { type SimClientOptions, SimMqttClient } from '../../../testing/scenarios/broker/sim-mqtt-client.ts';
import { runRuleText } from '../../rules/cluster-rules.ts';
import { DeviceSite } from '../devices/device-site.ts';

/** An MQTT client that publishes `messages` as retained ones after each connect. */
function announcing(clientId: string, will: [string, string], messages: Record<string, string>): SimClientOptions {
  return {
    clientId,
    clean: true,
    will: { topic: will[0], payload: will[1], qos: 1, retain: true },
    onAdmitted: (client) => {
      for (const [topic, payload] of Object.entries(messages)) client.publish(topic, payload, 1, { retain: true });
    },
  };
}

function plug(id: string): SimClientOptions {
  return announcing(id, [`tele/${id}/LWT`, 'Offline'], { [`tele/${id}/LWT`]: 'Online' });
}

const fleets = {
  tasmota: { clients: ['p1', 'p2'].map((id) => plug(id)), devices: ['p1', 'p2'] },
  zigbee2mqtt: {
    clients: [
      announcing('z2m', ['zigbee2mqtt/bridge/state', 'offline'], {
        'zigbee2mqtt/bridge/state': 'online',
        'zigbee2mqtt/bridge/devices': JSON.stringify([{ friendly_name: 'lamp', type: 'Router' }]),
      }),
    ],
    devices: ['bridge', 'lamp'],
  },
};

/** Starts nodes with an offline rule, and connects the clients to node `a`. */
async function start(names: readonly string[], product: string, options: readonly SimClientOptions[], more = '') {
  const { brokers, cluster } = new DeviceSite(names, await loadDeviceProtocol(product));
  const raised: unknown[] = [];
  const rule = `name: gone
from: /device-state/${product}/{device}
each: device
alarm: { raise: 'value.state in ["offline", "silent"]'${more} }
to: /alarm`;
  const startNodes = async (some: readonly string[]): Promise<void> => {
    await brokers.start(some, '', withReplication(names.length < 3 ? ['a'] : names));
    for (const node of some.map((name) => cluster.node(name))) {
      node.bus.subscribe('/alarm', ({ value, source }) => {
        if (source === node.name && readField(value, 'change') === 'raised') raised.push(readField(value, 'key'));
      });
      await cluster.settle(runRuleText(node, rule));
    }
  };
  await startNodes(names);
  await cluster.pass(40_000);
  const clients = options.map((one) => new SimMqttClient(cluster, one));
  const connect = async (node: string): Promise<void> => {
    for (const client of clients) if (client.state === 'away') client.connect(node);
    await cluster.pass(2000);
  };
  await connect('a');
  const restart = async (): Promise<void> => {
    await cluster.settle(cluster.stop('a'));
    await startNodes(['a']);
  };
  return { cluster, clients, connect, restart, listRaised: () => raised.map(String).toSorted() };
}

describe('an offline alarm of a device with a will @slow', () => {
  for (const [product, { clients, devices }] of Object.entries(fleets)) {
    for (const names of [['a'], ['a', 'b', 'c']]) {
      it(`is raised after a restart only if the device stays away (${product}, ${names.length} nodes)`, async () => {
        const { cluster, connect, restart, listRaised } = await start(names, product, clients);
        await restart();
        await cluster.pass(10_000);
        await connect('a');
        await cluster.pass(60_000);
        assert.deepEqual(listRaised(), []);
        await restart();
        await cluster.pass(35_000);
        assert.deepEqual(listRaised(), devices);
      });
    }

    it(`is raised immediately if the device loses its connection (${product})`, async () => {
      const site = await start(['a'], product, clients);
      for (const client of site.clients) client.drop();
      await site.cluster.pass(2000);
      assert.deepEqual(site.listRaised(), devices);
    });
  }

  for (const [wait, dueMs] of [
    ['2s', 30_000],
    ['50s', 50_000],
  ] as const) {
    it(`is raised ${dueMs} ms after its node has stopped, with for: ${wait}`, async () => {
      const { cluster, listRaised } = await start(['a', 'b', 'c'], 'tasmota', [plug('p1')], `, for: ${wait}`);
      await cluster.settle(cluster.stop('a'));
      await cluster.pass(dueMs - 4000);
      assert.deepEqual(listRaised(), []);
      await cluster.pass(8000);
      assert.deepEqual(listRaised(), ['p1']);
    });
  }

  for (const returns of [true, false]) {
    it(`is ${returns ? 'not raised if it returns' : 'raised if it stays away'} after a rebalance`, async () => {
      // A device that has subscribed to its commands stays online while it moves, and any other goes offline.
      const plugs = Array.from({ length: 20 }, (_, at) =>
        Object.assign(plug(`p${at}`), { filters: at % 2 === 0 ? [`cmnd/p${at}/#`] : [] }),
      );
      const { cluster, clients, connect, listRaised } = await start(['a', 'b'], 'tasmota', plugs);
      const broker = cluster.node('b').rpc.client(brokerContract);
      const running = broker.rebalance({ waitMs: 50_000, withWills: true }, { node: 'a', timeoutMs: 60_000 });
      await cluster.pass(10_000);
      const moved = clients.filter(({ state }) => state === 'away').map(({ clientId }) => clientId);
      assert.ok(moved.length >= 2);
      if (returns) await connect('b');
      await cluster.settle(running);
      await cluster.pass(50_000);
      assert.deepEqual(listRaised(), returns ? [] : moved.toSorted());
    });
  }
});
