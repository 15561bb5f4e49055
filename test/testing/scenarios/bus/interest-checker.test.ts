import { findInterestErrors } from './interest-checker.ts';
import { itAccepts, itRefuses } from '../../checker-cases.ts';

describe('testing/scenarios/bus/interest-checker', () => {
  itAccepts('a node that knows who wants a topic', () => judge('b'));
  itRefuses('a subscriber that a node does not know', /not b$/, () => judge());
  itRefuses('a subscriber that has gone', /a believes that b c want/, () => judge('c', 'b'));
});

/** `a` and `b` want the topic, and `a` sends it to these nodes. */
function judge(...sendsTo: string[]): readonly string[] {
  return findInterestErrors([
    { node: 'a', topic: '/t', wants: true, sendsTo },
    { node: 'b', topic: '/t', wants: true, sendsTo: ['a'] },
    { node: 'c', topic: '/t', wants: false, sendsTo: ['b', 'a'] },
  ]);
}
