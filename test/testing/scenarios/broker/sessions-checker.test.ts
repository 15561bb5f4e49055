import {
  type ClientsAtEnd,
  findClientViolations,
  findDeliveryViolations,
  findRetainedViolations,
  findWillViolations,
  type SentMessage,
} from './sessions-checker.ts';
import { itAccepts, itRefuses } from '../../checker-cases.ts';

describe('testing/scenarios/broker/sessions-checker', () => {
  const sent: SentMessage[] = [
    { payload: 'a', qos: 2, orderingKey: 'one', mustArrive: true },
    { payload: 'b', qos: 2, orderingKey: 'one', mustArrive: true },
    { payload: 'c', qos: 1, orderingKey: 'two', mustArrive: false },
  ];
  const judge = (...got: string[]): string[] =>
    findDeliveryViolations('r', sent, got, { isExactlyOnce: true, isOrdered: true });
  itAccepts('the promised messages', () => judge('a', 'b'));
  itAccepts('a repetition at QoS 1, and any order between two lines', () => judge('c', 'a', 'b', 'c'));
  const judgeWills = (...got: string[]): string[] => findWillViolations(got, new Set([1, 3]));
  itAccepts('a repeated will before the next connection', () =>
    judgeWills('online 1', 'offline 1', 'offline 1', 'online 3'),
  );
  itAccepts('the late will of a connection without a CONNACK', () => judgeWills('online 3', 'offline 2'));
  itRefuses('a will after the next connection', /will of connection 1 came after/, () =>
    judgeWills('online 3', 'offline 1'),
  );
  itRefuses('a lost message', /did not get b/, () => judge('a'));
  itRefuses('a message for another client', /not for it/, () => judge('a', 'b', 'x'));
  itRefuses('a repetition at QoS 2', /got a twice/, () => judge('a', 'b', 'a'));
  itRefuses('another order in one line', /b too early/, () => judge('b', 'a'));

  itAccepts('the last retained message of a line', () => findRetainedViolations(sent, ['b'], true));
  itRefuses('an older retained message', /a is retained/, () => findRetainedViolations(sent, ['a'], true));
  itRefuses('no retained message, also after a partition', /is lost/, () => findRetainedViolations(sent, [], false));

  const [here, gone] = [
    { node: 'a', state: 'connected' },
    { node: 'b', state: 'closed' },
  ];
  const roamer = { clientId: 'r', newSessionCount: 1 };
  const end = (given: Partial<ClientsAtEnd>): string[] =>
    findClientViolations(
      { sameIdClients: [here, gone], persistentClients: [roamer], devices: [here, gone], wills: ['b'], ...given },
      true,
    );
  itAccepts('one connection for an id, one session, and one will', () => end({}));
  itRefuses('two connections with one id', /one id/, () => end({ sameIdClients: [here, here] }));
  itRefuses('a second session', /lost its session/, () =>
    end({ persistentClients: [{ ...roamer, newSessionCount: 2 }] }),
  );
  itRefuses('a missing will', /came 0 times/, () => end({ wills: [] }));
  itRefuses('a will that comes twice', /came 2 times/, () => end({ wills: ['b', 'b'] }));
  itRefuses('the will of a connected client', /a is connected/, () => end({ wills: ['a', 'b'] }));
});
