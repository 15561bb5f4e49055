import assert from 'node:assert/strict';
import { assertAccounted, failureFigures, type FailureSeen } from '../../bench/suite/failure-figures.ts';

type LossReport = FailureSeen['result']['told'][number];

describe('bench/suite/failure-figures', () => {
  it('counts events that were accepted for a node but never arrived, and none when all arrived', () => {
    assert.deepEqual(lossesOf({ counts: [100, 60] }), { lost: 0, told: 0, untold: 0 });
    assert.deepEqual(lossesOf({ counts: [100, 55] }), { lost: 5, told: 0, untold: 5 });
    assert.deepEqual(lossesOf({ counts: [97, 60] }), { lost: 3, told: 0, untold: 3 });
  });

  it('counts a loss as reported if its publisher or its receiver got a report about the other', () => {
    const byLoader: LossReport = { side: 'publisher', about: 'node-2', count: 4 };
    assert.deepEqual(lossesOf({ counts: [100, 55], byLoader }), { lost: 5, told: 4, untold: 1 });
    const bySurvivor: LossReport = { side: 'subscriber', about: 'node-0', count: undefined };
    assert.deepEqual(lossesOf({ counts: [97, 60], bySurvivor }), { lost: 3, told: 3, untold: 0 });
  });

  it('counts a loss once if both ends report it', () => {
    const byLoader: LossReport = { side: 'publisher', about: 'node-1', count: 3 };
    const bySurvivor: LossReport = { side: 'subscriber', about: 'node-0', count: 4 };
    assert.deepEqual(lossesOf({ counts: [93, 60], byLoader, bySurvivor }), { lost: 7, told: 4, untold: 3 });
  });

  it('does not let a report about one path account for a loss on another', () => {
    const aboutVictim: LossReport = { side: 'publisher', about: 'node-2', count: 1000 };
    assert.deepEqual(lossesOf({ counts: [97, 60], byLoader: aboutVictim }), { lost: 3, told: 0, untold: 3 });
    // Every survivor gets this report about the dead node, even if that node never published.
    const ofVictim: LossReport = { side: 'subscriber', about: 'node-2', count: undefined };
    assert.deepEqual(lossesOf({ counts: [97, 55], bySurvivor: ofVictim }), { lost: 8, told: 0, untold: 8 });
  });

  it('accepts only reported losses and failed calls', () => {
    const bySurvivor: LossReport = { side: 'subscriber', about: 'node-0', count: 3 };
    const told = seenOf({ counts: [97, 60], bySurvivor });
    assertAccounted(failureFigures({ ...told, result: { ...told.result, callsFailed: 5 } }));
    assert.throws(() => assertAccounted(failureFigures(seenOf({ counts: [97, 60] }))), /3 events were lost/);
    const hung = { ...told, result: { ...told.result, callsHung: 1 } };
    assert.throws(() => assertAccounted(failureFigures(hung)), /1 calls ended neither/);
  });

  it('compares delays at the survivor before the signal and after it', () => {
    const delays = Array.from({ length: 200 }, (_, index) => [index, index < 100 ? 2 : 3] as const);
    const figures = failureFigures({ ...seenOf({ counts: [100, 60] }, delays), at: 100 });
    assert.deepEqual([figures['p99 before ms'], figures['p99 beside ms'], figures['p99 beside / before']], [2, 3, 1.5]);
  });

  it('assumes that a system without receipts sent to the victim until the signal', () => {
    assert.deepEqual(lossesOf({ counts: [100, 60], acceptedBy: undefined }), { lost: 10, told: 0, untold: 10 });
    assert.deepEqual(lossesOf({ counts: [100, 70], acceptedBy: undefined }), { lost: 0, told: 0, untold: 0 });
  });

  it('does not let events that arrived after the signal offset losses from before it', () => {
    const seen = seenOf({ counts: [100, 60], acceptedBy: undefined });
    const [survivor = new Set<number>(), victim = new Set<number>()] = seen.came;
    const { untold } = failureFigures({ ...seen, came: [survivor, new Set([...victim, ...numbers(30, 70)])] });
    assert.equal(untold, 10);
  });
});

interface Given {
  readonly counts: readonly number[];
  readonly byLoader?: LossReport;
  readonly bySurvivor?: LossReport;
  readonly acceptedBy?: readonly number[] | undefined;
}

/** A hundred events, all accepted for the survivor and sixty for the victim as well. */
function lossesOf(given: Given): Record<string, number | undefined> {
  const { lost, told, untold } = failureFigures(seenOf(given));
  return { lost, told, untold };
}

function seenOf(given: Given, delays: FailureSeen['kept']['delays'] = []): FailureSeen {
  return {
    result: {
      published: 100,
      acceptedBy: 'acceptedBy' in given ? given.acceptedBy : [0, 40, 60],
      callsDone: 0,
      callsFailed: 0,
      callsHung: 0,
      disturbed: [],
      told: given.byLoader === undefined ? [] : [given.byLoader],
    },
    kept: { stalls: [], delays, told: given.bySurvivor === undefined ? [] : [given.bySurvivor] },
    alive: undefined,
    came: given.counts.map((count) => new Set(numbers(count))),
    at: 0,
    seconds: 1,
    publishedBefore: 70,
  };
}

function numbers(count: number, from = 0): number[] {
  return Array.from({ length: count }, (_, index) => from + index);
}
