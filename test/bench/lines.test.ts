import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { commitOf, figureLine, type Line, parseLines } from '../../bench/harness/lines.ts';
import { costOf, memoryAlone } from '../../bench/harness/run.ts';
import { absentTexts, amount, tableText } from '../../bench/harness/table.ts';
import { someMachine as machine } from './some-machine.ts';

const subject = { bench: 'rpc', case: '100 B x64', peer: 'scalebus', payload: '100 B', concurrency: 64 };

describe('bench lines', () => {
  it('take the median of each figure and report the spread of the rounds', () => {
    const rounds = [80, 100, 120].map((opsPerSec) => ({
      opsPerSec,
      p50us: opsPerSec * 2,
      cpuUsPerOpBySide: { client: 1, server: 2 },
    }));
    const line = figureLine(machine, subject, rounds, 200);
    assert.equal(line.opsPerSec, 100);
    assert.equal(line.spread, 0.4);
    assert.equal(line.p50us, 200);
    assert.deepEqual(line.spreads, { 'p50 us': 0.4 });
    assert.equal(line.ratioToLimit, 0.5);
    assert.equal(line.cpuUsPerOp, 3);
    assert.deepEqual(line.cpuUsPerOpBySide, { client: 1, server: 2 });
    assert.equal(line.rounds, 3);
  });

  it('contain all required fields', () => {
    const round = { opsPerSec: 10, p50us: 1, p99us: 2, p999us: 3, cpuUsPerOpBySide: { client: 1 }, rssPeakMiB: 50 };
    const line: object = JSON.parse(JSON.stringify(figureLine(machine, subject, [round], 20))) as object;
    const keys = Object.keys(line);
    const wanted =
      'bench case peer payload concurrency opsPerSec p50us p99us cpuUsPerOp ratioToLimit commit node cpu rssPeakMiB';
    for (const key of wanted.split(' ')) assert.ok(keys.includes(key), key);
  });

  it('omit what was not measured', () => {
    const line = figureLine(machine, subject, [{ figures: { 'joined ms': 210.4 } }]);
    assert.deepEqual(line.figures, { 'joined ms': 210 });
    assert.ok(!('opsPerSec' in line) && !('cpuUsPerOp' in line) && !('ratioToLimit' in line));
  });

  it('are parsed despite a truncated line from a killed run', () => {
    const line = figureLine(machine, subject, [{ opsPerSec: 1 }]);
    const text = `${JSON.stringify(line)}\n{"kind":"figure","ben\n{"kind":"other"}\n42\n`;
    assert.deepEqual(parseLines(text), [line]);
  });
});

describe('the commit of a line', () => {
  let dir = '';
  before(() => (dir = mkdtempSync(join(tmpdir(), 'scalebus-commit-'))));
  after(() => rmSync(dir, { recursive: true }));

  it('is marked if the checkout is dirty, unless only the generated page changed', () => {
    const write = (path: string, text: string): void => writeFileSync(join(dir, path), text);
    const git = (...args: readonly string[]): void => {
      const who = ['-c', 'user.name=nobody', '-c', 'user.email=nobody@example.org', '-c', 'commit.gpgsign=false'];
      execFileSync('git', [...who, ...args], { cwd: dir, stdio: 'ignore' });
    };
    mkdirSync(join(dir, 'bench/plots'), { recursive: true });
    const page = ['README.md', 'bench/README.md', 'bench/page.jsonl', 'bench/plots/rpc.svg'];
    for (const path of [...page, 'bench/main.ts']) write(path, 'one');
    assert.equal(commitOf(dir), 'unknown');
    git('init');
    git('add', '.');
    git('commit', '--no-verify', '-m', 'one');
    for (const path of page) write(path, 'two');
    assert.match(commitOf(dir), /^[\da-f]+$/);
    write('bench/main.ts', 'two');
    assert.match(commitOf(dir), /^[\da-f]+\+$/);
  });
});

describe('bench costs', () => {
  it('add up sides of the same name and count a byte once without a broker', () => {
    const usage = { cpuUs: 100, rssPeakBytes: 2 ** 20, writtenBytes: 50, readBytes: 50 };
    const cost = costOf(10, [
      ['subscriber', usage],
      ['subscriber', { ...usage, rssPeakBytes: 3 * 2 ** 20 }],
    ]);
    assert.deepEqual(cost, { cpuUsPerOpBySide: { subscriber: 20 }, rssPeakMiB: 3, wireBytesPerOp: 10 });
  });

  it('include bytes that only their reader counted', () => {
    const usage = { cpuUs: 100, rssPeakBytes: 2 ** 20, writtenBytes: 0, readBytes: 50 };
    assert.equal(costOf(10, [['server', usage]]).wireBytesPerOp, 5);
  });

  it('include only memory if operations are not comparable', () => {
    const usage = { cpuUs: 100, rssPeakBytes: 2 ** 20, writtenBytes: 50, readBytes: 50 };
    assert.deepEqual(costOf(10, memoryAlone([['client', usage]])), { cpuUsPerOpBySide: {}, rssPeakMiB: 1 });
  });

  it('count both directions if there is a broker', () => {
    const publisher = { cpuUs: 1, rssPeakBytes: 0, writtenBytes: 100, readBytes: 10 };
    const { wireBytesPerOp } = costOf(10, [
      ['publisher', publisher],
      ['broker', { cpuUs: 1, rssPeakBytes: 0 }],
    ]);
    assert.equal(wireBytesPerOp, 11);
  });
});

describe('bench tables', () => {
  it('format amounts in human-readable form', () => {
    assert.deepEqual([1_234_567, 45_678, 1234.5, 0.1234, undefined].map(amount), [
      '1.23M',
      '45.7k',
      '1235',
      '0.123',
      '',
    ]);
  });

  it('omit empty columns and name missing contenders', () => {
    const text = tableText([
      figureLine(machine, subject, [{ opsPerSec: 1_000_000 }]),
      absent('skipped', '100 B x64', 'nats', 'nats-server is not installed\nbut could be'),
      {
        kind: 'goal',
        bench: 'rpc',
        case: '100 B x64',
        metric: 'rate / limit',
        value: 0.5,
        target: 0.6,
        met: false,
        ...machine,
      },
    ]);
    assert.ok(text.includes('1M') && !text.includes('p99'));
    assert.ok(text.endsWith('100 B x64, nats: skipped: nats-server is not installed'));
    assert.match(text, /rate \/ limit +0\.5 +0\.6 +no/);
  });

  it('name missing contenders in one line for each case and reason', () => {
    assert.deepEqual(
      absentTexts([
        absent('skipped', 'one', 'nats', 'no time'),
        absent('failed', 'one', 'cote', 'no time'),
        absent('skipped', 'two', 'nats', 'no time'),
        absent('skipped', 'one', 'grpc', 'no time'),
        absent('skipped', 'one', 'redis', 'no server'),
      ]),
      [
        'one, nats, grpc: skipped: no time',
        'one, cote: failed: no time',
        'two, nats: skipped: no time',
        'one, redis: skipped: no server',
      ],
    );
  });
});

function absent(kind: 'skipped' | 'failed', name: string, peer: string, why: string): Line {
  return { kind, bench: 'rpc', case: name, peer, why, ...machine };
}
