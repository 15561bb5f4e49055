import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { digestText, findDigest, withDigest } from '../../bench/harness/digest.js';
import { budgetSpent, figureLine, type FigureLine, type Line } from '../../bench/harness/lines.js';

const machine = {
  commit: 'abc',
  node: 'v20',
  cpu: 'a processor',
  cores: 2,
  platform: 'linux x64',
  at: '2026-01-01T00:00:00.000Z',
};

describe('bench digest', () => {
  const needed = [line('rsocket-java', 20_000), line('nats-go', 10_000)];

  it('shows scalebus and the best other system, with the bench and the commit', () => {
    const text = digestText([line('scalebus', 300_000), line('limit', 400_000), ...needed, line('cote', 30_000)]);
    assert.match(text, /\| \*\*300k\/s\*\* \| 30k\/s \(cote\) \| `rpc` \| abc \|/);
    assert.match(text, /a processor, 2 cores, Node v20/);
  });

  it('shows when another system is better or equal', () => {
    const row = (rate: number): string => digestText([line('scalebus', rate), ...needed]);
    assert.match(row(15_000), /\| 15k\/s \| \*\*20k\/s\*\* \(rsocket-java\) \|/);
    assert.match(row(20_000), /\| \*\*20k\/s\*\* \| \*\*20k\/s\*\* \(rsocket-java\) \|/);
    const cost = (peer: string, cpuUs: number): FigureLine =>
      figureLine(machine, { bench: 'mqtt', case: 'pairs, QoS 1, singly', peer, payload: '', concurrency: 1 }, [
        { figures: { 'CPU us': cpuUs } },
      ]);
    const costs = [cost('scalebus', 40), cost('aedes', 60), cost('mosquitto', 30)];
    assert.match(digestText(costs), /\| 40 µs \| \*\*30 µs\*\* \(mosquitto\) \|/);
  });

  it('has no winner where the rounds differ by more than the systems', () => {
    const row = (rate: number): string => digestText([{ ...line('scalebus', rate), spread: 0.3 }, ...needed]);
    for (const rate of [16_000, 25_000]) assert.match(row(rate), /\| \d+k\/s \| 20k\/s \(rsocket-java\) \|/);
    assert.match(row(27_000), /\*\*27k\/s\*\*/);
  });

  it('has no winner where the rounds of a CPU time differ by more than the systems', () => {
    const subject = { bench: 'mqtt', case: 'pairs, QoS 1, singly', payload: '', concurrency: 1 };
    const cost = (peer: string, ...rounds: number[]): FigureLine =>
      figureLine(
        machine,
        { ...subject, peer },
        rounds.map((cpuUs) => ({ figures: { 'CPU us': cpuUs } })),
      );
    assert.match(digestText([cost('scalebus', 30, 40, 50), cost('mosquitto', 30)]), /\| 40 µs \| 30 µs \(mosquitto\)/);
  });

  it('names no winner if the strongest rivals are missing or the budget skipped a system', () => {
    const ours = line('scalebus', 300_000);
    const skipped = (why: string): Line => {
      return { kind: 'skipped', bench: 'rpc', case: '100 B x64', peer: 'cote', why, ...machine };
    };
    assert.match(digestText([ours, line('nats', 20_000)]), /\| 300k\/s \| not all measured \|/);
    assert.match(digestText([ours, ...needed, skipped(budgetSpent)]), /\| 300k\/s \| not all measured \|/);
    assert.match(digestText([ours, ...needed, skipped('no server')]), /\| \*\*300k\/s\*\* \| 20k\/s \(rsocket-java\)/);
  });

  it('omits what was not measured, and says so when nothing was', () => {
    assert.equal(digestText([]), 'Nothing was measured yet.');
    assert.equal(digestText([line('nats', 20_000)]), 'Nothing was measured yet.');
  });

  it('replaces only the content between the markers', () => {
    const before = withDigest(readFileSync('README.md', 'utf8'), 'earlier figures');
    const after = withDigest(before, 'later figures');
    assert.equal(findDigest(after), 'later figures');
    assert.equal(after.replace('later figures', 'earlier figures'), before);
    assert.equal(withDigest('no marks', 'later figures'), 'no marks');
  });
});

function line(peer: string, opsPerSec: number): FigureLine {
  return figureLine(machine, { bench: 'rpc', case: '100 B x64', peer, payload: '100 B', concurrency: 64 }, [
    { opsPerSec },
  ]);
}
