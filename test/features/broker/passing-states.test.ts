import assert from 'node:assert/strict';
import { BrokerFixture } from './broker-fixture.ts';
import { beginStop } from './cluster-fixture.ts';

describe('an MQTT client that connects while the broker is unavailable', function moments() {
  this.timeout(120_000);

  for (const protocolVersion of [4, 5] as const) {
    it(`gets no CONNACK of version ${protocolVersion} from a broker that stops`, async () => {
      const fixture = await new BrokerFixture().start();
      await fixture.simulator.settle(fixture.broker.stop(), 5000);
      const client = await fixture.greet('late', { protocolVersion });
      const { postponed, refused } = fixture.broker.counters;
      assert.deepEqual([client.take(), client.closed, postponed, refused], [[], true, 1, 0]);
    });

    it(`gets no CONNACK of version ${protocolVersion} while the login service is down`, async () => {
      const fixture = await new BrokerFixture({ authenticate: () => Promise.reject(new Error('down')) }).start();
      const client = await fixture.greet('early', { protocolVersion });
      assert.deepEqual([client.take(), client.closed, fixture.broker.counters.postponed], [[], true, 1]);
    });
  }

  it('finds the port of a stopping node closed, while its other clients are still connected @slow', async () => {
    const { brokers, counters, stopped } = await beginStop();
    const { cluster } = brokers;
    const { connections } = cluster.network.machine('clients');
    await cluster.settle(assert.rejects(connections.dial({ host: 'a', port: 1883 }, { timeoutMs: 500 })));
    assert.notEqual(counters.clients, 0);
    await cluster.settle(stopped);
  });
});
