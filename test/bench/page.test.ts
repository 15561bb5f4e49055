import assert from 'node:assert/strict';
import { goals, highestCase, idleCase, ordinaryCase, toPlantCase } from '../../bench/goals.js';
import { comparisonText, ordinaryText } from '../../bench/harness/comparison.js';
import { digestText, headlinesOf } from '../../bench/harness/digest.js';
import { budgetSpent, figureLine, type Line, type Machine } from '../../bench/harness/lines.js';
import { nextPage, pageText, parsePage, readPage, renewPage, replaceCases } from '../../bench/harness/page.js';
import { sizingText } from '../../bench/harness/sizing.js';
import { suites } from '../../bench/suites.js';
import { someMachine as early } from './some-machine.js';

const late: Machine = { ...early, at: '2026-01-02T00:00:00.000Z' };

describe('the bench page', () => {
  const lines = readPage();

  it('generates the comparison for the README, and marks what was not measured', () => {
    assert.match(comparisonText(lines.filter(({ bench }) => bench !== 'copies')), /not measured \(Kafka\)/);
  });

  it('accepts a single round for the ordinary fleet, and shows its cores, memory and p99', () => {
    const page = nextPage(
      [],
      [plantLine(ordinaryCase, 'scalebus-three-nodes', { cores: 0.2, MiB: 700, 'p99 ms': 230 })],
    );
    for (const toText of [comparisonText, ordinaryText]) {
      assert.match(toText(page.lines), /0\.2 cores and 700 MiB at p99 230 ms/);
    }
  });

  it('generates the table of the sizing guide, which distinguishes measured rows from calculated ones', () => {
    const text = sizingText([plantLine(ordinaryCase, 'scalebus-three-nodes', { cores: 0.3, MiB: 900 })]);
    assert.deepEqual(text.split('\n').slice(2, 4), [
      '| 10,000 | 60 s | 170 | 0.1 | 300 MiB | 5.2 GB | measured |',
      '| 20,000 | 60 s | 330 | 0.2 | 600 MiB | 10 GB | calculated |',
    ]);
  });

  it('rounds the highest rate down to two digits', () => {
    const line = plantLine(highestCase, 'scalebus-one-node', { 'reports/s': 7276 });
    assert.match(comparisonText([line]), /about 7,200 \(one node\), not measured \(three nodes/);
  });

  it('shows the p99 beside the CPU time of a report', () => {
    const run = [
      plantLine(toPlantCase(3000), 'scalebus-three-nodes', { 'CPU us': 200, 'p99 ms': 230 }),
      plantLine(toPlantCase(3000), 'mosquitto', { 'CPU us': 40, 'p99 ms': 3 }),
    ];
    const stack = plantLine(toPlantCase(3000), 'stack', { 'CPU us': 100, 'p99 ms': 4 });
    assert.match(comparisonText([...run, stack]), /100 µs at p99 4 ms[^]*200 µs at p99 230 ms/);
    assert.match(digestText(run), /200 µs at p99 230 ms \| \*\*40 µs\*\* at p99 3 ms/);
  });

  it('begins with a table of at most five rows', () => {
    assert.ok(suites.flatMap(({ name }) => headlinesOf(name)).length <= 5);
  });

  it('has a bench for each goal, and a short form of at most 15 minutes for all but the soak', () => {
    const short = new Map(suites.map(({ name, shortMinutes }) => [name, shortMinutes]));
    for (const { bench } of goals) assert.equal((short.get(bench) ?? 0) > 0, bench !== 'soak', bench);
    assert.ok([...short.values()].reduce((sum, minutes) => sum + minutes) <= 15);
  });
});

describe('the lines of the page', () => {
  const page = [figure(early, 'scalebus'), figure(early, 'limit'), figure(early, 'nats', 1)];
  const newer = [figure(late, 'scalebus'), figure(late, 'limit')];

  it('round-trip through the page text, which lists each machine once', () => {
    const lines = [...page, ...newer, goal(late, '100 B x64')];
    assert.deepEqual(parsePage(pageText(lines)), lines);
    assert.equal(pageText(lines).match(/some processor/g)?.length, 2);
  });

  it('all come from the newest run of each case', () => {
    const whole = [...newer, figure(late, 'nats'), goal(late, '100 B x64')];
    assert.deepEqual(nextPage(page, whole), { lines: whole, refused: [] });
    assert.deepEqual(nextPage([], [...whole, ...page]).lines, whole);
    assert.deepEqual(nextPage(whole, page).lines, whole);
  });

  it('are not replaced by a run that omits one of their contenders, unless its server is missing', () => {
    const { lines, refused } = nextPage(page, newer);
    assert.deepEqual(lines, page);
    assert.deepEqual(refused, [`rpc, 100 B x64, ${late.at}: without nats`]);
    const without = (why: string): readonly Line[] => [...newer, skipped(late, 'nats', why)];
    assert.deepEqual(nextPage(page, without(budgetSpent)).lines, page);
    assert.deepEqual(
      nextPage(page, without('nats-server is not installed')).lines,
      without('nats-server is not installed'),
    );
  });

  it('are not replaced by a run with too few rounds of scalebus for a median, nor by goals alone', () => {
    const quick = [figure(late, 'scalebus', 2), figure(late, 'limit'), figure(late, 'nats')];
    for (const run of [quick, quick.slice(1), [goal(late, '100 B x64')]]) {
      assert.deepEqual(nextPage(page, run).lines, page);
      assert.deepEqual(nextPage([], run).lines, []);
    }
  });

  it('are replaced by a whole run of a bench, even if its budget skipped contenders', () => {
    const other = { ...figure(early, 'scalebus'), bench: 'bus' };
    const gone = { ...figure(early, 'scalebus'), case: 'a case that was dropped' };
    assert.deepEqual(renewPage([...page, gone, other], 'rpc', newer), [other, ...newer]);
    const broken = [figure(late, 'limit')];
    assert.deepEqual(renewPage(page, 'rpc', broken), page);
  });

  it('show a failure of scalebus in place of its earlier figure', () => {
    const failed: Line = { kind: 'failed', bench: 'rpc', case: '100 B x64', peer: 'scalebus', why: 'lost', ...late };
    assert.deepEqual(renewPage(page, 'rpc', [failed]), [failed]);
    assert.deepEqual(replaceCases(page, [failed]), [failed]);
  });

  it('accept a failure from a single run, and clear it only after a run that retried the case', () => {
    const failed: Line = { kind: 'failed', bench: 'rpc', case: '100 B x64', peer: 'scalebus-awake', why: '', ...early };
    const again = { ...failed, ...late };
    assert.deepEqual(nextPage([figure(early, 'scalebus-awake')], [again]).lines, [again]);
    assert.deepEqual(nextPage([failed], newer).lines, [failed]);
  });

  it('accept a single round for a case that only has one', () => {
    const once = [figure(late, 'scalebus', 1)];
    assert.deepEqual(nextPage([figure(early, 'scalebus', 1)], once).lines, once);
  });

  it('accept a single-round case that is not on the page yet', () => {
    const runs = [
      ...[highestCase, idleCase].map((name) => plantLine(name, 'scalebus-three-nodes', { MiB: 1 })),
      { ...plantLine('200 devices: writing', 'scalebus', { 'bytes for a reading': 3 }), bench: 'history' },
    ];
    assert.deepEqual(nextPage([], runs), { lines: runs, refused: [] });
  });

  it('keep the commit of cases that a short run skips, and drop stale peers from the other cases', () => {
    const other = { ...figure(early, 'scalebus'), case: '16 B x64' };
    assert.deepEqual(replaceCases([...page, other], newer), [...newer, other]);
  });
});

function figure(machine: Machine, peer: string, rounds = 5): Line {
  const subject = { bench: 'rpc', case: '100 B x64', peer, payload: '100 B', concurrency: 64 };
  return figureLine(
    machine,
    subject,
    Array.from({ length: rounds }, () => ({ opsPerSec: 1000 })),
  );
}

function plantLine(name: string, peer: string, figures: Record<string, number>): Line {
  return figureLine(early, { bench: 'plant', case: name, peer, payload: '', concurrency: 1 }, [{ figures }]);
}

function skipped(machine: Machine, peer: string, why: string): Line {
  return { kind: 'skipped', bench: 'rpc', case: '100 B x64', peer, why, ...machine };
}

function goal(machine: Machine, name: string): Line {
  return { kind: 'goal', bench: 'rpc', case: name, metric: 'rate', value: 1, target: 2, met: false, ...machine };
}
