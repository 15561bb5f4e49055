import assert from 'node:assert/strict';
import { SimBrokers } from '../../testing/scenarios/broker/sim-brokers.ts';
import { connect } from './cluster-fixture.ts';

describe('the broker of a lone node with a data directory', function suite() {
  this.timeout(120_000);

  for (const qos of [1, 2] as const) {
    it(`has a queued and a retained message after a power cut right after their acknowledgement at QoS ${qos}`, async () => {
      for (const seed of [1, 2, 3]) {
        const brokers = await new SimBrokers(seed, ['a'], {}, { data: '/data' }).startAll();
        const { cluster } = brokers;
        const subscriber = await connect(brokers, 'a', { clientId: 'away', filters: ['t'] });
        subscriber.drop();
        for (const [topic, retain] of [
          ['t', false],
          ['r', true],
        ] as const) {
          const publisher = await connect(brokers, 'a', { clientId: 'p', clean: true });
          publisher.publish(topic, `on ${topic}`, qos, { retain });
          await cluster.simulator.runUntil(() => publisher.acknowledged.size === 1, 1000);
          assert.equal(publisher.acknowledged.size, 1);
          cluster.failPower('a');
          await brokers.startAll();
        }
        const { payloads, newSessionCount } = await connect(brokers, 'a', subscriber);
        assert.deepEqual([payloads, newSessionCount], [['on t'], 1]);
        assert.deepEqual((await connect(brokers, 'a', { clientId: 'late', filters: ['r'] })).payloads, ['on r']);
      }
    });
  }
});
