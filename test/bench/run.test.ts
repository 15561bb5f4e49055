import assert from 'node:assert/strict';
import type { BenchOptions } from '../../bench/options.ts';
import { parseOptions } from '../../bench/options.ts';
import { Run } from '../../bench/harness/run.ts';
import { absentTexts } from '../../bench/harness/table.ts';
import { itself } from '../../bench/contenders.ts';

const one = { name: 'a case', payload: undefined, concurrency: 1 };

describe('bench/harness/run', () => {
  it('fails when scalebus or the bare-socket baseline breaks or returns a wrong response', async () => {
    for (const broken of ['scalebus', 'scalebus-awake', 'limit', 'limit-awake']) {
      const run = new Run('rpc', smoke());
      await run.measure(
        'rpc',
        [one],
        ({ name }) =>
          name === broken ? Promise.reject(new Error('3 answers were wrong')) : Promise.resolve({ opsPerSec: 1 }),
        { also: ['scalebus-awake', 'limit-awake'] },
      );
      assert.equal(run.failed, true, broken);
      const failures = run.lines.flatMap((line) => (line.kind === 'failed' ? [`${line.peer}: ${line.why}`] : []));
      assert.deepEqual(failures, [`${broken}: 3 answers were wrong`]);
    }
  });

  it('passes regardless of the figures, even if a goal is missed', async () => {
    const run = new Run('rpc', smoke());
    await run.measure('rpc', [one], ({ name }) => Promise.resolve({ opsPerSec: name === 'limit' ? 1e6 : 1 }));
    run.ratioGoal(one.name, 'limit', 0.6);
    assert.deepEqual(
      run.lines.flatMap((line) => (line.kind === 'goal' ? [line.met] : [])),
      [false],
    );
    assert.equal(run.failed, false);
  });

  it('explains how to install a missing server, and continues without it', async () => {
    const run = new Run('rpc', smoke());
    const broker = { program: 'no-such-server', get: 'apt-get install no-such-server', args: () => [] };
    const entry = { ...itself, name: 'nats', family: 'nats', broker };
    const once = (): Promise<never> => Promise.reject(new Error('measured without its server'));
    await run.alone(one, once, entry);
    await run.alone({ ...one, name: 'another case' }, once, entry);
    const why = 'skipped: no-such-server is not installed (apt-get install no-such-server)';
    assert.deepEqual(absentTexts(run.lines), [`a case, nats: ${why}`, `another case, nats: ${why}`]);
    assert.equal(run.failed, false);
  });

  it('measures only the cases and contenders of the goals in a short run', async () => {
    const run = new Run('rpc', { ...smoke(), short: true });
    const cases = ['100 B x1024', '16 B x64'].map((name) => ({ ...one, name }));
    await run.measure('rpc', cases, () => Promise.resolve({ opsPerSec: 1 }), { also: ['scalebus-awake'] });
    const measured = run.lines.flatMap((line) => (line.kind === 'figure' ? [`${line.case}: ${line.peer}`] : []));
    assert.deepEqual(measured, ['100 B x1024: scalebus', '100 B x1024: limit']);
  });

  it('keeps the other systems in a short run if their rounds cost no time', async () => {
    const run = new Run('rpc', { ...smoke(), short: true, peers: ['events'] });
    // This system is a part of Node.js, so nothing is installed.
    await run.measure('local', [{ ...one, name: '100 B x1024', hasCheapRounds: true }], () => Promise.resolve({}));
    assert.ok(run.lines.some((line) => line.kind === 'figure' && line.peer === 'events'));
  });

  it('omits other systems from a marked case on the page, but not from the bench itself', async () => {
    const listAsked = async (bench: string): Promise<string[]> => {
      const run = new Run('local', { ...smoke(), bench, peers: ['events'] });
      await run.measure('local', [{ ...one, hasNoPeersOnPage: true }], () => Promise.resolve({ opsPerSec: 1 }));
      return run.lines.flatMap((line) => (line.kind === 'goal' ? [] : [line.peer]));
    };
    assert.deepEqual(await listAsked('all'), ['scalebus']);
    assert.deepEqual(await listAsked('local'), ['scalebus', 'events']);
  });

  it('refuses a goal of a case that was not measured', () => {
    assert.throws(() => new Run('rpc', smoke()).goal('100 B', 'rate', 1, { atLeast: 1 }), /not measured/);
  });
});

describe('the divisor of ratioToLimit', () => {
  it('is the bare-socket baseline, or its awake variant for an awake contender', async () => {
    const run = new Run('rpc', smoke());
    const rates = new Map([
      ['scalebus', 2],
      ['scalebus-awake', 30],
      ['limit', 10],
      ['limit-awake', 60],
    ]);
    await run.measure('rpc', [one], ({ name }) => Promise.resolve({ opsPerSec: rates.get(name) ?? 0 }), {
      also: ['scalebus-awake', 'limit-awake'],
    });
    const ratios = run.lines.flatMap((line) => (line.kind === 'figure' ? [`${line.peer} ${line.ratioToLimit}`] : []));
    assert.deepEqual(ratios.toSorted(), ['limit 1', 'limit-awake 1', 'scalebus 0.2', 'scalebus-awake 0.5']);
  });
});

function smoke(): BenchOptions {
  const parsed = parseOptions(['--smoke'], ['rpc']);
  assert.ok(parsed.kind === 'run');
  return parsed.options;
}
