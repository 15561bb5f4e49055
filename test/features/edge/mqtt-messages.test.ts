import assert from 'node:assert/strict';
import { createMqttBroker } from '../../../src/features/broker/mqtt-broker.ts';
import { SimMqttClient } from '../../testing/scenarios/broker/sim-mqtt-client.ts';
import { settleLoading } from '../../settle-loading.ts';
import { EdgePair } from './edge-pair.ts';

describe('an MQTT message that crosses the link of an edge @slow', () => {
  for (const [from, to] of [
    ['edge', 'hub'],
    ['hub', 'edge'],
  ] as const) {
    it(`reaches each kind of subscriber once, although both sides have a broker: ${from} to ${to}`, async () => {
      const pair = new EdgePair(6, { account: { publish: ['/mqtt/**'], subscribe: ['/mqtt/**'] } });
      const { cluster } = pair;
      await pair.start();
      for (const side of [from, to]) {
        const options = { listen: `mqtt://${side}:1883`, slots: 4, logins: [{ kind: 'anonymous' }] } as const;
        await settleLoading(cluster.simulator, createMqttBroker(cluster.node(side), options).start());
      }
      await cluster.pass(6000);
      const connect = async (side: string, client: SimMqttClient): Promise<SimMqttClient> => {
        client.connect(side);
        await cluster.pass(2000);
        return client;
      };
      const subscribe = (side: string, clientId: string, filter = 'room/+'): Promise<SimMqttClient> =>
        connect(side, new SimMqttClient(cluster, { clientId, clean: false, filters: [filter] }));
      const sender = await subscribe(from, 'sender');
      const [connected, away] = [await subscribe(to, 'connected'), await subscribe(to, 'away')];
      const shared = await subscribe(to, 'shared', '$share/workers/room/+');
      const clean = await connect(to, new SimMqttClient(cluster, { clientId: 'clean', clean: true, filters: ['#'] }));
      away.drop();
      await cluster.pass(2000);
      sender.publish('room/1', 'of a client', 1, { retain: true });
      await cluster.pass(1000);
      cluster.node(from).bus.publish('/mqtt/room/2', 'of a program', { headers: { 'mqtt-qos': '1' } });
      await cluster.pass(1000);
      await connect(to, away);
      const later = await subscribe(to, 'later');
      const both = ['of a client', 'of a program'];
      assert.deepEqual(
        [sender, clean, connected, away, shared, later].map(({ payloads }) => payloads),
        [both, both, both, both, both, ['of a client']],
      );
    });
  }
});
