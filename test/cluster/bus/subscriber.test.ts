import assert from 'node:assert/strict';
import { SharedEvent } from '../../../src/cluster/bus/event.ts';
import { Barrier } from '../../../src/cluster/bus/barrier.ts';
import { resolveSubscribeOptions } from '../../../src/cluster/bus/subscribe-options.ts';
import { Subscriber } from '../../../src/cluster/bus/subscriber.ts';
import { createSubscriptionFilter } from '../../../src/cluster/bus/subscription-filter.ts';
import type { EventHandler, SubscribeOptions } from '../../../src/cluster/bus/api.ts';
import { Simulator } from '../../../src/testing/simulator.ts';
import { QueueBudget } from '../../../src/cluster/bus/queue-budget.ts';

describe('bus/subscriber', () => {
  it('reports capacity, idleness and progress when a gate opens and its handler returns synchronously', () => {
    const subscriber = createSubscriber(() => undefined, { overflow: 'block', queueMax: 1, concurrencyMax: 1 });
    const log: string[] = [];
    subscriber.state.onProgress = () => void log.push('progress');
    const before = new Barrier();
    for (let count = 0; count < 2; count += 1) assert.equal(subscriber.offer(createEvent(), before), true);
    assert.equal(subscriber.hasCapacity, false);
    subscriber.whenCapacity(() => void log.push('room'));
    subscriber.whenIdle(() => void log.push('idle'));
    before.settle(true);
    assert.equal(subscriber.handled, 2);
    assert.deepEqual(log.slice(0, 3), ['room', 'idle', 'progress']);
  });

  it('handles queued events one at a time and in order when a synchronous handler offers the next one', () => {
    const log: string[] = [];
    const handler: EventHandler = ({ value }) => {
      log.push(`begin ${String(value)}`);
      // When the last that waited is begun, nothing but the count of handlers holds the next one back.
      if (value === 2 || value === 3) subscriber.offer(createEvent(false, value + 1));
      log.push(`end ${String(value)}`);
    };
    const subscriber = createSubscriber(handler, { concurrencyMax: 1 });
    const before = new Barrier();
    for (const value of [1, 2]) subscriber.offer(createEvent(false, value), before);
    before.settle(true);
    assert.deepEqual(
      log,
      [1, 2, 3, 4].flatMap((value) => [`begin ${value}`, `end ${value}`]),
    );
    assert.deepEqual([subscriber.inFlight, subscriber.handled], [0, 4]);
  });

  it('is idle after the handler of its last queued event throws or stops it', () => {
    for (const fails of [true, false]) {
      const subscriber = createSubscriber(
        () => {
          if (fails) throw new Error('no');
          subscriber.stop();
        },
        { concurrencyMax: 1 },
      );
      const before = new Barrier();
      subscriber.offer(createEvent(), before);
      let isIdle = false;
      subscriber.whenIdle(() => (isIdle = true));
      before.settle(true);
      assert.deepEqual([isIdle, subscriber.inFlight], [true, 0]);
    }
  });

  it('is idle once stopped with nothing in flight, even if events were queued', () => {
    const subscriber = createSubscriber(() => undefined, {});
    subscriber.offer(createEvent(), new Barrier());
    let isIdle = false;
    subscriber.whenIdle(() => (isIdle = true));
    subscriber.stop();
    assert.deepEqual([isIdle, subscriber.dropped], [true, 1]);
  });

  it('drops and counts events that a peer sends beyond its capacity, and settles their gate', () => {
    const options = { overflow: 'block', queueMax: 1, concurrencyMax: 1 } as const;
    const subscriber = createSubscriber(() => new Promise(() => undefined), options);
    const placesMax = 100_000;
    const done = new Barrier();
    let taken = 0;
    for (let count = 0; count < placesMax; count += 1) {
      if (subscriber.offer(createEvent(true), undefined, done)) taken += 1;
    }
    assert.ok(taken < placesMax);
    assert.equal(subscriber.inFlight, taken);
    assert.deepEqual([subscriber.dropped, done.failed], [placesMax - taken, placesMax - taken]);
  });
});

function createSubscriber(handler: EventHandler, options: SubscribeOptions): Subscriber {
  const host = {
    clock: new Simulator({ seed: 1 }),
    budget: new QueueBudget(Infinity),
    onFault: () => undefined,
    onOverflow: () => undefined,
  };
  const setup = { options: resolveSubscribeOptions(options), order: 0, filter: createSubscriptionFilter('/**') };
  return new Subscriber(host, handler, setup);
}

function createEvent(isPromised = false, value = 1): SharedEvent {
  return new SharedEvent('/a', value, { headers: {}, source: 'n', expiresAt: undefined, isPromised });
}
