import assert from 'node:assert/strict';
import { BrokerFixture, subscribed } from './broker-fixture.ts';
import { recoverReport } from '../../../src/cluster/bus/unconfirmed.ts';

const long = Array.from({ length: 70_000 }, () => 1);
const photo = new Uint8Array(2 ** 20 + 1);
const ofHall = { headers: { via: 'hall' } };

describe('a long value from an edge for MQTT clients', () => {
  it('arrives as JSON, unless it has too many bytes inside', async () => {
    const fixture = await new BrokerFixture().start();
    const client = await subscribed(fixture, 'client', { topic: '#', qos: 0 });
    for (const value of [long, { photo }, 1]) fixture.bus.publish('/mqtt/a', value, ofHall);
    await client.turn();
    assert.deepEqual(client.take(), [`publish a q0 ${JSON.stringify(long)}`, 'publish a q0 1']);
  });

  it('is not confirmed if the broker refuses it', async () => {
    const fixture = await new BrokerFixture().start();
    const confirmed = fixture.bus
      .publishConfirmed('/mqtt/a', { photo }, { ...ofHall, level: 'handled' })
      .catch(recoverReport);
    const { missing } = await fixture.simulator.settle(confirmed, 1000);
    assert.deepEqual(
      missing.map(({ why }) => why),
      ['handler-failed'],
    );
  });
});
