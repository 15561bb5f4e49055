import assert from 'node:assert/strict';
import { FleetDay, minuteMs, toColumns } from '../../../src/console/fleet/fleet-day.js';
import { silentLogger } from '../../../src/base/logger.js';

describe('the last day of the fleet', () => {
  it('has the newest 1,440 minutes, and none of the future', () => {
    const day = new FleetDay(undefined, silentLogger);
    for (let minute = 1; minute <= 4000; minute += 1) day.add({ atMs: minute * minuteMs, devices: minute });
    const all = day.list(4000 * minuteMs);
    assert.deepEqual([all.length, all[0]?.devices, all.at(-1)?.devices], [1440, 2561, 4000]);
    assert.equal(day.list(3000 * minuteMs).at(-1)?.devices, 3000);
    assert.deepEqual(day.list(6000 * minuteMs), []);
  });

  it('gives lists that end now, with a gap for each missing minute, and only the named figures', () => {
    const minutes = [2000, 2002].map((minute) => ({ atMs: minute * minuteMs, devices: 7, alarms: 1 }));
    const { endMs, columns } = toColumns(minutes, ['devices'], 2004.5 * minuteMs);
    assert.deepEqual([endMs / minuteMs, Object.keys(columns)], [2003, ['devices']]);
    assert.deepEqual(columns.devices?.slice(1435), [null, 7, null, 7, null]);
  });

  it('keeps the entry of a minute that has more figures', () => {
    const day = new FleetDay(undefined, silentLogger);
    for (const more of [{}, { devices: 1, reports: 2 }, { devices: 3 }]) day.add({ atMs: minuteMs, ...more });
    assert.deepEqual(day.list(minuteMs), [{ atMs: minuteMs, devices: 1, reports: 2 }]);
  });
});
