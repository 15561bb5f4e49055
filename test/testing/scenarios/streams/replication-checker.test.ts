import type { StreamEvent } from '../../../../src/state/streams/api.ts';
import { ReplicationChecker } from './replication-checker.ts';
import { itAccepts, itRefuses } from '../../checker-cases.ts';

describe('testing/scenarios/streams/replication-checker', () => {
  const [first, second] = [record(1, 0), record(2, 1)];
  const moved = [record(2, 0), record(1, 1)];
  itAccepts('all records at their places', () => judge([first, second], true));
  itAccepts('records that a merge has moved', () => judge(moved, false));
  itRefuses('moved records without a merge', /1 was record 0 and is 1/, () => judge(moved, true));
  itRefuses('the loss of a record with a receipt', /1 was confirmed/, () => judge([second], false));
  itRefuses('the loss of a record that was handled', /2 was confirmed/, () => judge([first], false));
  itRefuses('a record that is there twice', /twice/, () => judge([first, second, record(2, 2)], false));
  itRefuses('a record that the consumer never got', /3 was never handled/, () =>
    judge([first, second, record(3, 2)], true),
  );
  itRefuses('records of an edge in another order', /of the edge came after/, () =>
    judge(
      [
        { ...second, edge: 'e' },
        { ...first, edge: 'e' },
      ],
      true,
    ),
  );
});

/** The value 1 has a receipt, and the consumer has handled 1 and 2. A reader finds `events`. */
function judge(events: readonly StreamEvent[], keepsSequences: boolean): readonly string[] {
  const checker = new ReplicationChecker();
  checker.acknowledge(1, 0);
  for (const event of [record(1, 0), record(2, 1)]) checker.handle(event);
  return checker.findViolations(events, keepsSequences);
}

function record(value: number, sequence: number): StreamEvent {
  return { topic: '/t', headers: {}, source: 'a', captures: {}, timeMs: 0, value, sequence };
}
