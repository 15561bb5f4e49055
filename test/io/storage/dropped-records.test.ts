import assert from 'node:assert/strict';
import { SimFolder } from './sim-folder.ts';

describe('a log that may drop its oldest records', () => {
  it('reports the records dropped at bytesMax, and none for a hold before its first record', async () => {
    const sim = new SimFolder();
    const { simulator } = sim;
    const dropped: (readonly number[])[] = [];
    let isWritten = false;
    const writing = sim.open().then(async ({ logs }) => {
      const onDropped = (from: number, next: number): void => void dropped.push([from, next]);
      const retention = { bytesMax: 200_000, whenFull: 'drop-oldest' } as const;
      const log = await logs.open('a', { retention, fileBytes: 0x4000, onDropped });
      for (let count = 0; count < 10; count += 1) {
        log.append({ topic: 't', value: new Uint8Array(10_000) });
        await log.stored();
      }
      log.trim(2);
      log.hold(1);
      isWritten = true;
      return log;
    });
    assert.ok(await simulator.runUntil(() => isWritten, 4000));
    const log = await writing;
    await simulator.runUntil(() => false, 6000);
    assert.equal(dropped.length, 0);
    log.append({ topic: 't', value: new Uint8Array(120_000) });
    assert.ok(await simulator.runUntil(() => log.first > 2, 6000));
    assert.deepEqual(dropped, [[2, log.first]]);
  });
});
