import assert from 'node:assert/strict';
import { SimMqttClient } from '../../testing/scenarios/broker/sim-mqtt-client.ts';
import { withReplication } from '../../../src/testing/sim-cluster.ts';
import { Site } from '../devices/network/listeners/site.ts';

describe('a broker whose resource was deleted and rolled back', function suite() {
  this.timeout(120_000);

  for (const nodes of [['a'], ['a', 'b', 'c']]) {
    it(`resumes the session of its first client, and delivers its message, on ${nodes.length} nodes @slow`, async () => {
      const site = new Site(1, nodes);
      await site.load(Promise.all(nodes.map((name) => site.start(name, { ...withReplication(nodes), logger: false }))));
      const apply = async (commit: Promise<{ readonly revision: number }>): Promise<void> => {
        await site.load(site.resources.wait((await site.load(commit)).revision));
      };
      const client = new SimMqttClient(site, { clientId: 'me', filters: ['t'] });
      const connect = async (): Promise<unknown[]> => {
        client.connect('a');
        await site.until(() => client.state !== 'connecting');
        await site.pass(1000);
        return [client.state, client.newSessionCount];
      };
      const text = "{ kind: mqtt-broker, name: m, listen: '0.0.0.0:1883', insecure: true, slots: 4 }";
      await apply(site.resources.apply([{ file: 'broker.yaml', text }]));
      assert.deepEqual(await connect(), ['connected', 1]);
      client.publish('t', 'before', 1);
      await site.pass(1000);
      await apply(site.resources.delete(['mqtt-broker/m']));
      await site.until(() => client.state === 'away');
      await apply(site.resources.rollback());
      assert.deepEqual(await connect(), ['connected', 1]);
      client.publish('t', 'after', 1);
      await site.pass(1000);
      assert.deepEqual(client.payloads, ['before', 'after']);
    });
  }
});
