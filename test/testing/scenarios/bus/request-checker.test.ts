import { RequestChecker } from './request-checker.ts';
import { ClusterError } from '../../../../src/base/errors.ts';
import { itAccepts, itRefuses } from '../../checker-cases.ts';

describe('testing/scenarios/bus/request-checker', () => {
  itAccepts('an answer, a timeout, and nothing that stays open', () =>
    judge((checker) => {
      checker.responded('a asks 1', 'b', 'b@1 a asks 1');
      checker.failed('a request', new ClusterError('deadline-exceeded', 'no answer'));
      checker.settled('a request', 1000);
      checker.ended('a@1', 0);
    }),
  );
  itRefuses('the answer of another node', /answered by c@1/, () =>
    judge((checker) => checker.responded('a asks 1', 'b', 'c@1 a asks 1')),
  );
  itRefuses('the answer to another question', /asks 2/, () =>
    judge((checker) => checker.responded('a asks 1', 'b', 'b@1 a asks 2')),
  );
  itRefuses('an error without a code', /TypeError/, () =>
    judge((checker) => checker.failed('a request', new TypeError('x'))),
  );
  itRefuses('a late end', /1001 ms late/, () => judge((checker) => checker.settled('a request', 1001)));
  itRefuses('a promise that stays open', /never settled/, () => judge((checker) => checker.ended('a@1', 1)));
});

function judge(play: (checker: RequestChecker) => void): readonly string[] {
  const checker = new RequestChecker();
  play(checker);
  return checker.violations;
}
