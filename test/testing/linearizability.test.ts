import assert from 'node:assert/strict';
import {
  checkLinearizable,
  type HistoryCall,
  type RegisterCall,
  registerModel,
} from '../../src/testing/linearizability.ts';

type Call = HistoryCall<RegisterCall>;
const read = (start: number, end: number, value: string): Call => ({ start, end, call: { type: 'read', value } });
const write = (start: number, end: number, value: string): Call => ({ start, end, call: { type: 'write', value } });
const create = (value: string): Call => ({ start: 1, end: 2, call: { type: 'write', value, expected: '' } });

describe('testing/registry/linearizability', () => {
  const cases: readonly (readonly [string, string, readonly Call[]])[] = [
    ['legal', 'overlapping writes in either order', [write(1, 4, 'a'), write(2, 5, 'b'), read(6, 7, 'a')]],
    ['legal', 'an unanswered write that never happens', [write(1, Infinity, 'a'), read(2, 3, '')]],
    ['legal', 'an unanswered write that happens late', [write(1, Infinity, 'a'), write(2, 3, 'b'), read(4, 5, 'a')]],
    ['illegal', 'a stale read', [write(1, 2, 'a'), write(3, 4, 'b'), read(5, 6, 'a')]],
    ['illegal', 'a read from the future', [read(1, 2, 'a'), write(3, 4, 'a')]],
    ['illegal', 'a value that goes back', [write(1, 9, 'a'), read(2, 3, 'a'), read(4, 5, '')]],
    [
      'illegal',
      'a write that happens twice',
      [write(1, Infinity, 'a'), read(2, 3, 'a'), write(4, 5, 'b'), read(6, 7, 'a')],
    ],
    ['illegal', 'two winners of a compare-and-set', [create('a'), create('b')]],
    ['illegal', 'a refusal without a reason', [{ start: 1, end: 2, call: { type: 'refused', expected: '' } }]],
  ];
  for (const [verdict, name, history] of cases) {
    it(`classifies ${name} as ${verdict}`, () => assert.equal(checkLinearizable(registerModel, history), verdict));
  }

  it('returns unknown when a search exceeds its limit', () => {
    const history = [...Array.from({ length: 20 }, (_, index) => write(1, 2, `${index}`)), read(3, 4, 'other')];
    assert.equal(checkLinearizable(registerModel, history, 1000), 'unknown');
  });
});
