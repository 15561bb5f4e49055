import { RegistryChecker } from '../../../src/testing/conformance/registry-checker.ts';
import { itAccepts, itRefuses } from '../checker-cases.ts';

describe('testing/conformance/registry-checker', () => {
  itAccepts('a read of the last write, and locks that follow each other', () =>
    judge((checker) => {
      checker.recordCall('/k', { start: 5, end: 6, call: { type: 'read', value: 'b' } });
      const lock = { token: 1, isHeld: true };
      checker.recordLockAcquired(lock);
      checker.recordAcceptedWrite(1, 3);
      lock.isHeld = false;
      checker.recordRefusedWrite(lock);
      checker.recordLockAcquired({ token: 2, isHeld: true });
      checker.recordAcceptedWrite(2, 4);
    }),
  );
  itRefuses('a stale read', /is illegal/, () =>
    judge((checker) => checker.recordCall('/k', { start: 5, end: 6, call: { type: 'read', value: 'a' } })),
  );
  itRefuses('a value with two revisions', /revisions 1 and 3/, () =>
    judge((checker) => checker.recordRevision('a', 3)),
  );
  itRefuses('a refused write that is there', /revisions 0 and 3/, () =>
    judge((checker) => {
      checker.recordRevision('c', 0);
      checker.recordRevision('c', 3);
    }),
  );
  itRefuses('two holders of a lock', /both held/, () =>
    judge((checker) => {
      for (const token of [1, 2]) checker.recordLockAcquired({ token, isHeld: true });
    }),
  );
  itRefuses('a token that does not grow', /not above/, () =>
    judge((checker) => {
      for (const token of [2, 1]) checker.recordLockAcquired({ token, isHeld: true });
    }),
  );
  itRefuses('a write with a stale token', /stale token/, () =>
    judge((checker) => {
      checker.recordAcceptedWrite(2, 3);
      checker.recordAcceptedWrite(1, 4);
    }),
  );
  itRefuses('a lock that is held after its end', /isHeld is true/, () =>
    judge((checker) => checker.recordRefusedWrite({ token: 1, isHeld: true })),
  );
  itAccepts('a watch with each change', () => judge(() => undefined, [1, 2]));
  itRefuses('a watch that skips a change', /from revision 0 to 2/, () => judge(() => undefined, [2]));
  itRefuses('a watch that repeats a change', /from revision 1 to 1/, () => judge(() => undefined, [1, 1]));
});

/** Before `play`, a client writes `a` and then `b`. One watch gets the revisions of `watched`. */
function judge(play: (checker: RegistryChecker) => void, watched: readonly number[] = []): readonly string[] {
  const checker = new RegistryChecker();
  for (const [index, value] of ['a', 'b'].entries()) {
    checker.recordCall('/k', { start: 2 * index + 1, end: 2 * index + 2, call: { type: 'write', value } });
    checker.recordRevision(value, index + 1);
  }
  play(checker);
  return checker.findViolations([watched.map((revision) => ({ type: 'changes', revision, changes: [] }))]);
}
