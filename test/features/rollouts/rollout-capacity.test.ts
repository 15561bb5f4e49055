import assert from 'node:assert/strict';
import { countCapacity, weightOf } from '../../../src/features/rollouts/rollout-capacity.ts';

describe('features/rollouts/rollout-capacity', () => {
  it('weighs a name by its stored size in bytes', () => {
    const names = ['x'.repeat(100), 'x'.repeat(101), '"'.repeat(100), '\u6E29'.repeat(100)];
    assert.deepEqual(names.map(weightOf), [1, 2, 2, 3]);
  });

  it('tracks capacity separately for the operator, each tenant and all tenants together', () => {
    const weights = { own: 150_000, a: 19_000, b: 20_000, c: 20_000, d: 20_000, e: 16_000 };
    const nameOf = (owner: string): string => (owner === 'own' ? 'r' : `tenant--${owner}.r`);
    const rollouts = Object.entries(weights).map(([owner, weight]) => ({ weight, settings: { name: nameOf(owner) } }));
    assert.deepEqual(
      ['own', 'a', 'b', 'new'].map((owner) => countCapacity(nameOf(owner), rollouts)),
      [50_000, 1000, 0, 5000],
    );
  });
});
