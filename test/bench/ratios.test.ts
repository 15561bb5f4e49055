import assert from 'node:assert/strict';
import { comparisonText } from '../../bench/harness/comparison.ts';
import { figureLine, type FigureLine } from '../../bench/harness/lines.ts';
import { nextPage } from '../../bench/harness/page.ts';
import { bestLines, tableText } from '../../bench/harness/table.ts';
import { judge } from '../../bench/harness/verdicts.ts';
import { someMachine } from './some-machine.ts';

const name = '100 B x64';
const late = { ...someMachine, node: 'v24.0.0', at: '2027-01-01T00:00:00.000Z' };

describe('the lines of a headline run', () => {
  it('have a winner if the interval excludes 1, whatever the spread of the turns is', () => {
    assert.match(comparisonText(createRun(1.05)), /\| \*\*110\*\* \| 100 \| rsocket-java \|/);
    assert.match(comparisonText(createRun(0.99)), /\| 110 \| 100 \| rsocket-java \|/);
    assert.deepEqual(
      [...bestLines(createRun(1.05))].map(({ peer }) => peer),
      ['scalebus'],
    );
    assert.equal(bestLines(createRun(0.99)).size, 0);
    assert.match(
      tableText(createRun(1.05)),
      /scalebus \/ rsocket-java +ops\/s +1\.12 +1\.05 to 1\.2 +beyond the noise/,
    );
    assert.match(tableText(createRun(0.99)), /within the noise/);
  });

  it('meet a goal by the ratio within the rounds', () => {
    const goal = {
      bench: 'rpc',
      text: '',
      of: [name, 'scalebus', 'ops/s'],
      by: [name, 'rsocket-java', 'ops/s'],
    } as const;
    const { value, result, isClose } = judge({ ...goal, atLeast: 1.11 }, createRun(1.05));
    assert.deepEqual({ value, result, isClose }, { value: 1.12, result: 'met', isClose: true });
    assert.equal(judge({ ...goal, atLeast: 1 }, createRun(1.05)).isClose, false);
  });

  it('replace their case on the page, while other cases keep their commit and version', () => {
    const other = { ...createLine('scalebus', 1, someMachine), case: '100 B x1' };
    const page = [createLine('scalebus', 1, someMachine), createLine('cote', 1, someMachine), other];
    assert.deepEqual(nextPage(page, createRun(1.05)), { lines: [...createRun(1.05), other], refused: [] });
  });
});

function createLine(peer: string, rate: number, machine = late): FigureLine {
  const rounds = [0.5, 1, 2].map((share) => ({ opsPerSec: rate * share }));
  return figureLine(machine, { bench: 'rpc', case: name, peer, payload: '100 B', concurrency: 64 }, rounds);
}

function createRun(low: number): FigureLine[] {
  const ratios = [{ of: 'scalebus', figure: 'ops/s', median: 1.12, low, high: 1.2 }] as const;
  return [createLine('scalebus', 110), { ...createLine('rsocket-java', 100), ratios }, createLine('nats-go', 10)];
}
