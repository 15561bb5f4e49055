import assert from 'node:assert/strict';
import { Simulator } from '../src/testing/simulator.js';
import { settleLoading } from './settle-loading.js';

describe('settleLoading', () => {
  it('lets no simulated time pass while a module is imported', async () => {
    const simulator = new Simulator({ seed: 1 });
    const startMs = simulator.now();
    const importing = import('./any-character.js').then(() => import('./fuzz-runs.js')).then(() => simulator.now());
    assert.equal(await settleLoading(simulator, importing), startMs);
  });
});
