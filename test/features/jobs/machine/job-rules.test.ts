import assert from 'node:assert/strict';
import { JobQueue, type RunHead, toHead } from '../../../../src/features/jobs/machine/job-queue.ts';
import { assignRuns } from '../../../../src/features/jobs/machine/job-rules.ts';
import { createRun } from '../../../../src/features/jobs/machine/run-records.ts';

class CountingQueue extends JobQueue {
  reads = 0;

  override findReady(count: number): readonly RunHead[] {
    const runs = super.findReady(count);
    this.reads += runs.length;
    return runs;
  }
}

describe('assignRuns', () => {
  it('keeps the order, and does not scan all runs that wait to be retried in isolation', () => {
    const queue = new CountingQueue();
    for (let order = 1999; order >= 0; order -= 1) {
      const key = String(order);
      const record = { ...createRun(key, undefined), attempt: order < 1000 ? 2 : order % 2 };
      queue.set(toHead(record, { key, version: 1, order, claim: undefined, size: 1, body: 1 }));
    }
    const assigned = assignRuns(queue, [['a', 4]], String, {
      countMax: 4,
      takeoversMax: 5,
      isolatedWorkers: new Set(),
    });
    assert.deepEqual([assigned.get('a')?.map(({ order }) => order), queue.reads], [[0, 1000, 1001, 1002], 12]);
  });
});
