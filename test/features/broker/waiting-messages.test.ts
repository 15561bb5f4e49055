import assert from 'node:assert/strict';
import type { BrokerDevices } from '../../../src/features/broker/devices/device-view.ts';
import { BrokerFixture, message } from './broker-fixture.ts';
import type { RawClient } from './gateway/mqtt-fixture.ts';

describe('a broker whose messages wait for slow sinks', () => {
  it('reads only a few more per client above its limit, and all of them when the sinks catch up', async () => {
    const waiting: Array<(outcome: 'taken') => void> = [];
    const devices: BrokerDevices = {
      accept: (client) =>
        client.listen({
          onMessage: () => new Promise((resolve) => void waiting.push(resolve)),
          onSubscribe: () => assert.fail('no client subscribes'),
          onUnsubscribe: () => undefined,
          onClosed: () => undefined,
        }),
      findCommandFilter: () => undefined,
      reportUnreceived: () => undefined,
    };
    const fixture = await new BrokerFixture({ devices, inFlightMax: 20_000 }).start();
    const publish = async (id: string, count: number): Promise<RawClient> => {
      const client = await fixture.connect(id);
      for (let messageId = 1; messageId <= count; messageId += 1) {
        client.send({ ...message(`meter/${id}/report`, '', 1), messageId });
      }
      await client.turn(100);
      return client;
    };
    const store = async (client: RawClient): Promise<void> => {
      for (const resolve of waiting.splice(0)) resolve('taken');
      await client.turn(100);
    };

    // The messages of a client that has gone still take memory.
    (await publish('m1', 16_384)).connection.destroy();
    const late = await publish('m2', 60);
    assert.equal(waiting.length, 16_384 + 9);
    await store(late);
    assert.equal(waiting.length, 51);
    await store(late);
    assert.equal(late.packets.filter(({ cmd }) => cmd === 'puback').length, 60);
  });
});
