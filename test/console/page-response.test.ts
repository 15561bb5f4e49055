import assert from 'node:assert/strict';
import { setImmediate as settle } from 'node:timers/promises';
import { throttlePage } from '../../src/console/page-response.ts';
import { TurnClock } from '../io/transport/turn-clock.ts';

describe('requests that wait for the page', () => {
  for (const [outcome, load] of [
    ['is loaded', async () => new Map()],
    ['has failed', () => Promise.reject(new Error('no page'))],
  ] as const) {
    it(`resume over several event loop turns when it ${outcome}, and later ones do not wait`, async () => {
      const clock = new TurnClock();
      const page = throttlePage(clock, load);
      let count = 0;
      const askMany = async (): Promise<void> => {
        for (let left = 100; left > 0; left -= 1) void Promise.allSettled([page()]).then(() => (count += 1));
        await settle();
      };
      await askMany();
      assert.equal(count, 8);
      await askMany();
      assert.equal(count, 108);
      clock.turnsUntilAsleep(1);
      await settle();
      assert.equal(count, 200);
    });
  }
});
