import assert from 'node:assert/strict';
import { readConditionValue } from '../../../../src/expression/condition-values.ts';
import { findReasonText } from '../../../../src/features/rules/api/alarm-value.ts';
import type { Alarm } from '../../../../src/features/rules/api/rule-state.ts';
import { recoverTrend, updateTrend, withTrend } from '../../../../src/features/rules/machine/alarm-trend.ts';

describe('the trend of an alarm that an earlier release has raised', () => {
  const alarm: Alarm = {
    id: 'r/k/1',
    rule: 'r',
    key: 'k',
    change: 'raised',
    active: true,
    seen: false,
    severity: 'warning',
    raisedMs: 1,
    atMs: 1,
    reason: 'pm2.5 is 51, above 50',
    readings: [{ name: 'pm2.5', property: String.raw`pm2\.5`, value: 51, limit: 50 }],
    value: { properties: { 'pm2.5': 70 } },
  };

  it('is the report of its last change at first', () => {
    assert.equal(findReasonText(alarm), 'pm2.5 was 51, above 50, now 70');
  });

  it('follows its properties from the next report on, and is not applied to a later alarm', () => {
    let trend = recoverTrend(alarm, '/t');
    for (const value of [90, 60]) {
      const message = {
        topic: '/t',
        value: { properties: { 'pm2.5': value } },
        headers: {},
        source: 'a',
        captures: {},
      };
      trend = updateTrend(trend, alarm, { message, isHit: true }, (path, one) =>
        readConditionValue(path, new Map(), one),
      );
    }
    assert.equal(
      findReasonText({ ...withTrend(alarm, trend), active: false }),
      'pm2.5 was 51, above 50, peak 90, now 60',
    );
    assert.deepEqual(withTrend({ ...alarm, raisedMs: 2 }, trend).readings, alarm.readings);
  });
});
