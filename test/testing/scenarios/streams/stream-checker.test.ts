import { StreamChecker } from './stream-checker.ts';
import { itAccepts, itRefuses } from '../../checker-cases.ts';

describe('testing/scenarios/streams/stream-checker', () => {
  itAccepts('all records', () => judge([0, 1], [0, 1, 1]));
  itAccepts('the loss of a record without a receipt', () => judge([0], [0]));
  itRefuses('the loss of a record with a receipt', /0 was acknowledged/, () => judge([1], [0, 1]));
  itRefuses('a record that is there twice', /twice/, () => judge([0, 0], [0]));
  itRefuses('a record that the consumer never got', /1 was never handled/, () => judge([0, 1], [0]));
});

/** 0 and 1 are appended, and only the first gets a receipt. */
function judge(kept: readonly number[], handled: readonly number[]): readonly string[] {
  const checker = new StreamChecker();
  checker.acknowledge(checker.next());
  checker.next();
  for (const value of handled) checker.handle(value);
  return checker.findViolations(kept);
}
