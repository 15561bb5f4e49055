import assert from 'node:assert/strict';
import { dayMs, days, listBatches, reportsOfDevice } from '../../bench/history/readings.ts';
import { compareRows, type Row } from '../../bench/history/system.ts';

describe('the history bench', () => {
  it('generates deterministic reports, with increasing times within the month', () => {
    const list = (length: number) => [...listBatches({ devices: 2, fromMs: 0 }, length)].flat();
    const reports = list(999);
    assert.deepEqual(reports, list(5000));
    assert.equal(reports.length, 2 * reportsOfDevice);
    assert.ok(reports.every(({ timeMs }, at) => timeMs > (reports[at - 2]?.timeMs ?? -1) && timeMs < days * dayMs));
  });

  it('rejects a result with a wrong device, time or value, or a missing row', () => {
    const expected: Row[] = [['a', 1, 0.3]];
    compareRows('same', [['a', 1, 0.1 + 0.2]], expected);
    const wrong: Row[][] = [[], [['b', 1, 0.3]], [['a', 2, 0.3]], [['a', 1, 0.31]], [['a', 1, NaN]], [['a', 1]]];
    for (const rows of wrong) assert.throws(() => compareRows('wrong', rows, expected), /wrong/);
  });
});
