import assert from 'node:assert/strict';
import type { RuleActivity } from '../../../../src/features/rules/rule-view.ts';
import { addToTally, countStage } from '../../../../web/views/rules/step-counts.ts';

describe('the counts of steps', () => {
  it('add summaries and single entries, and keep a rare sample', () => {
    const event = { kind: 'event', rule: 'r', topic: '/a', value: 1 } as const;
    const flood = Array.from({ length: 10 }, (_, atMs): RuleActivity => ({
      ...event,
      atMs,
      outcome: 'filtered',
      count: 100,
    }));
    const { figures, samples } = countStage(
      addToTally(new Map(), [{ ...event, atMs: -1, outcome: 'out' }, ...flood]),
      'where',
    );
    assert.deepEqual(figures, [
      ['passed', 1],
      ['stopped', 1000],
    ]);
    assert.deepEqual(
      samples.map(({ atMs }) => atMs),
      [9, 8, 7, -1],
    );
  });
});
