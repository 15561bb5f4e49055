import assert from 'node:assert/strict';
import { LogRun } from '../../../src/io/storage/sim/log-run.js';
import { sleep } from '../../../src/core/time/waiting.js';
import { SimFolder } from './sim-folder.js';

describe('a log whose disk fails for a long time', () => {
  it('leaves no files of its attempts, and goes on', async () => {
    const sim = new SimFolder();
    const { simulator, disk } = sim;
    const run = async (): Promise<void> => {
      const log = await (await sim.open()).logs.open('a', { durability: 'synced' });
      const store = async (): Promise<number> => {
        const sequence = log.append({ topic: 't', value: new Uint8Array(100_000) });
        await log.stored();
        return sequence;
      };
      await store();
      disk.faults.syncFailPercent = 100;
      for (let count = 0; count < 10; count += 1) {
        await assert.rejects(store(), { code: 'disk-failed' });
        await sleep(simulator, 6000);
      }
      assert.equal(disk.names.in('logs/a').length, 1);
      disk.faults.syncFailPercent = 0;
      assert.equal(await store(), 2);
    };
    await simulator.settle(run(), 100_000);
  });
});

describe('a log that does not sync each record', () => {
  it('uses no life twice after a failed sync, a kill and a power failure @slow', async () => {
    for (const seed of [3091, 4399]) assert.deepEqual((await new LogRun(seed).run()).faults, []);
  });
});
