import { findAlarmErrors } from './alarms-checker.ts';
import { itAccepts, itRefuses } from '../../checker-cases.ts';

function judge(changeCount: number, openCount = 0): () => string[] {
  const changes = ['other', ...Array.from({ length: changeCount }, () => 'd')];
  return () =>
    findAlarmErrors([{ name: 'd', acknowledged: [false, true, true, false], unacknowledgedCount: openCount }], changes);
}

describe('testing/scenarios/sinks/alarms-checker', () => {
  itAccepts('one change for each change of the reports', judge(2));
  itAccepts('an open report that has not counted', judge(2, 1));
  itAccepts('an open report that has counted', judge(3, 1));
  itRefuses('a change that is missing', /has missed 1 of 2 changes/, judge(1, 1));
  itRefuses('a change too many', /has changed 3 times, and its reports 2 times/, judge(3));
});
