import assert from 'node:assert/strict';
import { figureLine, type Line, type Machine, wholeBench } from '../../bench/harness/lines.ts';
import { addRows } from '../../bench/harness/program-lines.ts';
import { Sheet } from '../../bench/harness/sheet.ts';
import { type Goal, judge, verdictRows } from '../../bench/harness/verdicts.ts';
import { someMachine } from './some-machine.ts';

const goal: Goal = {
  bench: 'plant',
  text: 'CPU, of mosquitto',
  of: ['a case', 'scalebus', 'CPU us'],
  by: ['a case', 'mosquitto', 'CPU us'],
  atMost: 4,
};

describe('the goals of the bench page', () => {
  const cells = (...lines: Line[]): string =>
    verdictRows([judge(goal, lines)])[1]
      ?.slice(2)
      .join(' | ') ?? '';

  it('are met up to their bound, and missed beyond it', () => {
    assert.equal(cells(cost('scalebus', 120), cost('mosquitto', 30)), '4 | at most 4 | met | abc1234');
    assert.equal(cells(cost('scalebus', 123), cost('mosquitto', 30)), '4.1 | at most 4 | missed | abc1234');
  });

  it('are not measured without the peer, or with the peer of another run', () => {
    const later = cost('mosquitto', 30, { ...someMachine, at: '2026-02-01T00:00:00.000Z' });
    for (const lines of [[], [cost('scalebus', 1)], [cost('scalebus', 1), later]]) {
      assert.equal(cells(...lines), ' | at most 4 | not measured | ');
    }
  });

  it('are missed after a later run that ended before their case', () => {
    const lines = [cost('scalebus', 120), cost('mosquitto', 30)];
    const broken: Line = {
      kind: 'failed',
      bench: 'plant',
      case: wholeBench,
      peer: 'scalebus',
      why: '',
      ...someMachine,
    };
    assert.match(cells(...lines, broken), /\| met \|/);
    assert.match(cells(...lines, { ...broken, at: '2026-02-01T00:00:00.000Z' }), /^failed \| at most 4 \| missed/);
  });

  it('are flagged when they are met by less than the spread of the rounds', () => {
    const peer = { ...cost('mosquitto', 30), spread: 0.3 };
    assert.match(cells(cost('scalebus', 100), peer), /\| met, within the spread \|/);
    assert.match(cells(cost('scalebus', 90), peer), /\| met \|/);
    assert.match(cells(cost('scalebus', 123), peer), /\| missed \|/);
  });

  it('take the spread of their own figure, which need not be a rate', () => {
    const cellsOf = (cpuUs: readonly number[]): string => {
      const sheet = new Sheet('plant');
      sheet.addFigures('a case', 'scalebus', { 'CPU us': cpuUs, 'p99 ms': [1, 10, 100] }, 3);
      sheet.addFigures('a case', 'mosquitto', { 'CPU us': 30 }, 1);
      return cells(...sheet.lines);
    };
    assert.match(cellsOf([120, 90, 100]), /^3.33 at p99 10 ms \| at most 4 \| met, within the spread \|/);
    assert.match(cellsOf([101, 99, 100]), /^3.33 at p99 10 ms \| at most 4 \| met \|/);
  });

  it('are missed where scalebus has failed', () => {
    const failed: Line = { kind: 'failed', bench: 'plant', case: 'a case', peer: 'scalebus', why: '', ...someMachine };
    assert.equal(cells(failed), 'failed | at most 4 | missed | abc1234');
  });

  it('are missed where scalebus has failed in the divisor, but not where a peer has', () => {
    const resultOf = (peer: string): string => {
      const failed: Line = { kind: 'failed', bench: 'plant', case: 'small', peer, why: '', ...someMachine };
      return judge({ ...goal, by: ['small', peer, 'CPU us'] }, [cost('scalebus', 1), failed]).result;
    };
    assert.deepEqual(['scalebus', 'mosquitto', 'scalebus-23bcc59'].map(resultOf), [
      'missed',
      'not measured',
      'not measured',
    ]);
  });
});

describe('the output of a bench program', () => {
  it('gives a case for each row that has a name', () => {
    const sheet = new Sheet('stalls');
    const rows = [{ group: 'edge', name: 'lists', turnMs: 7, holds: true }];
    addRows(
      sheet,
      [
        'a sentence',
        ...[{ bench: 'stalls', rows }, { name: 'move', p99Ms: 3 }, { count: 1 }].map((one) => JSON.stringify(one)),
      ].join('\n'),
    );
    const found = sheet.lines.map((line) => [line.case, line.kind === 'figure' && line.figures]);
    assert.deepEqual(found, [
      ['edge: lists', { 'turn ms': 7 }],
      ['move', { 'p99 ms': 3 }],
    ]);
  });

  it('keeps the spread of the figures that have samples', () => {
    const sheet = new Sheet('mqtt-sessions');
    addRows(sheet, JSON.stringify({ name: 'pairs', sameUs: 10, ratio: 2, samples: { sameUs: [9, 10, 12] } }));
    const found = sheet.lines.map((line) => line.kind === 'figure' && [line.figures, line.spreads]);
    assert.deepEqual(found, [[{ 'same us': 10, ratio: 2 }, { 'same us': 0.3 }]]);
  });

  it('has headings of words', () => {
    const sheet = new Sheet('files');
    addRows(sheet, JSON.stringify({ name: 'file', cpuMsMax: 1, homeMoreMB: 2, peakMiB: 3, 'of Node': 4 }));
    const headings = sheet.lines.flatMap((line) => (line.kind === 'figure' ? Object.keys(line.figures ?? {}) : []));
    assert.deepEqual(headings, ['CPU ms max', 'home more MB', 'peak MiB', 'of Node']);
  });

  it('gives a verdict for each of its goals', () => {
    const sheet = new Sheet('tenants');
    const goals = [2, 2.001].map((value) => ({ name: 'flood', metric: 'timesUsual', value, atMost: 2 }));
    addRows(sheet, JSON.stringify({ bench: 'tenants', rows: [], goals }));
    assert.deepEqual(
      sheet.lines.map((line) => line.kind === 'goal' && line.met),
      [true, false],
    );
  });
});

function cost(peer: string, cpuUs: number, machine: Machine = someMachine): Line {
  const subject = { bench: 'plant', case: 'a case', peer, payload: '', concurrency: 1 };
  return figureLine(machine, subject, [{ figures: { 'CPU us': cpuUs } }]);
}
