import assert from 'node:assert/strict';
import { every } from '../../../src/base/time/every.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

describe('a periodic task', () => {
  it('runs until it is cancelled, from outside or by itself', () => {
    const clock = new Simulator({ seed: 1 });
    const start = clock.now();
    const runs: string[] = [];
    const cancelSlow = every(clock, 100, () => runs.push(`slow ${clock.now() - start}`));
    const cancelFast = every(clock, 30, () => {
      if (runs.push(`fast ${clock.now() - start}`) === 2) cancelFast();
    });
    clock.run(250);
    cancelSlow();
    clock.run(1000);
    assert.deepEqual(runs, ['fast 30', 'fast 60', 'slow 100', 'slow 200']);
  });
});
