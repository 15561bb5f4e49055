import { EdgeChecker } from './edge-checker.ts';
import type { StreamEvent } from '../../../../src/state/streams/api.ts';
import { itAccepts, itRefuses } from '../../checker-cases.ts';

describe('testing/scenarios/edge/edge-checker', () => {
  itAccepts('all records', () => judge(0, 1, 2));
  itAccepts('the loss of a record without a receipt', () => judge(0, 1));
  itRefuses('the loss of a record with a receipt', /1 was acknowledged/, () => judge(0, 2));
  itRefuses('a record that is there twice', /1 twice/, () => judge(0, 1, 1));
  itRefuses('another order', /0 came after 1/, () => judge(1, 0));
  itRefuses('a record that nobody appended', /never appended/, () => judge(0, 1, 3));
  itAccepts('the loss of a record that a restore has taken', () => judgeRestored(0, 2));
  itAccepts('a late arrival of such a record', () => judgeRestored(0, 2, 1));
  itRefuses('such a record twice', /1 twice/, () => judgeRestored(0, 1, 1, 2));
  itRefuses('the loss of a record of the backup', /0 was acknowledged/, () => judgeRestored(1, 2));
  itRefuses('the loss of a record after the restore', /2 was acknowledged/, () => judgeRestored(0, 1));
  itAccepts('the loss of the last records before a restore', () => judgeTail(() => undefined, 0));
  itRefuses('a hole in the records before a restore', /0 was acknowledged/, () => judgeTail(() => undefined, 1));
  itRefuses('another order of the records before a restore', /0 came after 1/, () => judgeTail(() => undefined, 1, 0));
  itRefuses('the loss of a record that the hub had before the restore', /0 was at the hub/, () =>
    judgeTail((checker) => checker.sawAtHub(event(0))),
  );
  itAccepts('the loss of a record that both restores have taken', () =>
    judgeTail((checker) => {
      const restoreHub = checker.backUpHub();
      checker.sawAtHub(event(0));
      restoreHub();
    }),
  );
  itRefuses('the loss of a record in the backup of the hub', /0 was at the hub/, () =>
    judgeTail((checker) => {
      checker.sawAtHub(event(0));
      checker.backUpHub()();
    }),
  );
});

/** The edge appends 0, 1 and 2, and gets receipts for the first two. The hub has `values`. */
function judge(...values: number[]): readonly string[] {
  const checker = new EdgeChecker('e');
  checker.acknowledge(checker.next());
  checker.acknowledge(checker.next());
  checker.next();
  return checker.findViolations(values.map(event));
}

/** Record 0 is in the backup, 1 is taken by the restore, and 2 comes after it. */
function judgeRestored(...values: number[]): readonly string[] {
  const checker = new EdgeChecker('e');
  checker.acknowledge(checker.next());
  const restore = checker.backUp();
  checker.acknowledge(checker.next());
  restore();
  checker.acknowledge(checker.next());
  return checker.findViolations(values.map(event));
}

/** The records 0 and 1 come after the backup of the edge, and `play` before its restore. */
function judgeTail(play: (checker: EdgeChecker) => void, ...values: number[]): readonly string[] {
  const checker = new EdgeChecker('e');
  const restore = checker.backUp();
  checker.acknowledge(checker.next());
  checker.acknowledge(checker.next());
  play(checker);
  restore();
  return checker.findViolations(values.map(event));
}

function event(value: number): StreamEvent {
  return { topic: '/t', headers: {}, source: 'a', captures: {}, timeMs: 0, edge: 'e', value, sequence: value };
}
