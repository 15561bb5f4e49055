import assert from 'node:assert/strict';
import type { DirectoryUpdate, Owners } from '../../../../src/features/devices/directory/directory-calls.ts';
import type { DirectoryContext } from '../../../../src/features/devices/directory/directory-context.ts';
import { UpdateOutbox } from '../../../../src/features/devices/directory/update-outbox.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';

describe('large latest values that wait to be written to their records', () => {
  it('are sent first and have a limit, which does not affect ordinary reports and frees up again', async () => {
    const clock = new Simulator({ seed: 1 });
    const told: string[] = [];
    const dropped = new Set<string>();
    const call = async (_slot: number, _method: string, updates: readonly DirectoryUpdate[]): Promise<[]> => {
      told.push(...updates.map(({ name, activity }) => `${name} ${activity?.values.length}`));
      return [];
    };
    const outbox = new UpdateOutbox(
      { clock, throttle: { awaitTurn: async () => undefined } } as unknown as DirectoryContext,
      { slotOf: () => 0, call } as unknown as Owners,
      {
        evict: () => undefined,
        raiseConnectionNumber: () => undefined,
        announceAgain: () => undefined,
        holds: () => true,
        findSince: () => 0,
        reportDrop: (name) => dropped.add(name),
      },
      640_000,
    );
    // Each takes about 22 kB, and the capacity is 80 kB.
    const reportHeavy = (name: string): void =>
      outbox.addValues(name, 1, { a: Array.from({ length: 256 }, () => ({})) });
    const changed = { more: {} };
    outbox.addValues('changed', 1, { a: changed });
    changed.more = new Map();
    outbox.addValues('changed', 2, { a: 'plain' });
    outbox.forget('changed');
    for (const name of ['h1', 'h2', 'h3', 'h4', 'h5', 'h6']) reportHeavy(name);
    outbox.addValues('usual', 1, { temperature: 20, state: 'on' });
    await clock.runAsync(10);
    assert.deepEqual([[...dropped], told], [['h6'], ['h2 1', 'h3 1', 'h4 1', 'h5 1']]);
    reportHeavy('h6');
    await clock.runAsync(2000);
    assert.deepEqual(told.slice(4).toSorted(), ['h1 1', 'h6 1', 'usual 2']);
  });
});

describe('the latest values of many devices without a backup', () => {
  it('are batched into one write per slot, without extra delay', async () => {
    const clock = new Simulator({ seed: 1 });
    const calls: number[] = [];
    const call = async (_slot: number, _method: string, updates: readonly DirectoryUpdate[]): Promise<[]> => {
      calls.push(updates.length);
      return [];
    };
    const outbox = new UpdateOutbox(
      { clock, throttle: { awaitTurn: async () => undefined } } as unknown as DirectoryContext,
      { slotOf: (name: string) => Number(name) % 100, call } as unknown as Owners,
      {
        evict: () => undefined,
        raiseConnectionNumber: () => undefined,
        announceAgain: () => undefined,
        holds: () => true,
        findSince: () => 0,
        reportDrop: () => assert.fail(),
      },
    );
    for (let device = 0; device < 1000; device += 1) outbox.addValues(String(device), 1, { temperature: 20 });
    await clock.runAsync(1010);
    assert.equal(calls.length, 25);
    await clock.runAsync(750);
    assert.deepEqual([calls.length, new Set(calls), outbox.size], [100, new Set([10]), 0]);
  });
});

describe('the latest values of many devices with a backup', () => {
  for (const [heapMiB, waitingMax] of [
    [128, 4096],
    [4096, 30_000],
  ] as const) {
    it(`wait for a checkpoint for at most ${waitingMax} devices with a heap of ${heapMiB} MiB`, async () => {
      const clock = new Simulator({ seed: 1 });
      const written = new Set<string>();
      const call = async (_slot: number, _method: string, updates: readonly DirectoryUpdate[]): Promise<[]> => {
        for (const { name } of updates) written.add(name);
        return [];
      };
      const outbox = new UpdateOutbox(
        { clock, throttle: { awaitTurn: async () => undefined } } as unknown as DirectoryContext,
        { slotOf: (name: string) => Number(name) % 100, call } as unknown as Owners,
        {
          evict: () => undefined,
          raiseConnectionNumber: () => undefined,
          announceAgain: () => undefined,
          holds: () => true,
          findSince: () => 0,
          reportDrop: () => assert.fail(),
        },
        heapMiB * 2 ** 20,
      );
      Object.assign(outbox, { backups: { hasBackup: true, canAwaitCheckpoint: true, release: () => undefined } });
      const report = { timeMs: 1, properties: { temperature: 20 }, isPartial: false, order: undefined };
      for (let device = 0; device < 40_000; device += 1) outbox.addTentativeReport(String(device), report)(true);
      await clock.runAsync(40_000);
      assert.equal(written.size, 40_000 - waitingMax);
      await clock.runAsync(600_000);
      assert.equal(written.size, 40_000);
    });
  }
});
