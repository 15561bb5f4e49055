import assert from 'node:assert/strict';
import { History, type Promises } from './history.ts';

/** 1 is confirmed at place 7 and consumed, 2 is refused, and the end of 3 is unknown. */
function createHistory(promises: Promises = {}): History {
  const history = new History(promises);
  history.end(history.begin(), { result: 'confirmed', place: 7 });
  history.end(history.begin(), { result: 'refused', error: 'no room' });
  history.begin();
  history.arrive(1);
  return history;
}

describe('the checker of the fault tests', () => {
  const one = { id: 1, place: 7 };

  it('accepts a write with an unknown outcome, whether it is present or not', () => {
    assert.deepEqual(createHistory({ end: 'consumer' }).check([one]), []);
    assert.deepEqual(createHistory().check([one, { id: 3 }]), []);
  });

  for (const [held, fault] of [
    [[], '1 was confirmed and is lost'],
    [[one, one], '1 is there twice'],
    [[{ id: 1, place: 8 }], '1 has moved from 7 to 8'],
    [[one, { id: 2 }], '2 is there, but was refused: no room'],
    [[one, { id: 3 }], '3 reached no consumer'],
    [[one, { id: 4 }], '4 was never written'],
  ] as const) {
    it(`finds that ${fault}`, () => assert.deepEqual(createHistory({ end: 'consumer' }).check(held), [fault]));
  }

  it('distinguishes an incomplete read from a lagging consumer', () => {
    const history = createHistory({ end: 'consumer' });
    assert.deepEqual(history.checkAtOnce([]), ['1 was confirmed and is lost']);
    assert.deepEqual(history.checkAtOnce([one, { id: 3, lacks: 'alarm' }]), []);
  });

  describe('for reports', () => {
    const createReports = (): History => createHistory({ end: 'bridge', isAtLeastOnce: true });

    it('accepts a duplicate, and an unacknowledged report that only the stream has', () => {
      assert.deepEqual(createReports().check([one, one, { id: 3, lacks: 'alarm' }]), []);
    });

    it('finds an acknowledged report without its alarm', () => {
      assert.deepEqual(createReports().check([{ ...one, lacks: 'alarm' }]), ['1 has no alarm']);
    });

    it('finds an acknowledged report that the bridge has not delivered', () => {
      const history = createReports();
      history.end(3, { result: 'confirmed' });
      assert.deepEqual(history.check([one, { id: 3 }]), ['3 reached no bridge']);
    });
  });
});
