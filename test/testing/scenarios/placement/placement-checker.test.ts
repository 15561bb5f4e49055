import { PlacementChecker } from './placement-checker.ts';
import { itAccepts, itRefuses } from '../../checker-cases.ts';

describe('testing/scenarios/placement/placement-checker', () => {
  itAccepts('a record that grows, one owner, and growing tokens', () =>
    judge((checker) => {
      checker.begin('k')([1, 2]);
      checker.served(0, ['a']);
      checker.fenced(0, 'a', 1);
      checker.fenced(0, 'b', 2);
    }),
  );
  itAccepts('two owners and old state during a partition', () =>
    judge((checker) => {
      checker.allowsMultipleOwners = true;
      checker.served(0, ['a', 'b']);
      checker.begin('k')([]);
    }),
  );
  itRefuses('the loss of a change that an answer has shown', /k lacks 1/, () =>
    judge((checker) => checker.begin('k')([2])),
  );
  itRefuses('a change that counts twice', /counted twice/, () => judge((checker) => checker.begin('k')([1, 1])));
  itRefuses('a change that was refused', /did not run/, () =>
    judge((checker) => {
      checker.refused(2);
      checker.begin('k')([1, 2]);
    }),
  );
  itRefuses('a deleted record that is back', /is back/, () =>
    judge((checker) => {
      checker.beginDeletion('k')();
      checker.begin('k')([1]);
    }),
  );
  itAccepts('the merge of the change to strict', () =>
    judge((checker) => {
      checker.wasNonStrict([0, 1]);
      checker.becameStrict(1);
      checker.merged('k', 0, { isStrict: true, wantsStrict: true });
    }),
  );
  itRefuses('a merge after the change to strict', /strict key k was merged/, () =>
    judge((checker) => {
      checker.wasNonStrict([0, 1]);
      checker.becameStrict(0);
      checker.merged('k', 0, { isStrict: true, wantsStrict: true });
    }),
  );
  itRefuses('a merge before the role has ceased to be strict', /strict key k was merged/, () =>
    judge((checker) => {
      checker.wasNonStrict([0]);
      checker.merged('k', 0, { isStrict: true, wantsStrict: false });
    }),
  );
  itRefuses('two owners', /served by a and b/, () => judge((checker) => checker.served(0, ['a', 'b'])));
  itRefuses('a token that goes back', /token 1 of slot 0/, () =>
    judge((checker) => {
      for (const token of [2, 1]) checker.fenced(0, 'a', token);
    }),
  );
  itRefuses('one token on two nodes', /b has token 1/, () =>
    judge((checker) => {
      for (const node of ['a', 'b']) checker.fenced(0, node, 1);
    }),
  );
});

/** Before `play`, an answer shows the change 1 of the key `k`. */
function judge(play: (checker: PlacementChecker) => void): readonly string[] {
  const checker = new PlacementChecker(() => 0);
  checker.begin('k')([1]);
  play(checker);
  return checker.violations;
}
