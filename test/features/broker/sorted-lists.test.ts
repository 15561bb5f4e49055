import assert from 'node:assert/strict';
import { BrokerPeers } from '../../../src/features/broker/cluster/broker-peers.ts';
import type { SimBrokers } from '../../testing/scenarios/broker/sim-brokers.ts';
import { SimMqttClient } from '../../testing/scenarios/broker/sim-mqtt-client.ts';
import { collect } from '../devices/directory/fleet-fixture.ts';
import { connect, numbers, startBrokers } from './cluster-fixture.ts';

describe('the lists of a broker', () => {
  const ids = numbers(30).toSorted();
  const topics = numbers(1700)
    .map((number) => `t/${number}`)
    .toSorted();
  // oxlint-disable-next-line typescript/unbound-method -- it is put back, and called with its object
  const { request: ask } = BrokerPeers.prototype;
  let brokers: SimBrokers;

  before(async () => {
    brokers = await startBrokers();
    const clients = ids.map((clientId, at) => new SimMqttClient(brokers.cluster, { clientId, clean: at % 2 === 0 }));
    for (const client of clients.slice(1)) client.connect('b');
    const first = await connect(brokers, 'a', clients[0] ?? assert.fail());
    for (const topic of topics) first.publish(topic, 'x', 0, { retain: true });
    await brokers.cluster.pass(500);
  });

  afterEach(() => {
    BrokerPeers.prototype.request = ask;
  });

  /** Returns the requests for lists, as they are made. `silent` responds to none of them. */
  function watchRequests(silent?: string): string[] {
    const asked: string[] = [];
    BrokerPeers.prototype.request = function watch(this: BrokerPeers, node, request) {
      const isList = request.kind === 'sessions' || request.kind === 'messages';
      if (isList || request.kind === 'commands') asked.push(`${request.kind} ${node}`);
      return isList && node === silent ? Promise.resolve(undefined) : ask.call(this, node, request);
    };
    return asked;
  }

  for (const silent of [undefined, 'c']) {
    it(`are sorted and can continue after any item${silent === undefined ? '' : ', also if a node does not respond'}`, async () => {
      watchRequests(silent);
      const { admin } = brokers.broker('a');
      for (const from of [0, 17]) {
        const clients = await brokers.cluster.settle(collect(admin.clients(undefined, ids[from - 1])));
        const retained = await brokers.cluster.settle(collect(admin.retained('t/+', topics[from - 1])));
        assert.deepEqual(
          clients.map(({ clientId }) => clientId),
          ids.slice(from),
        );
        assert.deepEqual(
          retained.map(({ topic }) => topic),
          topics.slice(from),
        );
      }
    });
  }

  it('query each node once per page', async () => {
    const asked = watchRequests();
    const { admin } = brokers.broker('a');
    await brokers.cluster.settle(collect(admin.clients()));
    await brokers.cluster.settle(admin.retained('#').next());
    assert.deepEqual(
      asked.toSorted(),
      ['messages', 'sessions'].flatMap((kind) => ['a', 'b', 'c'].map((node) => `${kind} ${node}`)),
    );
  });
});
