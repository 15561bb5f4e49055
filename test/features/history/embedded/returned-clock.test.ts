import assert from 'node:assert/strict';
import { dayMs } from '../../../../src/features/history/embedded/machine/manifest.ts';
import { LoneHistory } from './lone-history.ts';

describe('a history whose only node has once started with a clock a year ahead', () => {
  for (const isCompacted of [false, true]) {
    it(`has no gap in later times, and notes the next real one${isCompacted ? ', after a compaction' : ''}`, async () => {
      const history = await new LoneHistory().start();
      const { cluster, todayMs } = history;
      const restartOn = async (day: number): Promise<void> => {
        cluster.kill('a', 'reset');
        history.setDay(day);
        await history.start();
        await history.write({ device: 'p/d', timeMs: todayMs + day * dayMs, properties: { level: 1 } });
        await history.notes();
        await cluster.pass(5000);
      };
      const notesOn = (day: number): Promise<readonly string[]> =>
        history.notes({ fromMs: todayMs + day * dayMs, toMs: todayMs + (day + 1) * dayMs });
      await restartOn(365);
      if (isCompacted) await history.compact();
      assert.equal((await notesOn(100)).length, 1);
      await restartOn(0);
      assert.deepEqual(await notesOn(100), []);
      await restartOn(3);
      assert.deepEqual([(await notesOn(2)).length, await notesOn(100)], [1, []]);
    });
  }
});
