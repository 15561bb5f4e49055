import assert from 'node:assert/strict';
import {
  applyChange,
  emptyManifest,
  fitToStreams,
  type HistoryGap,
  joinGaps,
  type Manifest,
  readManifest,
  type Table,
  tablesToRuns,
} from '../../../../../src/features/history/embedded/machine/manifest.ts';

function table(start: number, space: Table['space']): Table {
  const key = { day: 0, device: 'a' };
  const label = { space, shelf: 'young', rank: 1, level: 0, purged: 1, sinceMs: 0 } as const;
  return { ...label, first: key, last: key, start, index: start, bytes: 1, offset: 0 };
}

describe('the manifest of a history', () => {
  it('merges gaps into a few that cover all recorded ones', () => {
    const all = Array.from({ length: 300 }, (_, at): HistoryGap => {
      return { fromMs: at * at, toMs: at * at + 1, reason: at % 3 === 0 ? 'lost' : 'not-recorded' };
    });
    let joined: readonly HistoryGap[] = [];
    for (const gap of all) joined = joinGaps(joined.concat(gap));
    assert.ok(joined.length <= 64 && joined.length > 50, `${joined.length}`);
    for (const { fromMs, toMs, reason } of all) {
      assert.ok(joined.some((gap) => gap.reason === reason && gap.fromMs <= fromMs && gap.toMs >= toMs));
    }
  });

  it('reads the inbox from its start if that is another stream, or ends before the commit', () => {
    const shelf = { id: 'x', first: 1, next: 1 };
    const manifest = { ...emptyManifest, ids: { inbox: 'one' }, inboxNext: 50 };
    const nextOf = (id: string, next: number): number =>
      fitToStreams(manifest, { inbox: { id, first: 7, next }, young: shelf, days: shelf, hours: shelf }).inboxNext;
    assert.deepEqual([nextOf('one', 50), nextOf('one', 49), nextOf('other', 99)], [50, 7, 7]);
  });

  it('keeps the order of the tables of one device and day when one of them moves', () => {
    const [early, late, copy] = [table(1, 'readings'), table(2, 'readings'), table(3, 'readings')];
    const { tables } = applyChange({ ...emptyManifest, tables: [early, late] }, { moved: new Map([[early, [copy]]]) });
    assert.deepEqual(tablesToRuns(tables), [[copy, late]]);
  });

  it('keeps no old device list that moves during a flush, whichever commits first', () => {
    const names = table(1, 'names');
    const [move, flush] = [{ moved: new Map([[names, [table(2, 'names')]]]) }, { replacesNames: true }];
    const manifest = { ...emptyManifest, tables: [names] };
    assert.deepEqual(applyChange(applyChange(manifest, move), flush).tables, []);
    assert.deepEqual(applyChange(applyChange(manifest, flush), move).tables, []);
  });

  it('defers a removal to the next erasure if it arrives while one begins', () => {
    const remove = (manifest: Manifest, rank: number): Manifest =>
      applyChange(manifest, { flush: { inboxNext: 1, recordedMs: 0, rank, atMs: rank, removedDevices: ['a/1'] } });
    const erasure = { before: { young: 1, days: 1, hours: 1 }, rank: 1 };
    assert.equal(applyChange(remove(emptyManifest, 1), { erasure }).unerased, undefined);
    const begun = applyChange(remove(remove(emptyManifest, 1), 2), { erasure });
    assert.deepEqual(applyChange(begun, { erasure: 'over' }).unerased, { sinceMs: 1, rank: 2 });
  });

  it('is rejected if a later release has written it', () => {
    assert.throws(() => readManifest({ ...emptyManifest, format: 2 }), { code: 'incompatible' });
  });
});
