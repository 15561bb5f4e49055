import assert from 'node:assert/strict';
import { Sheet } from '../../bench/harness/sheet.ts';
import {
  addTrends,
  judgeTrends,
  restartSample,
  type Sample,
  sampleCount,
  sampleFigures,
} from '../../bench/plant/flatness.ts';

const level: Sample = { 'live MiB': 150, 'resident MiB': 500, 'open files': 3100, 'CPU us': 400 };

describe('the verdict of a soak test', () => {
  const growing = (change: (at: number) => Partial<Sample>): string[] =>
    judgeTrends(Array.from({ length: sampleCount }, (_, at) => ({ ...level, ...change(at) })))
      .filter(({ isFlat }) => !isFlat)
      .map(({ figure }) => figure);

  it('tolerates a warm-up and one slow sample', () => {
    assert.deepEqual(
      growing((at) => ({ 'live MiB': Math.min(150, 50 + at * 20), 'CPU us': at === 28 ? 4000 : 400 })),
      [],
    );
  });

  it('names each figure that grows', () => {
    for (const figure of sampleFigures) {
      assert.deepEqual(
        growing((at) => ({ [figure]: level[figure] * (1 + at / 40) })),
        [figure],
      );
    }
  });

  it('detects a leak even though a restart reset it once', () => {
    assert.deepEqual(
      growing((at) => ({ 'live MiB': 150 + (at < restartSample ? at * 50 : at) })),
      ['live MiB'],
    );
  });

  it('has a goal with growth and limit for each figure', () => {
    const end: Sample = { 'live MiB': 159, 'resident MiB': 450, 'open files': 3131, 'CPU us': 440 };
    const sheet = new Sheet('soak');
    addTrends(
      sheet,
      'soak',
      'scalebus',
      judgeTrends(Array.from({ length: sampleCount }, (_, at) => (at < 20 ? level : end))),
    );
    assert.deepEqual(
      sheet.lines.flatMap((line) => (line.kind === 'goal' ? [[line.metric, line.value, line.target, line.met]] : [])),
      [
        ['growth of live MiB, %', 6, 5, false],
        ['growth of resident MiB, %', -10, 15, true],
        ['growth of open files, %', 1, 1, true],
        ['growth of CPU us, %', 10, 20, true],
      ],
    );
  });

  it('fails for a figure that could not be read', () => {
    assert.deepEqual(
      growing(() => ({ 'CPU us': NaN })),
      ['CPU us'],
    );
  });
});
