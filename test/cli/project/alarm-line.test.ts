import assert from 'node:assert/strict';
import { toAlarmLine } from '../../../src/cli/project/alarm-line.ts';

describe('the line that scalebus dev prints for an alarm', () => {
  const alarm = { rule: 'too-hot', key: 'b1', severity: 'critical' };

  it('shows the change, and the severity if that has changed', () => {
    assert.equal(toAlarmLine({ ...alarm, change: 'raised' }), 'alarm too-hot b1 raised');
    assert.equal(toAlarmLine({ ...alarm, change: 'severity' }), 'alarm too-hot b1 severity critical');
  });

  it('shows why the alarm was raised', () => {
    assert.equal(toAlarmLine({ ...alarm, change: 'raised', reason: 't is 9' }), 'alarm too-hot b1 raised: t is 9');
  });

  it('is undefined for any other event', () => {
    assert.deepEqual([alarm, null, 'text'].map(toAlarmLine), [undefined, undefined, undefined]);
  });
});
