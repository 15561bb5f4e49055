import assert from 'node:assert/strict';
import {
  applyChange,
  dayMs,
  emptyManifest,
  type Manifest,
  type Table,
  tablesToRuns,
} from '../../../../../src/features/history/embedded/machine/manifest.ts';
import {
  fanIn,
  type Job,
  planJob,
  type PlanState,
  sumBytes,
} from '../../../../../src/features/history/embedded/machine/plan-job.ts';

const today = 20_000;
const nowMs = (today + 0.5) * dayMs;

function table(rank: number, day: number, more: Partial<Table> = {}): Table {
  const keys = { first: { day, device: 'a' }, last: { day, device: 'z' } };
  const place = { start: rank, index: rank, bytes: 1e6, offset: 0 };
  return {
    space: 'readings',
    shelf: 'young',
    rank,
    level: 0,
    purged: rank,
    sinceMs: nowMs,
    ...keys,
    ...place,
    ...more,
  };
}

function runs(count: number, day: number, more: Partial<Table> = {}): Table[] {
  return Array.from({ length: count }, (_, at) => table(at + 1, day, more));
}

function plan(tables: readonly Table[], state: Partial<PlanState> = {}, more: Partial<Manifest> = {}): Job | undefined {
  const manifest = { ...emptyManifest, tables, ...more };
  const keeping = { keepMs: 30 * dayMs, keepSummariesMs: 60 * dayMs };
  const times = { nowMs, presentMs: state.nowMs ?? nowMs };
  return planJob({ manifest, running: [], isUrgent: false, slackBytes: 1e6, ...times, ...keeping, ...state });
}

describe('the next job of a leader', () => {
  it('keeps write amplification at four or less for 1,300 flushes in a day, and leaves few runs to read', () => {
    let manifest = emptyManifest;
    let [writtenBytes, runsMax] = [0, 0];
    for (let rank = 1; rank <= 1300; rank += 1) {
      manifest = applyChange(manifest, { added: [table(rank, today)] });
      writtenBytes += 1e6;
      for (let job = plan(manifest.tables); job !== undefined; job = plan(manifest.tables)) {
        const bytes = sumBytes(job.tables);
        const level = Math.max(...job.tables.map((one) => one.level)) + 1;
        manifest = applyChange(manifest, { removed: job.tables, added: [table(rank, today, { bytes, level })] });
        writtenBytes += bytes;
      }
      runsMax = Math.max(runsMax, tablesToRuns(manifest.tables).length);
    }
    assert.ok(writtenBytes <= 4 * 1300e6, `${writtenBytes}`);
    assert.ok(runsMax <= 4 * (fanIn - 1), `${runsMax}`);
  });

  it('merges no runs across one that another job is using', () => {
    const tables = runs(2 * fanIn, today);
    const runningAt = (at: number): Job[] => [{ kind: 'merge', tables: tables.slice(at, at + 1) }];
    assert.equal(plan(tables, { running: runningAt(fanIn) }), undefined);
    assert.deepEqual(plan(tables, { running: runningAt(fanIn - 1) })?.tables.toReversed(), tables.slice(fanIn));
  });

  it('settles an import when it pauses, a few late reports after half a day, and never the current day', () => {
    assert.equal(plan([table(1, today - 3)]), undefined);
    assert.equal(plan([table(1, today - 3, { sinceMs: nowMs - 60_000 })])?.kind, 'settle');
    assert.equal(plan([table(1, today - 3, { sinceMs: nowMs - 3_600_000, bytes: 100 })]), undefined);
    assert.equal(plan([table(1, today - 3, { sinceMs: nowMs - dayMs / 2, bytes: 100 })])?.kind, 'settle');
    assert.equal(plan([table(1, today, { sinceMs: 0 })], { isUrgent: true }), undefined);
  });

  it('merges the runs of today, and does not settle them, while the clock is known to be behind', () => {
    const behind = { nowMs: nowMs - 365 * dayMs, presentMs: nowMs };
    assert.equal(plan(runs(fanIn, today), behind)?.kind, 'merge');
  });

  it('deletes old days first when a job is short of space, because that frees some', () => {
    const tables = [table(2, today - 1), table(1, today - 40, { shelf: 'days' })];
    assert.equal(plan(tables, { isUrgent: true })?.kind, 'settle');
    assert.equal(plan(tables, { isUrgent: true, spareBytes: 0 })?.kind, 'expire');
  });

  it('handles expired entries that were never settled before a job that is short of space', () => {
    const entries = table(1, today - 40, { space: 'entries' });
    const tables = [table(2, today - 1), entries];
    assert.notDeepEqual(plan(tables, { isUrgent: true })?.tables, [entries]);
    assert.deepEqual(plan(tables, { isUrgent: true, spareBytes: 0 }), { kind: 'settle', tables: [entries] });
  });

  it('moves a table that pins dead space before a job that is short of space, if it fits', () => {
    const oldest = table(1, today + 999, { shelf: 'days' });
    const tables = [oldest, table(2, today - 2, { shelf: 'days', offset: 5e6 }), table(3, today - 1)];
    const kinds = [undefined, 999_999, 1e6].map((spareBytes) => plan(tables, { isUrgent: true, spareBytes })?.kind);
    assert.deepEqual(kinds, ['settle', 'settle', 'move']);
  });

  it('settles all young runs of a day together, and deletes nothing meanwhile', () => {
    const wide = table(2, today - 9, { last: { day: today - 3, device: 'z' } });
    const expired = table(1, today - 40, { shelf: 'days' });
    const job = plan([table(3, today - 3), wide, table(4, today - 2), expired], { isUrgent: true });
    assert.deepEqual(
      job?.tables.map(({ rank }) => rank),
      [2, 3],
    );
    assert.equal(plan([expired], { running: [job] }), undefined);
  });

  it('deletes readings and summaries each by their own age', () => {
    const tables = [30, 31, 61].flatMap((age) => [
      table(age, today - age, { shelf: 'days' }),
      table(age, today - age, { shelf: 'hours', space: 'hours' }),
    ]);
    assert.deepEqual(
      plan(tables)?.tables.map(({ shelf, rank }) => `${shelf} ${rank}`),
      ['days 31', 'days 61', 'hours 61'],
    );
  });

  it('merges the late runs of a settled day, but not across a table that spans more days', () => {
    const late = runs(fanIn, today - 3, { shelf: 'days' });
    assert.equal(plan(late)?.tables.length, fanIn);
    assert.equal(
      plan([...late, table(4.5, today - 9, { shelf: 'days', last: { day: today - 3, device: 'z' } })]),
      undefined,
    );
  });

  it('begins an erasure a day after a removal, once no running job can predate it', () => {
    const tables = [table(1, today), table(2, today)];
    const kindOf = (ageMs: number, state: Partial<PlanState> = {}): string | undefined =>
      plan(tables, state, { unerased: { sinceMs: nowMs - ageMs, rank: 2 } })?.kind;
    assert.deepEqual([kindOf(dayMs - 1), kindOf(dayMs)], [undefined, 'begin-erasure']);
    assert.equal(kindOf(0, { isUrgent: true }), 'begin-erasure');
    assert.equal(kindOf(dayMs, { running: [{ kind: 'merge', tables }] }), undefined);
  });

  it('moves all earlier tables in an erasure, oldest first, and ends it when no write is in progress', () => {
    const tables = [3, 1, 2].map((rank) => table(rank, today - rank, { shelf: 'days' }));
    const before = (days: number): Partial<Manifest> => ({ erasesBefore: { young: 1, days, hours: 1 } });
    assert.deepEqual(plan(tables, {}, before(3)), { kind: 'move', tables: tables.slice(1) });
    assert.equal(plan(tables, {}, before(1))?.kind, 'end-erasure');
    assert.equal(plan(tables, { isFlushing: true }, before(1)), undefined);
  });

  it('moves the oldest table when most of its shelf is dead space, or when many removals wait for it', () => {
    const oldest = table(1, today + 999, { shelf: 'days' });
    assert.equal(plan([oldest, table(2, today - 1, { shelf: 'days', offset: 4e6 })]), undefined);
    assert.deepEqual(plan([oldest, table(2, today - 1, { shelf: 'days', offset: 5e6 })])?.tables, [oldest]);
    const removals = Array.from({ length: 1001 }, (_, at) => [`a/${at}`, 5] as const);
    assert.deepEqual(plan([oldest], {}, { removals })?.tables, [oldest]);
  });
});
