import assert from 'node:assert/strict';
import { mock } from 'node:test';
import type { SubscribeOptions } from '../../../src/cluster/bus/api.ts';
import { buildPlan } from '../../../src/cluster/bus/delivery-plan.ts';
import { TopicTrie } from '../../../src/cluster/bus/machine/topic-trie.ts';
import { resolveSubscribeOptions } from '../../../src/cluster/bus/subscribe-options.ts';
import { Subscriber } from '../../../src/cluster/bus/subscriber.ts';
import { createSubscriptionFilter } from '../../../src/cluster/bus/subscription-filter.ts';
import { QueueBudget } from '../../../src/cluster/bus/queue-budget.ts';
import { SpentClock } from '../../spent-clock.ts';

const filter = createSubscriptionFilter('/a');
const host = {
  clock: new SpentClock(),
  budget: new QueueBudget(Infinity),
  onFault: () => undefined,
  onOverflow: () => undefined,
};

function subscribe(order: number, options: SubscribeOptions = {}): Subscriber {
  return new Subscriber(host, () => undefined, { options: resolveSubscribeOptions(options), order, filter });
}

const listOrders = (...all: Subscriber[]): number[] => buildPlan(all, '/a').own.plain.map(({ order }) => order);

describe('the plan of a topic', () => {
  it('inspects each of many plain subscriptions once', () => {
    const { options } = subscribe(0);
    let reads = 0;
    const get = () => {
      reads += 1;
      return options;
    };
    const all = Array.from({ length: 100 }, (_, at) => Object.defineProperty(subscribe(at), 'options', { get }));
    const { own, foreign } = buildPlan(all, '/a');
    assert.ok(reads <= 301, `${reads} reads`);
    assert.deepEqual([own.plain.length, own.receipt.local, own.tiered, foreign === own], [100, 100, false, true]);
  });

  it('does not copy the subscriptions of one topic into another set', () => {
    const trie = new TopicTrie((values: readonly Subscriber[]) => values.length);
    for (const pattern of filter.patterns) for (let at = 0; at < 100; at += 1) trie.add(pattern, subscribe(at));
    const add = mock.method(Set.prototype, 'add');
    try {
      assert.equal(trie.find('/a').match, 100);
    } finally {
      add.mock.restore();
    }
    assert.ok(add.mock.callCount() < 10);
  });

  it('sorts subscriptions by priority and age, and omits those that exclude the event', () => {
    assert.deepEqual(listOrders(subscribe(2), subscribe(1)), [1, 2]);
    assert.deepEqual(listOrders(subscribe(1, { priority: 2 }), subscribe(2, { priority: 1 })), [2, 1]);
    assert.deepEqual(listOrders(subscribe(1), subscribe(2, { local: false }), subscribe(3)), [1, 3]);
  });
});
