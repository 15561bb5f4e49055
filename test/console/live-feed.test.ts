import assert from 'node:assert/strict';
import type { Access } from '../../src/cluster/access/api.ts';
import { Caller } from '../../src/node/logins/caller.ts';
import type { ClusterSample } from '../../src/console/cluster-sample.ts';
import { LiveFeed } from '../../src/console/live-feed.ts';
import { CancelSource } from '../../src/base/cancel.ts';
import { createLocalBus } from '../../src/index.ts';
import { Simulator } from '../../src/testing/simulator.ts';

describe('the live feeds of several viewers', () => {
  it('serialize the value of an event once, and again after a change', () => {
    const clock = new Simulator({ seed: 1 });
    const bus = createLocalBus({ clock, random: clock.random });
    const caller = new Caller({ name: 'ann', mayChange: true }, {} as Access);
    const request = { topics: ['/a'], sample: false, eventsPerSecond: 10, search: '', caller };
    const sent: unknown[] = [];
    for (let count = 0; count < 3; count += 1) {
      const feed = new LiveFeed({ bus, clock, sample: {} as ClusterSample }, request, (text) => sent.push(text) > 0);
      void feed.run(new CancelSource());
    }
    let writings = 0;
    const value = { toJSON: () => ['x'.repeat(2000), (writings += 1)] };
    bus.publish('/a', value, { headers: { unit: 'K' } });
    bus.publish('/a', value);
    assert.equal(writings, 2);
    assert.deepEqual(sent, [sent[0], sent[0], sent[0], sent[3], sent[3], sent[3]]);
  });
});
