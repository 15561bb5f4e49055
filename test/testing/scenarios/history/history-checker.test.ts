import assert from 'node:assert/strict';
import { findHistoryErrors, type SeenHistory } from './history-checker.ts';
import { historyScenario } from './history-scenario.ts';
import { itAccepts, itRefuses } from '../../checker-cases.ts';

const sent = [
  { device: 'a/1', timeMs: 1, n: 10, isAcknowledged: true },
  { device: 'a/1', timeMs: 2, n: 20, isAcknowledged: false },
  { device: 'old/1', timeMs: 3, n: 30, isAcknowledged: true },
];
const point = { device: 'a/1', timeMs: 1, properties: { n: 10 } };
const totalsOf = (count: number, sum: number): SeenHistory['totals'] => new Map([['a/1', { count, sum }]]);

function judge(change: Partial<SeenHistory>, isQuiet = true): () => readonly string[] {
  const seen = { points: [point], totals: totalsOf(1, 10), devices: ['a/1'], ...change };
  return () => findHistoryErrors({ sent, removed: new Set(['old/1']), isQuiet }, seen);
}

describe('the history checker', () => {
  const unsure = { ...point, timeMs: 2, properties: { n: 20 } };
  itAccepts('a history without a reading that was not acknowledged', judge({}));
  itAccepts('a history with it', judge({ points: [point, unsure], totals: totalsOf(2, 30) }));
  itAccepts('such a reading that arrives between two questions', judge({ totals: totalsOf(2, 30) }, false));

  const missing = judge({ points: [], totals: new Map() });
  itRefuses('a missing reading', /^the acknowledged reading a\/1 at 1 is missing$/, missing);
  itRefuses('a doubled reading', /^a\/1 at 1 is there twice$/, judge({ points: [point, point] }));
  const changed = judge({ points: [{ ...point, properties: { n: 11 } }] });
  itRefuses('a changed reading', /^nobody has sent this value of a\/1 at 1$/, changed);
  const invented = judge({ points: [point, { ...point, timeMs: 9 }] });
  itRefuses('an invented reading', /^nobody has sent this value of a\/1 at 9$/, invented);

  const [tooFew, tooMany] = [/^the summaries of a\/1 lack readings$/, /^the summaries of a\/1 have too many readings$/];
  for (const isQuiet of [true, false]) {
    const when = isQuiet ? 'at rest' : 'while devices report';
    itRefuses(`summaries of too few readings ${when}`, tooFew, judge({ totals: new Map() }, isQuiet));
    itRefuses(`summaries of too many readings ${when}`, tooMany, judge({ totals: totalsOf(3, 30) }, isQuiet));
  }
  itRefuses('summaries that count a reading twice', tooMany, judge({ totals: totalsOf(2, 20) }));

  const isBack = /^the removed device old\/1 is back$/;
  const old = { device: 'old/1', timeMs: 3, properties: { n: 30 } };
  itRefuses('a reading of a removed device', isBack, judge({ points: [point, old] }));
  itRefuses('a removed device in the list', isBack, judge({ devices: ['a/1', 'old/1'] }));
  itRefuses('a device that is not listed', /^a\/1 is not listed$/, judge({ devices: [] }));
});

describe('the history scenario', () => {
  for (const [seed, where] of [
    [4, 'on one node'],
    [3, 'with copies'],
  ] as const) {
    it(`loses and duplicates nothing ${where} @slow`, async () => {
      const { faults, counts } = await historyScenario.run(seed);
      assert.deepEqual(faults, []);
      assert.ok((counts['answers'] ?? 0) >= 4);
    }).timeout(180_000);
  }
});
