import assert from 'node:assert/strict';
import type { PastAlarm, PastRun } from '../../../../src/features/rules/dry-run/past-results.ts';
import { runToCharts } from '../../../../web/views/rules/run-charts.ts';

function toAlarm(difference: PastAlarm['difference'], raisedMs: number): PastAlarm {
  return { difference, raisedMs, key: 'a', severity: 'warning', value: null };
}

const run: PastRun = {
  rule: 'r',
  fromMs: 0,
  toMs: 3000,
  reachedMs: 1500,
  events: 3,
  edited: { counters: {}, raised: [1, 1, 0], active: [1, 2, 0] },
  stored: { counters: {}, raised: [1, 1, 0], active: [1, 1, 0] },
  counts: { added: 1, removed: 1, changed: 0, same: 1 },
  alarms: [toAlarm('added', 999), toAlarm('removed', 1000), toAlarm('same', 1200)],
  timesMs: [0, 1000, 2000],
  periodMs: 1000,
  series: [
    { property: 'heat', min: [1, 2, null], max: [3, 4, null] },
    { property: 'mode', min: [null, null, null], max: [null, null, null] },
  ],
  points: 0,
  notes: [],
};

describe('the charts of a dry run over the history', () => {
  it('count each difference in its period, and end where the run was truncated', () => {
    assert.deepEqual(
      runToCharts(run).map(({ data }) => data.lines.map(({ name, values }) => `${name} ${values.join()}`)),
      [
        ['added 1,0', 'removed 0,1', 'changed 0,0'],
        ['edited rule 1,2', 'stored rule 1,1'],
        ['highest 3,4', 'lowest 1,2'],
      ],
    );
  });

  it('show sums in the legend of the differences, and only there', () => {
    assert.deepEqual(
      runToCharts(run).map(({ showsSums }) => showsSums === true),
      [true, false, false],
    );
  });

  it('note that they omit alarms which the result only counts', () => {
    const [chart] = runToCharts({ ...run, counts: { ...run.counts, added: 9 } });
    assert.match(chart?.note ?? '', /only 3 of 10/);
  });
});
