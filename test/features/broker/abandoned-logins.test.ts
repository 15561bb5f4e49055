import assert from 'node:assert/strict';
import { SimMqttClient } from '../../testing/scenarios/broker/sim-mqtt-client.ts';
import { connect, otherNode, startBrokers, total } from './cluster-fixture.ts';

describe('a login that its client has abandoned', () => {
  it('does not close the next connection, even if it reaches the slot later', async () => {
    const brokers = await startBrokers();
    const { cluster } = brokers;
    const { owner } = brokers.placeOf('d');
    const slow = otherNode(owner);
    cluster.network.faults.setEdge(slow, owner, { delayMinMs: 400, delayMaxMs: 400 });
    const client = new SimMqttClient(cluster, { clientId: 'd' });
    client.connect(slow);
    await cluster.pass(50);
    client.drop();
    await connect(brokers, owner, client);
    await cluster.pass(3000);
    assert.deepEqual([client.state, total(brokers, 'takenOver')], ['connected', 0]);
  });
});
