import assert from 'node:assert/strict';
import type { PhaseFigures } from '../../bench/fleet/storm/measure-phase.ts';
import { addStormLines, type StormResult } from '../../bench/fleet/storm/storm-lines.ts';
import { parseStormOptions } from '../../bench/fleet/storm/storm-options.ts';
import { jobCases, ordinaryCase, shortLingerCase } from '../../bench/goals.ts';
import { comparisonText, glanceText } from '../../bench/harness/comparison.ts';
import { budgetSpent, figureLine, type FigureLine, type Line } from '../../bench/harness/lines.ts';
import { nextPage } from '../../bench/harness/page.ts';
import { Sheet } from '../../bench/harness/sheet.ts';
import { someMachine } from './some-machine.ts';

// All figures in this file are made up.
const three = 'scalebus-three-nodes';
const calls = (rates: Record<string, number>): FigureLine[] => toRates('rpc', '100 B x64', rates);
const ordinary = [
  toFleet(ordinaryCase, three, 0.2, 210),
  toFleet(ordinaryCase, 'rabbitmq', 0.3, 2),
  toFleet(ordinaryCase, 'mosquitto', 0.01, 1),
];

describe('the section "Speed" of the README', () => {
  it('has one number in each cell, with wins and losses in bold', () => {
    const { lines, refused } = nextPage(
      [],
      [
        ...calls({ scalebus: 300_000, limit: 900_000, 'rsocket-java': 200_000, 'nats-go': 100_000 }),
        ...toRates('bus', '1:10 iot', { scalebus: 50_000, 'nats-batched': 40_000, 'zeromq-batched': 70_000 }),
        ...ordinary,
        toFleet(shortLingerCase, three, 0.5, 20),
        toFleet(shortLingerCase, 'rabbitmq', 0.3, 2),
        ...toStorm(toResult(20), toResult(50)),
        ...toRates('jobs', jobCases.single, { scalebus: 1000, 'bullmq-synced': 2000, 'bullmq-unsynced': 9000 }),
        ...toRates('jobs', jobCases.batches, { scalebus: 6000, 'bullmq-synced': 3000 }),
      ],
    );
    assert.deepEqual(refused, []);
    assert.deepEqual(listRows(lines), [
      '| Calls per second, 64 in flight | **300k** | 200k | rsocket-java |',
      '| Events per second, each to ten processes | 50k | **70k** | ZeroMQ, batched by the app |',
      '| Replicated reports of a fleet: busy cores | **0.2** | 0.3 | RabbitMQ |',
      '| … at this p99 of the acknowledgement | 210 ms | **2 ms** | RabbitMQ |',
      '| Reports with `lingerMax: 10ms`: busy cores | 0.5 | **0.3** | RabbitMQ |',
      '| … at this p99 of the acknowledgement | 20 ms | **2 ms** | RabbitMQ |',
      '| Time until the fleet is back after all nodes are killed | **20 s** | 50 s | RabbitMQ |',
      '| Durable jobs per second, each started separately | 1000 | **2000** | BullMQ, Redis with fsync |',
      '| Durable jobs per second, started in batches | **6000** | 3000 | BullMQ, Redis with fsync |',
    ]);
    assert.match(glanceText(lines), /\[`storms`\]\(RESULTS\.md#storms\) \| 10000 devices: blackout/);
  });

  it('gives the cost against a broker that only forwards, with both latencies', () => {
    assert.match(comparisonText(ordinary), /20 times the CPU time of one mosquitto.+ 210 ms against its 1 ms/);
    assert.doesNotMatch(comparisonText(ordinary.slice(0, 2)), /mosquitto/);
  });

  it('has no winner where noise can explain the difference', () => {
    const noisy = calls({ scalebus: 25_000, 'rsocket-java': 20_000 }).map((line) => ({ ...line, spread: 0.3 }));
    assert.match(listRows(noisy).join(), /\| 25k \| 20k \|/);
    assert.match(listRows(toStorm(toResult(40), toResult(50))).join(), /\| 40 s \| 50 s \|/);
  });

  it('omits a row if the strongest peer is missing, or the budget skipped a system', () => {
    const both = calls({ scalebus: 300_000, 'rsocket-java': 200_000 });
    const skip = (why: string): Line => {
      return { kind: 'skipped', bench: 'rpc', case: '100 B x64', peer: 'cote', why, ...someMachine };
    };
    assert.deepEqual(listRows(calls({ scalebus: 300_000, nats: 20_000 })), []);
    assert.deepEqual(listRows([...both, skip(budgetSpent)]), []);
    assert.equal(listRows([...both, skip('no server')]).length, 1);
    assert.deepEqual(listRows(toStorm(toResult(20), { phases: new Map(), absence: { kind: 'failed', why: '' } })), []);
  });

  it('marks a missing peer in the chart, and says so when nothing was measured', () => {
    assert.match(comparisonText(calls({ scalebus: 1 })), /not measured \(rsocket-java\)/);
    assert.equal(comparisonText([]), 'Nothing was measured yet.');
  });

  it('shows a fleet that was not served within the limit as the loser', () => {
    assert.match(listRows(toStorm(toResult(170), toResult(undefined))).join(), /\| \*\*170 s\*\* \| over 180 s \|/);
    assert.match(listRows(toStorm(toResult(undefined), toResult(50))).join(), /\| over 180 s \| \*\*50 s\*\* \|/);
  });

  it('shows a storm as failed if scalebus lost a report or was not checked', () => {
    const { phases } = toResult(20);
    for (const ours of [{ phases }, { phases, losses: { lostReports: 1, lostSessions: 0 } }]) {
      assert.match(listRows(toStorm(ours, toResult(50))).join(), /\| failed \| \*\*50 s\*\* \|/);
    }
  });
});

function listRows(lines: readonly Line[]): string[] {
  const rows = comparisonText(lines).split('\n');
  return rows.filter((row) => row.startsWith('|')).slice(2);
}

function toRates(bench: string, name: string, rates: Record<string, number>): FigureLine[] {
  return Object.entries(rates).map(([peer, opsPerSec]) => {
    const rounds = [{ opsPerSec }, { opsPerSec }, { opsPerSec }];
    return figureLine(someMachine, { bench, case: name, peer, payload: '', concurrency: 1 }, rounds);
  });
}

function toFleet(name: string, peer: string, cores: number, p99Ms: number): FigureLine {
  const subject = { bench: 'plant', case: name, peer, payload: '', concurrency: 1 };
  return figureLine(someMachine, subject, [{ figures: { cores, 'p99 ms': p99Ms } }]);
}

function toResult(servedS: number | undefined): StormResult {
  const figures: PhaseFigures = {
    servedS,
    servedPercent: servedS === undefined ? 30 : 100,
    lengthS: 180.2,
    cpuS: 1,
    memoryMiB: 1,
    awayMaxS: 1,
    logins: 1,
    loginsPerS: 1,
    p99Ms: 1,
    devicesCpuS: 1,
    devicesByServer: [],
    connectTimeouts: 0,
    ackTimeouts: 0,
    refused: 0,
    unreachable: 0,
    dropped: 0,
  };
  const phases: StormResult['phases'] = new Map();
  return {
    phases: phases.set('connect', figures).set('blackout', figures),
    losses: { lostReports: 0, lostSessions: 0 },
  };
}

function toStorm(ours: StormResult, theirs: StormResult): readonly Line[] {
  const [sheet, options] = [new Sheet('storms'), parseStormOptions(['--phases', 'blackout'])];
  addStormLines(sheet, 'scalebus', ours, options);
  addStormLines(sheet, 'rabbitmq', theirs, options);
  return sheet.lines;
}
