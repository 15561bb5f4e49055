import assert from 'node:assert/strict';
import { SimBrokers } from '../../testing/scenarios/broker/sim-brokers.ts';
import { connect } from './cluster-fixture.ts';

/** `SCALEBUS_RETAINED=1000000` runs the full size, which takes about a minute. */
const count = Number(process.env['SCALEBUS_RETAINED'] ?? 10_000);

describe('a broker with many retained messages', function many() {
  this.timeout(count * 12);

  it('delivers each of them once to a subscriber of #, in chunks @slow', async () => {
    const brokers = await new SimBrokers(1, ['a'], { slots: 256 }).startAll();
    const { cluster } = brokers;
    const { counters } = brokers.broker('a');
    for (let number = 1; number <= count; number += 1) {
      cluster
        .node('a')
        .bus.publish(`/mqtt/r/${number}`, String(number), { headers: { 'mqtt-retain': '1', 'mqtt-qos': '1' } });
      if (number % 2000 === 0) await cluster.until(() => counters.retained === number);
    }
    const reader = await connect(brokers, 'a', { clientId: 'reader', clean: true, filters: ['#'] });
    const seen = new Set<number>();
    await cluster.until(() => {
      for (const { payload } of reader.messages.splice(0)) seen.add(Number(payload.toString()));
      return seen.size === count;
    });
    // The queue of a client holds 1,000 messages, so nothing but pieces can pass without a drop.
    assert.deepEqual([counters.messagesOut, counters.droppedFull], [count, 0]);
  });
});
