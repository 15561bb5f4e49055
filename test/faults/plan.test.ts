import assert from 'node:assert/strict';
import { faults } from './faults.ts';
import { commandOf, readPlan } from './plan.ts';

describe('the plan of the fault tests', () => {
  it('has each fault once for each seed', () => {
    const names = readPlan({ FAULT_SEEDS: '2' }).trials.map(({ name }) => name);
    assert.deepEqual(names, [...Object.keys(faults), ...Object.keys(faults)]);
  });

  it('reproduces each single run from its command', () => {
    for (const trial of readPlan({ FAULT_FROM: '7', FAULT_SECONDS: '20' }).trials) {
      const variables = Array.from(
        commandOf(trial).matchAll(/(\w+)=(\S+)/g),
        ([, name = '', value]) => [name, value] as const,
      );
      assert.deepEqual(readPlan(Object.fromEntries(variables)).trials, [trial]);
    }
  });

  it('schedules runs in parallel only if each has two cores, or if FAULT_JOBS is set', () => {
    assert.deepEqual([readPlan({}, 2).jobs, readPlan({}, 4).jobs, readPlan({ FAULT_JOBS: '3' }, 2).jobs], [1, 2, 3]);
  });

  it('rejects variables that select nothing', () => {
    assert.throws(() => readPlan({ FAULT_NAMES: 'kill,flood' }), /"flood": give some of stop,kill/);
    assert.throws(() => readPlan({ FAULT_SEEDS: '0' }), /integer/);
  });
});
