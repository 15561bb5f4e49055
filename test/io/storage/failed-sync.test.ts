import assert from 'node:assert/strict';
import { LogRun } from '../../../src/io/storage/sim/log-run.js';

describe('a log that does not sync each record', () => {
  it('uses no life twice after a failed sync, a kill and a power failure @slow', async () => {
    for (const seed of [3091, 4399]) assert.deepEqual((await new LogRun(seed).run()).faults, []);
  });
});
