import assert from 'node:assert/strict';
import { mock } from 'node:test';
import timers from 'node:timers';
import type * as RealTurn from '../../src/testing/real-turn.ts';

describe('the real event loop turns of a simulation', () => {
  it('ignore fake timers that a test runner had installed at import time', async () => {
    const url = `${import.meta.resolve('../../src/testing/real-turn.ts')}?fake`;
    const fakes = [mock.method(process, 'nextTick'), mock.method(timers, 'setImmediate')];
    const { afterPromises, afterRealTurn } = (await import(url)) as typeof RealTurn;
    for (const fake of fakes) {
      fake.mock.restore();
      fake.mock.resetCalls();
    }
    await new Promise<void>((resolve) => afterPromises(() => afterRealTurn(resolve)));
    assert.deepEqual(
      fakes.map((fake) => fake.mock.callCount()),
      [0, 0],
    );
  });
});
