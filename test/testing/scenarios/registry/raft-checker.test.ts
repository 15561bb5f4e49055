import type { RaftEntry } from '../../../../src/state/registry/machine/raft/raft-entry.ts';
import { RaftChecker } from './raft-checker.ts';
import { itAccepts, itRefuses } from '../../checker-cases.ts';

describe('testing/scenarios/registry/raft-checker', () => {
  const whole = { start: 0, termAt: (): number => 1 };
  const empty = { start: 0, termAt: (): undefined => undefined };
  itAccepts('a new leader with the committed entry, in its log or in its snapshot', () =>
    judge((checker) => {
      checker.applied('b', 2, 1, entry(7));
      checker.leads('b', 2, whole);
      checker.leads('c', 3, { ...empty, start: 1 });
    }),
  );
  itRefuses('another entry at one index', /another entry 1/, () =>
    judge((checker) => checker.applied('b', 1, 1, entry(8))),
  );
  itAccepts('a vote that is synced, or whose term is over', () =>
    judge((checker) => {
      checker.votes('b', { term: 2, vote: 'c' }, { term: 2, vote: 'c' });
      checker.votes('b', { term: 2, vote: 'c' }, { term: 3, vote: '' });
    }),
  );
  itRefuses('a vote before its sync', /before it was synced/, () =>
    judge((checker) => checker.votes('b', { term: 2, vote: 'c' }, { term: 2, vote: '' })),
  );
  itRefuses('two leaders in one term', /both led/, () => judge((checker) => checker.leads('b', 1, whole)));
  itRefuses('a leader without a committed entry', /without the committed entry 1/, () =>
    judge((checker) => checker.leads('b', 2, empty)),
  );
});

/** Before `play`, voter `a` leads in term 1 and commits one entry. */
function judge(play: (checker: RaftChecker) => void): readonly string[] {
  const checker = new RaftChecker();
  checker.leads('a', 1, { start: 0, termAt: () => 1 });
  checker.applied('a', 1, 1, entry(7));
  play(checker);
  return checker.faults;
}

function entry(byte: number): RaftEntry {
  return { term: 1, kind: 'command', data: Uint8Array.of(byte) };
}
