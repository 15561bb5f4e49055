import assert from 'node:assert/strict';
import { LogRun } from '../../testing/scenarios/storage/log-run.ts';
import type { Log } from '../../../src/io/storage/log.ts';
import { healthyDisk } from '../../../src/testing/sim-disk.ts';
import { sleep } from '../../../src/base/time/waiting.ts';
import { SimFolder } from './sim-folder.ts';

describe('a log whose disk fails for a long time', () => {
  it('leaves no files from failed attempts, and recovers', async () => {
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

describe('a log that is opened on a full disk after a failed sync', () => {
  it('continues in a new file, and keeps its new records through a power failure', async () => {
    const sim = new SimFolder();
    const { simulator, disk } = sim;
    const open = async (): Promise<Log> => (await sim.open()).logs.open('a', { durability: 'synced' });
    const store = (log: Log, bytes: number): Promise<void> => {
      log.append({ topic: 't', value: new Uint8Array(bytes).fill(1) });
      return log.stored();
    };
    const run = async (): Promise<void> => {
      const first = await open();
      await store(first, 100);
      disk.faults.syncFailPercent = 100;
      await assert.rejects(store(first, 100_000), { code: 'disk-failed' });
      disk.kill();
      const path = disk.names.filePaths.find((one) => /^logs\/a\/.*segment$/.test(one)) ?? '';
      const { size } = disk.names.file(path);
      Object.assign(disk.faults, healthyDisk(), { totalBytes: size + 50_000 });
      const second = await open();
      assert.equal(second.next, 3);
      Object.assign(disk.faults, healthyDisk());
      await sleep(simulator, 6000);
      await store(second, 100);
      assert.equal(disk.names.file(path).size, size);
      disk.failPower();
      const [batch] = await (await open()).read(3).next(1000);
      assert.deepEqual([batch?.kind, batch?.first, batch?.next], ['records', 3, 4]);
    };
    await simulator.settle(run(), 100_000);
  });
});

describe('a log that does not sync each record', () => {
  it('never reuses a generation after a failed sync, a kill and a power failure @slow', async () => {
    for (const seed of [3091, 4399]) assert.deepEqual((await new LogRun(seed).run()).faults, []);
  });
});
