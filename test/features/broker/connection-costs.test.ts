import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { BrokerPeers } from '../../../src/features/broker/cluster/broker-peers.ts';
import { SimBrokers } from '../../testing/scenarios/broker/sim-brokers.ts';
import { type SimClientOptions, SimMqttClient } from '../../testing/scenarios/broker/sim-mqtt-client.ts';
import { withReplication } from '../../../src/testing/sim-cluster.ts';
import { connect, keyOf, nodes, numbers, publish, slowDown, startBrokers, total } from './cluster-fixture.ts';

/** Of all nodes and clients. Each write to a connection is one piece on the simulated network. */
function count({ cluster }: SimBrokers): readonly [writes: number, syncs: number] {
  return [cluster.network.faults.counts.pieces, nodes.reduce((sum, name) => sum + cluster.disk(name).counts.syncs, 0)];
}

describe('a fleet with persistent sessions on three nodes with replication', () => {
  it('needs few writes and syncs to connect, get a message, leave and come back @slow', async () => {
    const brokers = await startBrokers({ slots: 64 }, withReplication(nodes));
    const { cluster } = brokers;
    const devices = numbers(300).map(
      (id) => new SimMqttClient(cluster, { clientId: id, onAdmitted: (self) => self.subscribe([`cmd/${id}/#`], 1) }),
    );
    const sender = await connect(brokers, 'a', { clientId: 'sender', clean: true });
    const check = async (
      act: (device: SimMqttClient, node: string) => void,
      writesMax: number,
      syncsMax: number,
    ): Promise<void> => {
      const before = count(brokers);
      for (const [at, device] of devices.entries()) {
        act(device, nodes[at % nodes.length] ?? '');
        await cluster.pass(7);
      }
      await cluster.pass(500);
      const [writes = NaN, syncs = NaN] = count(brokers).map((now, at) => (now - (before[at] ?? 0)) / devices.length);
      assert.ok(writes < writesMax && syncs < syncsMax, `${writes} writes and ${syncs} syncs for ${String(act)}`);
    };
    // A poll for wills adds 1.3 writes to a connect, and a second round of the search for retained messages adds 4.
    await check((device, node) => device.connect(node), 29.6, 4.9);
    await check(({ clientId }) => sender.publish(`cmd/${clientId}/set`, 'on', 1), 17.9, 4.9);
    // A replicated write for each disconnect makes these 7 and 3, and withdrawing each filter by itself adds 3 writes.
    await check((device) => device.drop(), 4.2, 0.4);
    assert.equal(total(brokers, 'sessionsAway'), devices.length);
    await check((device, node) => device.connect(node), 22.4, 3.1);
    assert.ok(devices.every((one) => one.state === 'connected' && one.payloads.join() === 'on'));
  });
});

describe('a connect', () => {
  it('does not poll the owner of its slot for earlier wills if there are none @slow', async () => {
    const brokers = await startBrokers();
    const request = mock.method(BrokerPeers.prototype, 'request');
    try {
      await connect(brokers, 'a', { clientId: keyOf(brokers, 'b', 'new') });
      assert.equal(request.mock.calls.filter(({ arguments: [, { kind }] }) => kind === 'wills').length, 0);
    } finally {
      request.mock.restore();
    }
  });
});

describe('a subscription with wildcards', () => {
  // Node c searches before it has the message of node b. When the request reaches b, that has stored the message.
  for (const [when, delayMs] of [
    ['just', 100],
    ['long ago', 600],
  ] as const) {
    it(`gets a retained message that was in flight, and that a slow broker has stored ${when} @slow`, async () => {
      const brokers = await startBrokers();
      const subscriber = await connect(brokers, 'a', { clientId: 'subscriber', clean: true, filters: ['state/#'] });
      const publisher = await connect(brokers, 'b', { clientId: 'publisher', clean: true });
      await brokers.cluster.pass(1000);
      slowDown(brokers, 'b', 'c', 30);
      slowDown(brokers, 'a', 'b', delayMs);
      publisher.publish(keyOf(brokers, 'c', 'state/', 'a'), 'on', 1, { retain: true });
      await brokers.cluster.pass(10);
      // The other nodes know the filter of a repeated subscription, so its search begins immediately.
      subscriber.subscribe(['state/#'], 1);
      await brokers.cluster.pass(3000);
      assert.deepEqual(
        subscriber.messages.map(({ retain }) => retain),
        [false, true],
      );
    });
  }
});

describe('a disconnect directly before the owner of its slot', () => {
  /** Returns what a program sees of a client on node a, whose session is on node b. */
  async function leave(options: Partial<SimClientOptions>, end: (brokers: SimBrokers) => unknown): Promise<string[]> {
    const brokers = await startBrokers({}, withReplication(nodes));
    const { cluster } = brokers;
    const seen: string[] = [];
    cluster.node('c').bus.subscribe(['/mqtt-client/*/offline', '/mqtt/will'], ({ topic }) => {
      seen.push(topic.slice(topic.lastIndexOf('/') + 1));
    });
    const client = await connect(brokers, 'a', { clientId: keyOf(brokers, 'b', 'me'), filters: ['t'], ...options });
    // Begin just after a tick, so that the next one does not store the disconnect.
    await cluster.pass(105 - (cluster.network.machine('b').clock.wallMs() % 100));
    client.drop();
    await cluster.pass(30);
    assert.equal(brokers.broker('b').counters.sessionsAway, 1);
    await end(brokers);
    await cluster.pass(20_000);
    await brokers.untilStable();
    assert.deepEqual([total(brokers, 'sessionsAway'), total(brokers, 'clientsLost')], [1, 0]);
    await publish(brokers, 'c', 't', ['queued']);
    await connect(brokers, 'c', client);
    assert.deepEqual([client.payloads, client.newSessionCount], [['queued'], 1]);
    return seen.toSorted();
  }

  it('dies is learned from the node of the connection, without a second event @slow', async () => {
    assert.deepEqual(await leave({}, ({ cluster }) => cluster.kill('b', 'reset')), ['offline']);
  });

  it('dies has published its will once @slow', async () => {
    const will = { topic: 'will', payload: 'gone', qos: 1 } as const;
    assert.deepEqual(await leave({ will }, ({ cluster }) => cluster.kill('b', 'reset')), ['offline', 'will']);
  });
});

describe('a single broker that stops', () => {
  it('stores the disconnects of its clients, so that the next start does not take them for lost @slow', async () => {
    const brokers = await new SimBrokers(1, ['a'], {}, { data: '/data' }).startAll();
    const { cluster } = brokers;
    await connect(brokers, 'a', { clientId: 'me', filters: ['t'] });
    await cluster.settle(cluster.stop('a'));
    await brokers.startAll();
    await cluster.pass(20_000);
    const { sessionsAway, clientsLost } = brokers.broker('a').counters;
    assert.deepEqual([sessionsAway, clientsLost], [1, 0]);
  });
});
