import assert from 'node:assert/strict';
import { DeferredSlots } from '../../../../src/features/devices/directory/deferred-slots.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';

/** Lets devices report at `startMs`. `waits` gets the time after which each is sent. */
async function defer(devices: number, startMs: number) {
  const clock = new Simulator({ seed: 1, wallStartMs: 0 });
  const [backup, waits] = [{ isThere: true }, new Array<number>()];
  const slots = new DeferredSlots(clock, {
    findDelayMs: () => 1000,
    isUrgent: () => !backup.isThere,
    send: () => void waits.push(clock.now() - startMs),
  });
  await clock.runAsync(startMs);
  for (let device = 0; device < devices; device += 1) slots.add(device % 1024, String(device));
  return { clock, backup, waits };
}

describe('the slots whose latest values are on a backup', () => {
  for (const [devices, waitMsMax] of [
    [1, 1250],
    [1024, 33_000],
    [30_000, 33_000],
    [100_000, 100_000],
  ] as const) {
    it(`are sent once a second, and those of ${devices} devices within ${waitMsMax} ms`, async () => {
      for (const startMs of [0, 10, 260, 740, 990]) {
        const { clock, waits } = await defer(devices, startMs);
        await clock.runAsync(waitMsMax);
        assert.equal(waits.length, devices);
        assert.ok(waits.every((waitMs) => (startMs + waitMs) % 1000 === 0));
      }
    });
  }

  it('are sent at the next tick when the backup is lost', async () => {
    const { clock, backup, waits } = await defer(200, 0);
    await clock.runAsync(2010);
    assert.equal(waits.length, 64);
    backup.isThere = false;
    await clock.runAsync(250);
    assert.equal(waits.length, 200);
  });
});
