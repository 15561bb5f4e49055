import type { HistoryPoint } from '../../src/index.ts';
import { itAccepts, itRefuses } from '../testing/checker-cases.ts';
import { findMissingWork, findReadingFaults } from './readings-checker.ts';

const hourMs = 3_600_000;
const point = (id: number, device = 'a/1'): HistoryPoint => ({ device, timeMs: id, properties: { id } });
const points = [point(1), point(2)];

function judge(count: readonly (number | null)[], sum: readonly (number | null)[], more = {}, seen = points) {
  const series = [{ group: 'a/1', property: 'id', values: { count, sum } }];
  const answer = { timesMs: [0, hourMs], series, completeUntilMs: 0, ...more };
  return () => findReadingFaults({ points: seen, answer });
}

describe('the checker of the readings in the fault tests', () => {
  const takeover = { notes: ['the history did not record: connects may be missing, but no acknowledged report'] };
  itAccepts('aggregates that have each point once', judge([2, null], [3, null], takeover));
  itRefuses('a reading that counts twice', /counts 3 with the sum 5, but has 2/, judge([3, null], [5, null]));
  itRefuses('a reading that the summary lacks', /counts 1 with the sum 1, but has 2/, judge([1, null], [1, null]));
  itRefuses('a summary with another value', /the sum 4, but has 2 with the sum 3/, judge([2, null], [4, null]));
  itRefuses('a summary whose points are gone', /01:00:00.000Z counts 1 .* but has 0/, judge([2, 1], [3, 7]));
  itRefuses('a device without aggregates', /a\/2 .* no aggregates/, judge([2], [3], {}, [...points, point(3, 'a/2')]));
  itRefuses('a loss that the history admits', /was lost/, judge([2], [3], { notes: ['stored data was lost'] }));

  const [merged, settled] = [
    { shelf: 'young', level: 1 },
    { shelf: 'hours', level: 0 },
  ];
  itAccepts('a leader that has merged and settled', () => findMissingWork([merged, settled]));
  itRefuses('a trial without a merge', /no runs were merged/, () => findMissingWork([settled]));
  itRefuses('a trial without a settled day', /no day was settled/, () => findMissingWork([merged]));
});
