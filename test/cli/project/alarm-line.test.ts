import assert from 'node:assert/strict';
import { toAlarmLine } from '../../../src/cli/project/alarm-line.js';

describe('the line of dev for an alarm', () => {
  const alarm = { rule: 'too-hot', key: 'b1', severity: 'critical' };

  it('has the change, and the severity if that has changed', () => {
    assert.equal(toAlarmLine({ ...alarm, change: 'raised' }), 'alarm too-hot b1 raised');
    assert.equal(toAlarmLine({ ...alarm, change: 'severity' }), 'alarm too-hot b1 severity critical');
  });

  it('has the reason of a raise', () => {
    assert.equal(toAlarmLine({ ...alarm, change: 'raised', reason: 't is 9' }), 'alarm too-hot b1 raised: t is 9');
  });

  it('is missing for another event', () => {
    assert.deepEqual([alarm, null, 'text'].map(toAlarmLine), [undefined, undefined, undefined]);
  });
});
