import { findDeliveryFaults, type SentMessage } from '../../../../src/features/broker/sim/sessions-checker.js';
import { itAccepts, itRefuses } from '../../../testing/checker-cases.js';

describe('features/broker/sim/sessions-checker', () => {
  const sent: SentMessage[] = [
    { payload: 'a', qos: 2, line: 'one', isPromised: true },
    { payload: 'b', qos: 2, line: 'one', isPromised: true },
    { payload: 'c', qos: 1, line: 'two', isPromised: false },
  ];
  const judge = (...got: string[]): string[] => findDeliveryFaults('r', sent, got, { isOnce: true, isOrdered: true });
  itAccepts('the promised messages', () => judge('a', 'b'));
  itAccepts('a repetition at QoS 1, and any order between two lines', () => judge('c', 'a', 'b', 'c'));
  itRefuses('a lost message', /did not get b/, () => judge('a'));
  itRefuses('a message for another client', /not for it/, () => judge('a', 'b', 'x'));
  itRefuses('a repetition at QoS 2', /got a twice/, () => judge('a', 'b', 'a'));
  itRefuses('another order in one line', /b too early/, () => judge('b', 'a'));
});
