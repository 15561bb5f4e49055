import assert from 'node:assert/strict';
import type { SubscribeOptions } from '../../../src/cluster/bus/api.ts';
import { createLocalBus } from '../../../src/cluster/bus/create-local-bus.ts';
import { createLogger, type LogFields } from '../../../src/base/logger.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

describe('the warning of a full subscription', () => {
  let simulator: Simulator;
  let bus: ReturnType<typeof createLocalBus>;
  let warnings: (readonly [string, LogFields])[];

  beforeEach(() => {
    simulator = new Simulator({ seed: 1 });
    warnings = [];
    const logger = createLogger((level, text, fields) => {
      if (level === 'warn') warnings.push([text, fields]);
    });
    bus = createLocalBus({ clock: simulator, random: simulator.random, logger });
  });

  afterEach(() => bus.stop());

  for (const options of [{}, { overflow: 'block' }] as const) {
    it(`names topic and remedy at the first drop, and then once a minute, with ${JSON.stringify(options)}`, async () => {
      subscribeStuck({ id: 'mailer', ...options });
      publish(2);
      assert.equal(warnings.length, 0);
      publish(100);
      await simulator.runAsync(60_000);
      publish(100);
      assert.deepEqual(
        warnings.map(([, fields]) => fields),
        [1, 101].map((dropped) => ({ topic: '/order/7', subscription: 'mailer', dropped })),
      );
      assert.match(warnings[0]?.[0] ?? '', /drops events: .*queueMax/);
    });
  }

  it('is not logged if the program has chosen a drop policy or listens for drops', () => {
    const policies = ['drop-oldest', 'drop-newest', 'latest'] as const;
    const chosen = [...policies.map((overflow) => ({ overflow })), { onDropped: () => undefined }];
    const subscriptions = chosen.map((options) => subscribeStuck(options));
    publish(3);
    assert.deepEqual([subscriptions.map(({ stats }) => stats.dropped), warnings], [[1, 1, 1, 1], []]);
  });

  it('is not logged for events that are still queued when a subscription stops', () => {
    const subscription = subscribeStuck({});
    publish(2);
    subscription.stop();
    assert.deepEqual([subscription.stats.dropped, warnings], [1, []]);
  });

  it('is rate-limited across all subscriptions', () => {
    for (let count = 0; count < 100; count += 1) subscribeStuck({});
    publish(3);
    assert.equal(warnings.length, 20);
  });

  function subscribeStuck(options: SubscribeOptions): ReturnType<typeof bus.subscribe> {
    return bus.subscribe('/order/*', () => new Promise(() => undefined), {
      concurrencyMax: 1,
      queueMax: 1,
      ...options,
    });
  }

  function publish(events: number): void {
    for (let count = 0; count < events; count += 1) bus.publish('/order/7', count);
  }
});
