import assert from 'node:assert/strict';
import { type PlotValues, findDots, findValueAt, joinLines, toPlotValues } from '../../../web/ui/chart-lines.ts';

function draw(...lines: readonly (readonly number[])[]): PlotValues[] {
  return toPlotValues(joinLines(lines.map((times) => ({ name: '', points: times.map((ms) => [ms, ms] as const) }))))
    .drawn;
}

describe('the lines of a chart', () => {
  it('break where the next value is unusually far away', () => {
    assert.deepEqual(draw([1, 2, 3, 6, 7]), [[1, 2, 3, null, 6, 7]]);
    assert.deepEqual(draw([1, 2, 1000]), [[1, 2, null, 1000]]);
  });

  it('stay connected where periods and reports are out of step', () => {
    assert.deepEqual(draw([15, 30, 60, 75]), [[15, 30, 60, 75]]);
  });

  it('continue across the timestamps of other lines, except in a gap', () => {
    assert.deepEqual(draw([10, 20, 30, 90], [15, 45, 75]), [
      [10, undefined, 20, 30, null, null, null, 90],
      [undefined, 15, undefined, undefined, undefined, 45, 75, undefined],
    ]);
  });

  it('have a dot for an isolated value', () => {
    const [many = []] = draw([...Array.from({ length: 50 }, (_, ms) => ms), 100, 200, 201]);
    assert.deepEqual(
      findDots(many).map((at) => many[at]),
      [100],
    );
    assert.deepEqual(findDots([1, undefined, 2]), [0, 2]);
  });

  it('have no value under a pointer in a gap or beyond their ends', () => {
    const drawn = [undefined, 1, undefined, undefined, 2, null, 3];
    assert.deepEqual(
      drawn.map((_value, at) => findValueAt(drawn, at)),
      [undefined, 1, 1, 2, 2, undefined, 3],
    );
  });
});
