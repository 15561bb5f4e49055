import assert from 'node:assert/strict';
import { hasUnseenRecords, termsToHistory, toNextId } from '../../../../src/state/streams/machine/removal-history.ts';
import type { Term } from '../../../../src/state/streams/machine/term-history.ts';

function term(number: number, first: number, leader: string, copy?: string): Term {
  return { id: `${leader}${number}`.padEnd(32, '-'), number, first, home: leader, ...(copy !== undefined && { copy }) };
}

describe('the term history in the tombstone of a removed stream', () => {
  const shared = term(1, 1, 'b', 'a');
  const history = termsToHistory([shared, term(2, 5, 'a')], 'a');

  it('covers old records, and those that got no receipt', () => {
    for (const next of [1, 5, 7]) assert.equal(hasUnseenRecords({ terms: [shared], next }, history), false);
    assert.equal(hasUnseenRecords({ terms: [shared, term(2, 5, 'b')], next: 5 }, history), false);
  });

  it('does not cover pending records that the next term has confirmed, even before they are marked', () => {
    assert.equal(hasUnseenRecords({ terms: [shared, term(2, 7, 'b')], next: 7 }, history), true);
  });

  it('does not cover records that are marked as confirmed', () => {
    const judge = (next: number) => hasUnseenRecords({ terms: [shared], next: 7 }, history, { term: shared.id, next });
    assert.deepEqual([judge(5), judge(6)], [false, true]);
  });

  it('does not cover the records of another term, or those that a leader confirmed alone', () => {
    assert.equal(hasUnseenRecords({ terms: [shared, term(2, 5, 'b')], next: 6 }, history), true);
    const own = { terms: [term(1, 1, 'b')], next: 6 };
    assert.equal(hasUnseenRecords(own, termsToHistory([...own.terms, term(2, 5, 'a')], 'a')), true);
    assert.equal(hasUnseenRecords(own, termsToHistory(own.terms, 'a')), true);
  });

  it('is inconclusive for terms before its oldest one', () => {
    const later = Array.from({ length: 64 }, (_, index) => term(index + 2, 5, 'a'));
    assert.equal(hasUnseenRecords({ terms: [shared], next: 5 }, termsToHistory([shared, ...later], 'a')), undefined);
  });
});

describe('the next id of a stream', () => {
  it('has 32 digits', () => {
    assert.deepEqual(['0'.repeat(32), 'f'.repeat(32)].map(toNextId), [`${'0'.repeat(31)}1`, '0'.repeat(32)]);
  });
});
