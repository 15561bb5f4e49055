import assert from 'node:assert/strict';
import { ProcessMetrics } from '../../../src/io/metrics/process-metrics.ts';
import { CorruptRecords } from '../../../src/io/storage/corrupt-records.ts';
import type { Log } from '../../../src/io/storage/log.ts';
import { SimFolder } from './sim-folder.ts';

const record = { topic: 't', value: new Uint8Array(0x4000) };

/** Runs the steps on a log that has a file for each of its four records. Resolves with the metric. */
async function countLost(steps: (log: Log, sim: SimFolder, open: () => Promise<Log>) => Promise<void>) {
  const [sim, metrics] = [new SimFolder(), new ProcessMetrics()];
  const open = async (): Promise<Log> =>
    (await sim.open(sim.simulator, metrics)).logs.open('a', { durability: 'synced', fileBytes: 0x4000 });
  const run = async (): Promise<void> => {
    const log = await open();
    for (let count = 0; count < 4; count += 1) {
      log.append(record);
      await log.stored();
    }
    await steps(log, sim, open);
  };
  await sim.simulator.settle(run(), 100_000);
  return metrics.find('scalebus_log_lost_records_total');
}

describe('the metric of lost records', () => {
  it('counts the records that a failing disk did not store', async () => {
    const lost = await countLost(async (log, { disk }) => {
      disk.faults.writeFailPercent = 100;
      for (let count = 0; count < 3; count += 1) log.append({ topic: 't', value: new Uint8Array(1) });
      await assert.rejects(log.stored(), { code: 'disk-failed' });
    });
    assert.equal(lost, 3);
  });

  it('counts a corrupt record once, however often it is read', async () => {
    const lost = await countLost(async (_log, { disk }, open) => {
      disk.kill();
      disk.remove(/^logs\/a\/0+2-/);
      const log = await open();
      for (const reader of [log.read(1), log.read(1), log.read(2)]) {
        while (reader.position < log.end) await reader.next(0x1_0000);
      }
    });
    assert.equal(lost, 1);
  });

  it('counts only the new part of a corrupt range that overlaps known ones', () => {
    const records = new CorruptRecords();
    const add = (first: number, next: number): number => records.add({ first, next });
    assert.deepEqual([add(5, 8), add(10, 12), add(6, 8), add(3, 11), add(12, 13), add(3, 13)], [3, 2, 0, 4, 1, 0]);
  });
});
