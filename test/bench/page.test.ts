import assert from 'node:assert/strict';
import { goals, highestCase, idleCase, ordinaryCase } from '../../bench/goals.ts';
import { budgetSpent, figureLine, type Line, type Machine } from '../../bench/harness/lines.ts';
import { nextPage, pageText, parsePage, renewPage, replaceCases } from '../../bench/harness/page.ts';
import { sizingText } from '../../bench/harness/sizing.ts';
import { suites } from '../../bench/suites.ts';
import { someMachine as early } from './some-machine.ts';

const late: Machine = { ...early, at: '2026-01-02T00:00:00.000Z' };

describe('the bench page', () => {
  it('generates the table of the sizing guide, which distinguishes measured rows from calculated ones', () => {
    const text = sizingText([plantLine(ordinaryCase, 'scalebus-three-nodes', { cores: 0.3, MiB: 900, 'p99 ms': 230 })]);
    assert.deepEqual(text.split('\n').slice(2, 4), [
      '| 10,000 | 60 s | 170 | 0.1 | 230 ms | 300 MiB | 5.2 GB | measured |',
      '| 20,000 | 60 s | 330 |  |  | 600 MiB | 10 GB | calculated |',
    ]);
  });

  it('has a bench for each goal, and a short form of at most 25 minutes for all but the soak', () => {
    const short = new Map(suites.map(({ name, shortMinutes }) => [name, shortMinutes]));
    for (const { bench } of goals) assert.equal((short.get(bench) ?? 0) > 0, bench !== 'soak', bench);
    assert.ok([...short.values()].reduce((sum, minutes) => sum + minutes) <= 25);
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

  it('accept the ordinary fleet beside RabbitMQ in place of a run with other peers', () => {
    const run = (machine: Machine, ...peers: string[]): Line[] =>
      ['scalebus-three-nodes', ...peers].map((peer) => ({
        ...plantLine(ordinaryCase, peer, { cores: 1 }),
        ...machine,
      }));
    assert.deepEqual(nextPage(run(early, 'limit'), run(late, 'rabbitmq')).lines, run(late, 'rabbitmq'));
    assert.deepEqual(nextPage(run(early, 'rabbitmq'), run(late, 'limit')).lines, run(early, 'rabbitmq'));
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
