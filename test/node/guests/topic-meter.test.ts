import assert from 'node:assert/strict';
import { BusCore } from '../../../src/cluster/bus/bus-core.ts';
import { meteredTopicsMax, meterIdleMs, TopicMeter } from '../../../src/node/guests/topic-meter.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

describe('topic meter', () => {
  it('counts from the first read on, and lists the busiest topic first', () => {
    const { bus, meter } = makeMeter();
    bus.publish('/before', 1);
    assert.deepEqual(meter.read(), []);
    bus.publish('/a', 1);
    for (let count = 0; count < 3; count += 1) bus.publish('/b', 1);
    assert.deepEqual(meter.read(), [
      { topic: '/b', count: 3 },
      { topic: '/a', count: 1 },
    ]);
  });

  it('stops after a while without reads, and starts again from zero', async () => {
    const { bus, meter, simulator } = makeMeter();
    meter.read();
    bus.publish('/a', 1);
    assert.equal(meter.read().length, 1);
    await simulator.runUntil(() => false, meterIdleMs + 1);
    assert.equal(bus.onPublished, undefined);
    assert.deepEqual(meter.read(), []);
  });

  it('keeps a limited number of topics, and counts the others together', () => {
    const { bus, meter } = makeMeter();
    meter.read();
    for (let topic = 0; topic < meteredTopicsMax + 5; topic += 1) bus.publish(`/t/${topic}`, 1);
    assert.deepEqual(meter.read()[0], { topic: '(other topics)', count: 5 });
  });

  it('is invisible to publishers', () => {
    const { bus, meter } = makeMeter();
    meter.read();
    assert.deepEqual(bus.publish('/a', 1), { local: 0, nodes: 0, groups: 0, dropped: 0 });
    assert.deepEqual(bus.subscriptions(), []);
  });
});

function makeMeter(): { readonly simulator: Simulator; readonly bus: BusCore; readonly meter: TopicMeter } {
  const simulator = new Simulator({ seed: 1 });
  const bus = new BusCore({ clock: simulator, random: simulator.random, self: { name: 'n1', epoch: 1 } }, {});
  return { simulator, bus, meter: new TopicMeter({ bus, clock: simulator }) };
}
