import assert from 'node:assert/strict';
import type { HistoryEntry } from '../../../../src/features/history/api.ts';
import { entriesToEpisodes } from '../../../../web/views/alarms/alarm-episodes.ts';

function entry(timeMs: number, change: string, more: object = {}): HistoryEntry {
  const value = { key: 'b1', change, severity: 'minor', raisedMs: 1, value: timeMs, ...more };
  return { device: 'boiler/b1', timeMs, kind: 'alarm', name: 'hot', value };
}

describe('past alarms in the console', () => {
  it('are one row for each raise, with the highest severity and the first value', () => {
    const signed = { by: 'anna', note: 'going' };
    const episodes = entriesToEpisodes([
      entry(1, 'raised'),
      entry(2, 'severity', { severity: 'major' }),
      entry(3, 'seen', signed),
      entry(4, 'cleared', signed),
      entry(5, 'raised', { raisedMs: 5, muted: 'm1' }),
    ]);
    assert.deepEqual(
      episodes.map(({ raisedMs, endedMs, severity, value, handling }) => [
        raisedMs,
        endedMs,
        severity,
        value,
        handling,
      ]),
      [
        [5, undefined, 'minor', 5, ['muted']],
        [1, 4, 'major', 1, ['acknowledged by anna: going']],
      ],
    );
  });

  it('include an alarm that was raised before the range', () => {
    const [found] = entriesToEpisodes([entry(9, 'cleared', { by: 'ben' })]);
    assert.deepEqual([found?.raisedMs, found?.endedMs, found?.handling], [1, 9, ['handled by ben']]);
  });
});
