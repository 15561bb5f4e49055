import assert from 'node:assert/strict';
import { Simulator } from '../src/testing/simulator.ts';
import { settleLoading } from './settle-loading.ts';

describe('settleLoading', () => {
  it('lets no simulated time pass while a module is imported', async () => {
    const simulator = new Simulator({ seed: 1 });
    const startMs = simulator.now();
    const importing = import('./any-character.ts').then(() => import('./fuzz-runs.ts')).then(() => simulator.now());
    assert.equal(await settleLoading(simulator, importing), startMs);
  });
});
