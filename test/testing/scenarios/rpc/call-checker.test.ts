import { ClusterError } from '../../../../src/base/errors.ts';
import { CallChecker } from './call-checker.ts';
import { itAccepts, itRefuses } from '../../checker-cases.ts';

describe('testing/scenarios/rpc/call-checker', () => {
  const idle = { name: 'a', made: 0, served: 0 };
  const quiet = { open: 0, nodes: [idle, { ...idle, name: 'b' }], streams: 4, itemsWithoutCredit: 0 };
  itAccepts('calls that end in time and leave nothing', () =>
    judge((checker) => {
      checker.recordRun(1);
      checker.recordRun(2);
      checker.checkItemOrder(1, 0);
      checker.checkErrorType('once', new ClusterError('link-lost', 'lost'));
      checker.checkDuration('once', 100, 100);
      checker.checkLeftovers(quiet);
    }),
  );
  itRefuses('a method that runs twice', /ran 2 times/, () =>
    judge((checker) => {
      checker.recordRun(1);
      checker.recordRun(1);
    }),
  );
  itRefuses('a missing item', /item 3 after 1/, () => judge((checker) => checker.checkItemOrder(3, 1)));
  itRefuses('a repeated item', /item 1 after 1/, () => judge((checker) => checker.checkItemOrder(1, 1)));
  itRefuses('a late end', /took 126 ms/, () => judge((checker) => checker.checkDuration('once', 126, 100)));
  itRefuses('an error without a code', /threw/, () =>
    judge((checker) => checker.checkErrorType('once', new Error('plain'))),
  );
  itRefuses('a call that never ends', /never settled/, () =>
    judge((checker) => checker.checkLeftovers({ ...quiet, open: 1 })),
  );
  itRefuses('a call that a node still holds', /a still has/, () =>
    judge((checker) => checker.checkLeftovers({ ...quiet, nodes: [{ ...idle, served: 1 }], streams: 0 })),
  );
  itRefuses('a stream that stays open', /5 streams/, () =>
    judge((checker) => checker.checkLeftovers({ ...quiet, streams: 5 })),
  );
  itRefuses('an item without credit', /without credit/, () =>
    judge((checker) => checker.checkLeftovers({ ...quiet, itemsWithoutCredit: 1 })),
  );
});

function judge(play: (checker: CallChecker) => void): readonly string[] {
  const checker = new CallChecker(() => 0);
  play(checker);
  return checker.faults;
}
