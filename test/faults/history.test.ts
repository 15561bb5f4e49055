import assert from 'node:assert/strict';
import { History } from './history.js';

/** 1 is confirmed at place 7 and consumed, 2 is refused, and the end of 3 is unknown. */
function createHistory(): History {
  const history = new History();
  history.end(history.begin(), { result: 'confirmed', place: 7 });
  history.end(history.begin(), { result: 'refused', error: 'no room' });
  history.begin();
  history.consume(1);
  return history;
}

describe('the checker of the fault tests', () => {
  const one = { id: 1, place: 7 };

  it('accepts a write with an unknown end, whether it is there or not', () => {
    assert.deepEqual(createHistory().check([one], true), []);
    assert.deepEqual(createHistory().check([one, { id: 3 }], false), []);
  });

  for (const [held, fault] of [
    [[], '1 was confirmed and is lost'],
    [[one, one], '1 is there twice'],
    [[{ id: 1, place: 8 }], '1 has moved from 7 to 8'],
    [[one, { id: 2 }], '2 is there, but was refused: no room'],
    [[one, { id: 3 }], '3 reached no consumer'],
    [[one, { id: 4 }], '4 was never written'],
  ] as const) {
    it(`finds that ${fault}`, () => assert.deepEqual(createHistory().check(held, true), [fault]));
  }
});
