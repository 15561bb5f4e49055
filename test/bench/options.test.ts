import assert from 'node:assert/strict';
import { type BenchOptions, isKept, parseOptions } from '../../bench/options.ts';

const names = ['all', 'rpc', 'bus'];

describe('bench options', () => {
  it('parses all basic flags', () => {
    const options = run('rpc --peers limit,moleculer --payload 1KiB --concurrency 64 --rounds 3 --seconds 0.5 --json');
    assert.equal(options.bench, 'rpc');
    assert.deepEqual(options.peers, ['limit', 'moleculer']);
    assert.equal(options.payload, 1024);
    assert.equal(options.concurrency, 64);
    assert.equal(options.rounds, 3);
    assert.equal(options.seconds, 0.5);
    assert.equal(options.json, true);
    assert.equal(options.ours, true);
  });

  it('compares with the bare-socket baseline in five rounds by default', () => {
    const { peers, rounds, payload } = run('bus');
    assert.deepEqual({ peers, rounds, payload }, { peers: ['limit'], rounds: 5, payload: undefined });
  });

  it('runs the headline cases if no bench is named', () => {
    assert.equal(run('--json').bench, 'headline');
    assert.deepEqual(run('--seconds 2').lengths, { rounds: undefined, seconds: 2 });
    assert.equal(run('--list').list, true);
  });

  it('runs only scalebus and the bare-socket baseline, briefly, in a smoke run', () => {
    const { peers, rounds, seconds, bench } = run('--smoke --peers nats');
    assert.deepEqual({ peers, rounds, bench }, { peers: ['limit'], rounds: 1, bench: undefined });
    assert.ok(seconds < 1);
  });

  it('compares with all peers in short rounds when given a budget', () => {
    const { peers, rounds, seconds, budgetSeconds } = run('bus --budget-minutes 0.5');
    assert.deepEqual({ peers, rounds, budgetSeconds }, { peers: ['all'], rounds: 5, budgetSeconds: 30 });
    assert.ok(seconds < run('bus').seconds);
    assert.deepEqual(run('bus --budget-minutes 1 --peers limit').peers, ['limit']);
    assert.equal(run('bus').budgetSeconds, undefined);
  });

  it('accepts Node flags as one string, including their dashes', () => {
    const { nodeFlags } = run('rpc --node-flags=--initial-old-space-size=64');
    assert.equal(nodeFlags, '--initial-old-space-size=64');
    assert.equal(run('rpc').nodeFlags, undefined);
  });

  it('does not store a run whose results are not comparable', () => {
    assert.equal(isKept(run('rpc --rounds 3')), true);
    for (const more of ['--smoke', '--profile out', '--node-flags=--jitless']) {
      assert.equal(isKept(run(`all ${more}`)), false, more);
    }
  });

  it('chooses one size of the plant', () => {
    assert.deepEqual([run('rpc').nodes, run('rpc --nodes 1').nodes, run('rpc --nodes 3').nodes], [undefined, 1, 3]);
  });

  it('soaks for 30 minutes by default', () => {
    assert.deepEqual([run('rpc').soak, run('rpc --soak').soak, run('rpc --soak 2').soak], [undefined, 30, 2]);
  });

  it('measures the page with all peers, in enough rounds for a median', () => {
    const { peers, rounds, suites, short } = run('all --short --suites rpc,bus');
    assert.deepEqual(
      { peers, rounds, suites, short },
      { peers: ['all'], rounds: 3, suites: ['rpc', 'bus'], short: true },
    );
  });

  it('omits scalebus with --no-ours', () => {
    assert.equal(run('rpc --no-ours').ours, false);
  });

  it('names the benches when one is unknown', () => {
    const parsed = parseOptions(['rps'], names);
    assert.ok(parsed.kind === 'text');
    assert.ok(parsed.exitCode === 1 && parsed.text.includes('rpc, bus'));
  });

  for (const wrong of [
    'rpc --payload big',
    'rpc --rounds 0',
    'rpc --seconds -1',
    'rpc --concurrency 1.5',
    'rpc --nodes 2',
    'rpc --nothing',
  ]) {
    it(`rejects ${wrong}`, () => {
      const parsed = parseOptions(wrong.split(' '), names);
      assert.ok(parsed.kind === 'text' && parsed.exitCode !== 0 && parsed.text !== '');
    });
  }

  it('shows help without failing', () => {
    const parsed = parseOptions(['--help'], names);
    assert.ok(parsed.kind === 'text' && parsed.exitCode === 0 && parsed.text.includes('--peers'));
  });
});

function run(line: string): BenchOptions {
  const parsed = parseOptions(line.split(' '), names);
  assert.ok(parsed.kind === 'run');
  return parsed.options;
}
