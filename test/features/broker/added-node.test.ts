import assert from 'node:assert/strict';
import { SimBrokers } from '../../testing/scenarios/broker/sim-brokers.ts';
import { SimMqttClient } from '../../testing/scenarios/broker/sim-mqtt-client.ts';
import { numbers } from './cluster-fixture.ts';

describe('MQTT clients, when a node is added', () => {
  it('keep their connections, even if their sessions move', async () => {
    const brokers = new SimBrokers(1, ['a', 'b'], { slots: 4 });
    const { cluster } = brokers;
    await brokers.start(['a']);
    let admitted = 0;
    const onAdmitted = (): void => void (admitted += 1);
    const clients = numbers(12).map((clientId) => new SimMqttClient(cluster, { clientId, clean: false, onAdmitted }));
    for (const client of clients) client.connect('a');
    await cluster.until(() => admitted === 12);
    await brokers.startAll();
    await cluster.until(() => brokers.broker('b').counters.sessions > 0);
    await cluster.pass(5000);
    assert.deepEqual(
      [admitted, ...new Set(clients.map(({ state, node }) => `${state} at ${node}`))],
      [12, 'connected at a'],
    );
  });
});
