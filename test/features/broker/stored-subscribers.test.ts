import assert from 'node:assert/strict';
import { StoredSubscribers } from '../../../src/features/broker/cluster/stored-subscribers.ts';
import type { StoredSubscriber } from '../../../src/features/broker/machine/slot/slot-host.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

function createSubscriber(session: object = {}): StoredSubscriber {
  return { slot: 0, session, subscription: {}, isEnded: false } as StoredSubscriber;
}

describe('the filters of all slots', () => {
  it('stop matching immediately, and are removed from the tree later', () => {
    const sim = new Simulator({ seed: 1 });
    const subscribers = new StoredSubscribers(sim);
    for (const length of [1000, 1]) {
      const all = Array.from({ length }, () => createSubscriber());
      for (const one of all) subscribers.add('a', one);
      assert.equal(subscribers.find('a').length, length);
      for (const one of all) subscribers.delete('a', one);
      assert.deepEqual(subscribers.find('a'), []);
      assert.ok(sim.run(0) >= length / 500);
      assert.deepEqual(subscribers.find('a'), []);
    }
  });

  it('are searched once for a topic, until a subscription changes', () => {
    const subscribers = new StoredSubscribers(new Simulator({ seed: 1 }));
    const counts = (): number[] => subscribers.find('a/b').map(({ subscriptions }) => subscriptions.length);
    const session = {};
    const first = createSubscriber(session);
    subscribers.add('a/b', first);
    assert.equal(subscribers.find('a/b'), subscribers.find('a/b'));
    subscribers.add('a/+', createSubscriber(session));
    assert.deepEqual(counts(), [2]);
    subscribers.delete('a/b', first);
    assert.deepEqual(counts(), [1]);
  });

  it('cache no result with many sessions or a long topic', () => {
    const subscribers = new StoredSubscribers(new Simulator({ seed: 1 }));
    const long = 'a'.repeat(1000);
    assert.notEqual(subscribers.find(long), subscribers.find(long));
    for (let count = 0; count < 5; count += 1) subscribers.add('#', createSubscriber());
    assert.notEqual(subscribers.find('a'), subscribers.find('a'));
  });
});
