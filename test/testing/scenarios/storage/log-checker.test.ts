import { type RelaxedGuarantees, LogChecker, type LogScan } from './log-checker.ts';
import { itAccepts, itRefuses } from '../../checker-cases.ts';

describe('testing/scenarios/storage/log-checker', () => {
  itAccepts('all records', () =>
    judge((checker) => {
      open(checker, [0, 1, 2]);
    }),
  );
  itAccepts('the loss of a record without a receipt', () =>
    judge((checker) => {
      open(checker, [0, 1]);
    }),
  );
  itAccepts('the loss of an unsynced record with the power', () =>
    judge((checker) => {
      checker.powerFailed(0);
      open(checker, [0]);
    }),
  );
  itAccepts('the loss of a record that nobody needs', () =>
    judge((checker) => {
      checker.markDeletable(0);
      open(checker, [1]);
    }),
  );
  itRefuses('the loss of a written record with the process', /1, kept. is missing/, () =>
    judge((checker) => {
      open(checker, [0]);
    }),
  );
  itRefuses('the loss of a synced record with the power', /0, safe. is missing/, () =>
    judge((checker) => {
      checker.powerFailed(0);
      open(checker, []);
    }),
  );
  itRefuses('the loss of a record whose sync was overdue', /1, kept. is missing/, () =>
    judge((checker) => {
      checker.powerFailed(11);
      open(checker, [0]);
    }),
  );
  itRefuses('the loss of a record that an opening has shown', /2, kept. is missing/, () =>
    judge((checker) => {
      open(checker, [0, 1, 2]);
      open(checker, [0, 1]);
    }),
  );
  itRefuses('a lost record that comes back', /gone/, () =>
    judge((checker) => {
      open(checker, [0, 1]);
      open(checker, [0, 1, 2]);
    }),
  );
  itRefuses('a record behind a cut', /gone/, () =>
    judge((checker) => {
      checker.markTruncated(1, true);
      open(checker, [0, 1]);
    }),
  );
  itRefuses('another order', /0 comes after 1/, () =>
    judge((checker) => {
      open(checker, [1, 0]);
    }),
  );
  itRefuses('a record that nobody appended', /record 3 was seen/, () =>
    judge((checker) => {
      open(checker, [0, 1, 3]);
    }),
  );
  itRefuses('a record with another sequence', /record 1 was seen as 2/, () =>
    judge((checker) => checker.checkSeenRecord({ number: 1, sequence: 2, generation: 1 })),
  );
  itRefuses('one sequence of one life for two records', /was record 2 and is 3/, () =>
    judge((checker) => {
      open(checker, [0, 1, 2]);
      checker.markTruncated(2, true);
      checker.appendToLog(() => 2);
      checker.checkSeenRecord({ number: 3, sequence: 2, generation: 1 });
    }),
  );
  itAccepts('a loss on a damaged disk that the log reports', () =>
    judge((checker) => open(checker, [1], [{ first: 0, next: 1 }]), { isCorrupt: true }),
  );
  itRefuses('a loss on a damaged disk without a report', /without a report/, () =>
    judge((checker) => open(checker, [1]), { isCorrupt: true }),
  );
});

/** Before `play`, record 0 is synced, record 1 is written at 10 ms, and record 2 is on its way. */
function judge(play: (checker: LogChecker) => void, rules: Partial<RelaxedGuarantees> = {}): readonly string[] {
  const checker = new LogChecker('log', { isCorrupt: false, isLying: false, syncedRecordsSurvive: true, ...rules });
  while (checker.count < 3) checker.appendToLog((number) => number);
  checker.markAcknowledged(1, 'synced', 0);
  checker.markAcknowledged(2, 'written', 10);
  play(checker);
  return checker.faults;
}

function open(checker: LogChecker, numbers: readonly number[], gaps: LogScan['gaps'] = []): void {
  const records = numbers.map((number) => ({ number, sequence: number, generation: 1 }));
  checker.checkAfterOpening({ first: 0, next: 3, records, gaps, lostFrom: undefined }, 'written');
}
