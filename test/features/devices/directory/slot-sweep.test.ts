import assert from 'node:assert/strict';
import { SlotSweep, sweepMs } from '../../../../src/features/devices/directory/slot-sweep.js';
import { Simulator } from '../../../../src/testing/simulator.js';

/** The number of names that each second gives back. */
async function sweepAll(nameCount: number): Promise<number[]> {
  const simulator = new Simulator({ seed: 1 });
  const due = new Set<string>();
  const sweep = new SlotSweep(simulator, (name) => due.add(name));
  for (let at = 0; at < nameCount; at += 1) sweep.add(at % 1024, `${at}`);
  const counts: number[] = [];
  while (due.size < nameCount) {
    const before = due.size;
    await simulator.runAsync(1000);
    counts.push(due.size - before);
  }
  return counts;
}

describe('the sweep through the slots', () => {
  it('is done with a small fleet in a second', async () => {
    assert.deepEqual(await sweepAll(20), [20]);
  });

  it('spreads a large fleet evenly over its time', async () => {
    const counts = await sweepAll(10_240);
    assert.equal(counts.length, sweepMs / 1000);
    assert.equal(Math.max(...counts), 350);
  });

  it('gives back about 1,000 names a second at most', async () => {
    assert.equal(Math.max(...(await sweepAll(40_960))), 1000);
  });
});
