import assert from 'node:assert/strict';
import { FleetDay, minuteMs, toColumns } from '../../../src/console/fleet/fleet-day.ts';
import { silentLogger } from '../../../src/base/logger.ts';

describe('the fleet statistics of the last day', () => {
  it('hold the newest 1,440 minutes, and none in the future', () => {
    const day = new FleetDay(undefined, silentLogger);
    for (let minute = 1; minute <= 4000; minute += 1) day.add({ atMs: minute * minuteMs, devices: minute });
    const all = day.list(4000 * minuteMs);
    assert.deepEqual([all.length, all[0]?.devices, all.at(-1)?.devices], [1440, 2561, 4000]);
    assert.equal(day.list(3000 * minuteMs).at(-1)?.devices, 3000);
    assert.deepEqual(day.list(6000 * minuteMs), []);
  });

  it('return series that end now, with a gap for each missing minute, and only the requested metrics', () => {
    const minutes = [2000, 2002].map((minute) => ({ atMs: minute * minuteMs, devices: 7, alarms: 1 }));
    const { endMs, columns } = toColumns(minutes, ['devices'], 2004.5 * minuteMs);
    assert.deepEqual([endMs / minuteMs, Object.keys(columns)], [2003, ['devices']]);
    assert.deepEqual(columns.devices?.slice(1435), [null, 7, null, 7, null]);
  });

  it('keep the more complete entry of a minute', () => {
    const day = new FleetDay(undefined, silentLogger);
    for (const more of [{}, { devices: 1, reports: 2 }, { devices: 3 }]) day.add({ atMs: minuteMs, ...more });
    assert.deepEqual(day.list(minuteMs), [{ atMs: minuteMs, devices: 1, reports: 2 }]);
  });
});
