import assert from 'node:assert/strict';
import { choosePeriod, findSpan, moveRange, spanToRange } from '../../../../web/views/history/time-range.ts';

const nowMs = Date.parse('2030-01-31T12:00:00Z');
const at = (time: string): string => `2030-01-31T${time}Z`;

describe('a time range in the console', () => {
  it('has no span if it is invalid or empty', () => {
    for (const range of [
      { from: '', to: '' },
      { from: 'soon', to: '' },
      { from: '1h', to: at('10:00:00') },
    ]) {
      assert.equal(findSpan(range, nowMs), undefined);
    }
  });

  it('stays relative to now while it ends at the present', () => {
    const moved = (['in', 'out', 'later'] as const).map((move) => moveRange({ from: '24h', to: '' }, move, nowMs));
    assert.deepEqual(
      moved,
      ['12h', '2d', '24h'].map((from) => ({ from, to: '' })),
    );
  });

  it('moves by half of its length, and zooms around its middle', () => {
    const earlier = moveRange({ from: '2h', to: '' }, 'earlier', nowMs);
    assert.deepEqual(earlier, { from: at('09:00:00'), to: at('11:00:00') });
    assert.deepEqual(moveRange(earlier, 'in', nowMs), { from: at('09:30:00'), to: at('10:30:00') });
    assert.deepEqual(moveRange(earlier, 'later', nowMs), { from: '2h', to: '' });
  });

  it('stays valid after any number of zooms', () => {
    assert.deepEqual(spanToRange({ fromMs: nowMs, toMs: nowMs }), { from: at('11:59:55'), to: at('12:00:05') });
    for (const move of ['in', 'out', 'earlier'] as const) {
      let range = { from: '30d', to: '' };
      for (let count = 0; count < 2000; count += 1) range = moveRange(range, move, nowMs);
      assert.ok(findSpan(range, nowMs), `${move} gives ${JSON.stringify(range)}`);
    }
  });

  it('gets finer periods when it is shorter, but whole hours where only summaries are retained', () => {
    const spans = [60_000, 3_600_000, 86_400_000, 365 * 86_400_000].map((ms) => ({ fromMs: nowMs - ms, toMs: nowMs }));
    assert.deepEqual(
      spans.map((span) => choosePeriod(span)),
      ['1s', '10s', '5m', 'day'],
    );
    assert.deepEqual(
      spans.map((span) => choosePeriod(span, nowMs - 120_000)),
      ['1s', '1h', '1h', 'day'],
    );
  });
});
