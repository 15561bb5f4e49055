import { findNewestErrors } from './newest-checker.ts';
import { itAccepts, itRefuses } from '../../checker-cases.ts';

function judge(newest: number, latest: unknown, hasAlarm: boolean): () => string[] {
  return () => findNewestErrors([{ name: 'b', newest, latest, hasAlarm }]);
}

describe('testing/scenarios/sinks/newest-checker', () => {
  itAccepts('a hot boiler with an alarm', judge(95, 95, true));
  itAccepts('a cool boiler without one', judge(20, 20, false));
  itRefuses('an older latest value', /latest value of b is 21, and its newest report 95/, judge(95, 21, true));
  itRefuses('an alarm that is missing', /b has no alarm at 95/, judge(95, 95, false));
  itRefuses('a false alarm', /b has an alarm at 20/, judge(20, 20, true));
});
