import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { must } from '../../../src/core/assert.js';
import { silentLogger } from '../../../src/core/logger.js';
import { sleep } from '../../../src/core/time/waiting.js';
import type { DefinedJob, JobHandler, JobOptions, JobRun, JobStatus } from '../../../src/features/jobs/api.js';
import { MemoryRegistry } from '../../../src/state/registry/sim/memory-registry.js';
import { SimCluster } from '../../../src/testing/sim-cluster.js';

let sim: SimCluster;
let registry: MemoryRegistry;
let runs: { node: string; run: JobRun }[];
let errors: string[];
let warnings: string[];

async function startNodes(...names: string[]): Promise<void> {
  sim = new SimCluster(1, names);
  registry = new MemoryRegistry(sim.simulator);
  runs = [];
  errors = [];
  warnings = [];
  const logger = {
    ...silentLogger,
    error: (message: string) => void errors.push(message),
    warn: (message: string) => void warnings.push(message),
  };
  await sim.startAll({ registry: { backend: registry, sessionMs: 3000 }, drainMs: 500, logger });
}

async function define(node: string, options: JobOptions, handler?: JobHandler): Promise<DefinedJob> {
  const job = await sim.node(node).jobs.define('work', options, (run) => {
    runs.push({ node, run });
    return handler?.(run);
  });
  await sim.pass(10);
  return job;
}

const start = (id: string, input?: unknown): Promise<boolean> =>
  sim.settle(sim.node('a').jobs.start('work', { id, input }));
const wait = (id: string): Promise<JobStatus> => sim.settle(sim.node('a').jobs.wait('work', id));
const status = (id?: string): Promise<JobStatus | undefined> => sim.settle(sim.node('a').jobs.status('work', id));
const workLong = (): Promise<void> => sleep(sim.simulator, 1e9);

/** The run `x` works on b, and a is ready to take it. */
async function runOnB(handler: JobHandler = workLong, options: JobOptions = {}): Promise<JobRun> {
  await startNodes('a', 'b');
  await define('b', options, handler);
  await start('x');
  await sim.until(() => runs.length === 1);
  await define('a', options, ({ token }) => token);
  assert.deepEqual(await status('x'), { id: 'x', state: 'running', attempt: 1, node: 'b' });
  return must(runs[0], 'a run').run;
}

describe('jobs that are started', () => {
  it('run once for each id, and wait for a node that defines them', async () => {
    await startNodes('a', 'b', 'c');
    const id = '../订单 %scheduled';
    const starts = sim.running.map((name) => sim.node(name).jobs.start('work', { id, input: '007' }));
    assert.equal((await sim.settle(Promise.all(starts))).filter(Boolean).length, 1);
    assert.equal((await status(id))?.state, 'waiting');
    await assert.rejects(sim.settle(sim.node('a').jobs.wait('work', id, { waitMs: 50 })), {
      code: 'deadline-exceeded',
    });
    await define('b', {}, ({ input }) => input);
    assert.equal((await wait(id)).result, '007');
    assert.equal(await start(id), false);
    await sim.pass(2000);
    assert.equal(runs.length, 1);
  });

  it('show their input only in the registry, which lists them by id', async () => {
    await startNodes('a');
    await start('y', 1);
    await start('x', 2);
    assert.deepEqual(await status('x'), { id: 'x', state: 'waiting', attempt: 0 });
    const { entries } = await sim.settle(sim.node('a').registry.list('/jobs/work/live/runs'));
    assert.deepEqual(
      entries.map(({ value }) => /"id":"\w","input":\d/.exec(value)?.[0]),
      ['"id":"x","input":2', '"id":"y","input":1'],
    );
  });

  it('are spread evenly, up to the concurrency', async () => {
    await startNodes('a', 'b', 'c');
    for (const name of sim.running) await define(name, { concurrency: 4 }, workLong);
    for (const [round, each] of [2, 4, 4].entries()) {
      for (let index = 0; index < 6; index += 1) await start(`${round}-${index}`);
      await sim.pass(10);
      for (const name of sim.running) assert.equal(runs.filter(({ node }) => node === name).length, each);
    }
  });

  it('are repeated with the same input, and then fail with a report', async () => {
    await startNodes('a');
    await define('a', { retries: 2 }, ({ input }: JobRun<string[]>) => Promise.reject(new Error(input.pop())));
    await start('x', ['no paper']);
    const { state, attempt, error } = await wait('x');
    assert.deepEqual([state, attempt, error, errors], ['failed', 3, 'no paper', ['a job has failed']]);
  });

  it('are done also if their result cannot be kept', async () => {
    await startNodes('a');
    await define('a', { retries: 2 }, ({ id }) => (id === 'large' ? 'x'.repeat(20_000) : 1n));
    for (const id of ['large', 'no JSON']) {
      await start(id);
      const { state, attempt, result } = await wait(id);
      assert.deepEqual([state, attempt, result], ['done', 1, undefined]);
    }
  });

  it('begin in the order of their arrival, eight at a time, and leave the places of other jobs free', async () => {
    await startNodes('a');
    const ids = ['z', 'b', 'y', 'a', 'x', 'c', 'w', 'd', 'v', 'e'];
    for (const id of ids) await start(id);
    await define('a', {}, workLong);
    const { jobs } = sim.node('a');
    await jobs.define('urgent', {}, () => 'at once');
    await sim.settle(jobs.start('urgent', { id: 'z' }));
    assert.equal((await sim.settle(jobs.wait('urgent', 'z'))).result, 'at once');
    assert.deepEqual(new Set(runs.map(({ run }) => run.id)), new Set(ids.slice(0, 8)));
  });

  it('are tried once without retry, and a failed id does not start again', async () => {
    await startNodes('a');
    await define('a', {}, () => assert.fail('no'));
    await start('x');
    assert.deepEqual([(await wait('x')).state, await start('x'), runs.length], ['failed', false, 1]);
  });

  it('keep their place between two tries', async () => {
    await startNodes('a');
    await define('a', { concurrency: 1, retry: { backoff: '5s' } }, () => assert.fail('no'));
    for (const id of ['x', 'y']) await start(id);
    await sim.pass(4000);
    assert.deepEqual([runs.length, (await status('y'))?.state], [1, 'waiting']);
  });

  it('have no time limit, although wait ends after a minute', async () => {
    await startNodes('a');
    await define('a', {}, workLong);
    await start('x');
    const startMs = sim.simulator.now();
    await assert.rejects(sim.settle(sim.node('a').jobs.wait('work', 'x'), 70_000), /has not ended/);
    assert.equal(Math.round((sim.simulator.now() - startMs) / 1000), 60);
    assert.deepEqual([runs.length, runs[0]?.run.isHeld], [1, true]);
  });

  it('wait while their worker is stopped, which can be defined again when its handlers have ended', async () => {
    await startNodes('a');
    const job = await define('a', {}, () => sleep(sim.simulator, 300));
    await start('x');
    await sim.until(() => runs.length === 1);
    const stopping = job.stop();
    await assert.rejects(define('a', {}), { code: 'in-use' });
    await sim.settle(stopping);
    await start('y');
    await sim.pass(2000);
    assert.equal((await status('y'))?.state, 'waiting');
    await define('a', {});
    assert.equal((await wait('y')).state, 'done');
  });

  it('can be defined while the registry is away, with a warning, and begin when it is back', async () => {
    await startNodes('a');
    await start('x');
    registry.cutOff('a');
    await define('a', {});
    await sim.until(() => warnings.includes('a job waits for the registry'));
    assert.equal(runs.length, 0);
    registry.reconnect('a');
    await sim.until(() => runs.length === 1);
  });

  it('are refused while too many wait', async () => {
    await startNodes('a');
    await define('a', {}, () => sleep(sim.simulator, 500));
    const flood = async (): Promise<void> => {
      for (let index = 0; index < 200; index += 1) await start(String(index), 'x'.repeat(16_000));
    };
    await assert.rejects(flood(), { code: 'overloaded' });
    await wait('50');
    assert.equal(await start('later'), true);
  });

  it('are forgotten after keepMs, and not before @slow', async () => {
    await startNodes('a');
    await define('a', { keepMs: 2_000_000 });
    await start('x');
    await sim.pass(1_990_000);
    assert.equal(await start('x'), false);
    await sim.pass(1_940_000);
    assert.equal(await start('x'), true);
  });
});

describe('a job whose node fails', () => {
  it('runs elsewhere with a higher token after a kill', async () => {
    const first = await runOnB();
    sim.kill('b', 'silent');
    await sim.until(() => runs.length === 2, 3100);
    assert.ok(Number((await wait('x')).result) > first.token);
  });

  it('is aborted before the takeover, and can no longer write', async () => {
    const first = await runOnB();
    const save = (): Promise<number> => sim.settle(sim.node('b').registry.put('/progress', '1', { lock: first }));
    await save();
    registry.cutOff('b');
    await sim.until(() => first.signal.aborted);
    assert.deepEqual([runs.length, first.isHeld], [1, false]);
    assert.equal((await wait('x')).node, 'a');
    registry.reconnect('b');
    await assert.rejects(save(), { code: 'conflict' });
  });

  it('moves from a paused process, where it is no longer held before any timer has run', async () => {
    const first = await runOnB();
    sim.network.machine('b').loop.pause(20_000);
    assert.equal((await wait('x')).node, 'a');
    assert.deepEqual([first.isHeld, first.signal.aborted], [false, false]);
    await sim.until(() => first.signal.aborted);
  });

  it('gets at most 10 s of a longer drain time, and then moves within 2 s', async () => {
    await startNodes('a', 'b');
    await sim.settle(sim.stop('b'));
    await sim.settle(sim.start('b', { registry: { backend: registry, sessionMs: 3000 }, drainMs: 14_000 }));
    const job = await define('b', {}, workLong);
    await start('x');
    await sim.until(() => runs.length === 1);
    await define('a', {});
    const stopped = job.stop();
    await sim.pass(9900);
    const { signal } = must(runs[0], 'a run').run;
    assert.equal(signal.aborted, false);
    await sim.until(() => signal.aborted, 200);
    await sim.until(() => runs[1]?.node === 'a', 2000);
    await sim.settle(stopped);
  });

  it('fails after takeoversMax', async () => {
    await runOnB(workLong, { takeoversMax: 0 });
    sim.kill('b', 'reset');
    assert.match((await wait('x')).error ?? '', /takeoversMax/);
    assert.equal(runs.length, 1);
  });

  it('ends on a stopping node if it is short', async () => {
    await runOnB(() => sleep(sim.simulator, 300));
    await sim.settle(sim.stop('b'));
    assert.equal((await wait('x')).node, 'b');
  });

  it('moves from a stopping node, also if the aborted handler returns', async () => {
    const untilAborted: JobHandler = ({ signal }) =>
      new Promise((resolve) => {
        signal.addEventListener('abort', resolve);
      });
    await runOnB(untilAborted, { takeoversMax: 0 });
    await sim.settle(sim.stop('b'), 2000);
    const { state, node } = await wait('x');
    assert.deepEqual([state, node], ['done', 'a']);
  });
});

describe('jobs with a schedule', () => {
  it('run each time once, on changing nodes', async () => {
    await startNodes('a', 'b', 'c');
    for (const name of sim.running) await define(name, { at: '* * * * * *' });
    await sim.until(() => runs.length === 20, 20_100);
    assert.equal(new Set(runs.map(({ run }, index) => Date.parse(run.id) - index * 1000)).size, 1);
    assert.equal(new Set(runs.map(({ node }) => node)).size, 3);
    assert.equal((await status())?.id, runs.at(-1)?.run.id);
  });

  it('run at once for start, also beside a scheduled run', async () => {
    await startNodes('a');
    await define('a', { at: '* * * * * *' }, workLong);
    await sim.until(() => runs.length === 1);
    await start('now');
    await sim.until(() => runs[1]?.run.id === 'now', 100);
  });

  it('follow a new schedule, and end with a definition that has none', async () => {
    await startNodes('a');
    for (const options of [{ at: '@yearly' }, { at: '*/10 * * * * *' }, {}]) {
      const job = await define('a', options);
      await sim.pass(10_000);
      await sim.settle(job.stop());
    }
    assert.equal(runs.length, 1);
  });

  it('run at the times of each node if the nodes have different schedules', async () => {
    await startNodes('a', 'b');
    await define('a', { at: '10 * * * * *' });
    const job = await define('b', { at: '40 * * * * *' });
    const takeSeconds = (): string[] => runs.splice(0).map(({ run }) => run.id.slice(17, 19));
    await sim.pass(120_000);
    assert.deepEqual(takeSeconds().toSorted(), ['10', '10', '40', '40']);
    await sim.settle(job.stop());
    await sim.pass(120_000);
    assert.deepEqual(takeSeconds(), ['10', '10']);
  });

  it('do not overlap', async () => {
    await startNodes('a', 'b');
    for (const name of sim.running) await define(name, { at: '* * * * * *' }, workLong);
    await sim.pass(5000);
    assert.equal(runs.length, 1);
  });

  for (const [options, count] of [
    [{}, 2],
    [{ lateMsMax: 2000 }, 1],
  ] as const) {
    it(`make up for missed times with ${count - 1} runs, given ${JSON.stringify(options)}`, async () => {
      await startNodes('a');
      const job = await define('a', { at: '*/10 * * * * *' });
      await sim.until(() => runs.length === 1);
      await sim.settle(job.stop());
      await sim.pass(35_000);
      await define('a', { at: '*/10 * * * * *', ...options });
      await sim.pass(2000);
      assert.equal(runs.length, count);
    });
  }
});

describe('the input of jobs', () => {
  it('is checked', async () => {
    await startNodes('a');
    const wrong = ['', '02:00', '61 * * * *', '0 0 30 2 *', '@reboot'].map((at) => ({ at }));
    for (const options of [
      ...wrong,
      { at: '@daily', timeZone: 'Berlin' },
      { concurrency: 0 },
      { retries: 1, cron: '' },
    ]) {
      await assert.rejects(define('a', options), { code: 'invalid-options' });
    }
    await define('a', {});
    await assert.rejects(define('a', {}), { code: 'in-use' });
    await assert.rejects(start(''), { code: 'invalid-value' });
    await assert.rejects(start('x', new Map()), { code: 'invalid-value' });
    await assert.rejects(start('x', 'x'.repeat(20_000)), { code: 'too-large' });
  });

  it('may be keys of format 1; other formats are reported and kept', async () => {
    await startNodes('a');
    const keys = JSON.parse(readFileSync(new URL('format-1.json', import.meta.url), 'utf8')) as object;
    for (const [path, value] of Object.entries({ '/jobs/work/live/runs/new': { format: 2 }, ...keys })) {
      await sim.settle(sim.node('a').registry.put(path, JSON.stringify(value)));
    }
    assert.equal((await status('old'))?.result, 5);
    await define('a', { at: '@yearly' }, ({ input }) => input);
    assert.deepEqual((await wait('a/b')).result, [7]);
    assert.equal((await status())?.id, '2002-01-01T00:00:00.000Z');
    await assert.rejects(status('new'), { code: 'incompatible' });
    assert.match(errors.join(), /unknown format/);
  });
});
