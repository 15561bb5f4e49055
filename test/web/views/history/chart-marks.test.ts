import assert from 'node:assert/strict';
import { gapsToNotes } from '../../../../src/features/history/embedded/machine/gap-notes.ts';
import {
  alarmsToMarks,
  joinAlarms,
  listAlarmedProperties,
  putFirst,
  splitNotes,
} from '../../../../web/views/history/chart-marks.ts';

describe('the marks in a chart', () => {
  it('include the gaps that the history reports in its notes', () => {
    const all = Array.from(
      { length: 12 },
      (_, at) => ({ fromMs: at * 10, toMs: at * 10 + 5, reason: 'lost' }) as const,
    );
    const {
      gaps,
      unlistedGapCount: unlisted,
      others,
    } = splitNotes(['other', ...gapsToNotes(all, { fromMs: 0, toMs: 1000 })]);
    assert.deepEqual(
      [gaps[0], gaps.length, unlisted, others],
      [{ fromMs: 20, toMs: 25, why: 'stored data was lost' }, 10, 2, ['other']],
    );
  });

  it('put the property of an alarm first, and include its limit unless the chart shows sums', () => {
    const alarms = [{ rule: 'air', raisedMs: 5, readings: [{ name: 'CO2', property: 'co2', value: 9, limit: 8 }] }];
    assert.deepEqual(putFirst([{ property: 'a' }, { property: 'co2' }], listAlarmedProperties(alarms)), [
      { property: 'co2' },
      { property: 'a' },
    ]);
    assert.deepEqual(alarmsToMarks(alarms, 'co2', 'mean'), [{ rule: 'air', raisedMs: 5, limit: 8 }]);
    assert.deepEqual(alarmsToMarks(alarms, 'co2', 'sum'), [{ rule: 'air', raisedMs: 5, limit: undefined }]);
    assert.deepEqual(alarmsToMarks(alarms, 'a', 'mean'), []);
  });

  it('include each past alarm that overlaps the range, and an active one only once', () => {
    const alarm = (raisedMs: number, endedMs?: number) => ({
      rule: 'r',
      key: 'k',
      raisedMs,
      ...(endedMs && { endedMs }),
    });
    const past = [alarm(1, 5), alarm(6, 12), alarm(14, 15), alarm(18), alarm(30, 40)];
    const joined = joinAlarms([alarm(14), alarm(18)], past, { fromMs: 10, toMs: 20 });
    assert.deepEqual(joined, [alarm(6, 12), alarm(14, 15), alarm(18)]);
  });
});
