import { JobChecker } from './job-checker.ts';
import { itAccepts, itRefuses } from '../../checker-cases.ts';

describe('testing/scenarios/jobs/job-checker', () => {
  const first = { id: 'x', attempt: 1, token: 5, isHeld: false };
  const second = { id: 'x', attempt: 2, token: 6, isHeld: true };
  itAccepts('a takeover', () =>
    judge((checker) => {
      checker.started('x', true);
      checker.started('x', false);
      for (const run of [first, second]) checker.attempted(run);
      checker.ended('x', { result: 6 });
    }),
  );
  itRefuses('an id that is new twice', /started twice/, () =>
    judge((checker) => {
      checker.started('x', true);
      checker.started('x', true);
    }),
  );
  itRefuses('two holders', /two holders/, () =>
    judge((checker) => {
      for (const run of [{ ...first, isHeld: true }, second]) checker.attempted(run);
    }),
  );
  itRefuses('a token that stays', /did not grow/, () =>
    judge((checker) => {
      for (const run of [first, { ...second, token: 5 }]) checker.attempted(run);
    }),
  );
  itRefuses('a run that begins again', /ran again/, () =>
    judge((checker) => {
      for (const run of [first, { ...second, attempt: 1 }]) checker.attempted(run);
    }),
  );
  itRefuses('the result of an earlier attempt', /lacks the result/, () =>
    judge((checker) => {
      for (const run of [first, second]) checker.attempted(run);
      checker.ended('x', { result: 5 });
    }),
  );
  itRefuses('a run that never ran', /lacks the result/, () => judge((checker) => checker.ended('x', {})));
  itAccepts('a run at its time, which is then cancelled', () =>
    judge((checker) => {
      checker.delayed('x', 100);
      checker.attempted(first, 100);
      for (const answer of [true, false]) checker.cancelled('x', answer);
      checker.ended('x', { isCancelled: true });
    }),
  );
  itRefuses('an early run', /before its time/, () =>
    judge((checker) => {
      checker.delayed('x', 100);
      checker.attempted(first, 99);
    }),
  );
  itRefuses('two cancellations', /cancelled twice/, () =>
    judge((checker) => {
      for (const answer of [true, true]) checker.cancelled('x', answer);
    }),
  );
  itRefuses('a cancellation by nobody', /nobody asked/, () =>
    judge((checker) => checker.ended('x', { isCancelled: true })),
  );
  itRefuses('a result after a cancellation', /outlived/, () =>
    judge((checker) => {
      checker.attempted(first);
      checker.cancelled('x', true);
      checker.ended('x', { result: 5 });
    }),
  );
});

function judge(play: (checker: JobChecker) => void): readonly string[] {
  const checker = new JobChecker();
  play(checker);
  return checker.faults;
}
