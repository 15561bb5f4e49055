import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { must } from '../../../src/base/assert.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { sleep } from '../../../src/base/time/waiting.ts';
import type {
  ActiveJobRun,
  DefinedJob,
  JobHandler,
  JobListOptions,
  JobOptions,
  JobRun,
  JobStart,
  JobStatus,
  ProxyRun,
} from '../../../src/features/jobs/api.ts';
import { RetryLaterError, UnrecoverableError } from '../../../src/features/jobs/api/job-errors.ts';
import { jobs as jobsFeature } from '../../../src/features/jobs/feature.ts';
import { listStates } from '../../../src/features/jobs/job-states.ts';
import { RegistryRuns } from '../../../src/features/jobs/registry/registry-runs.ts';
import { importOpen } from '../../../src/features/jobs/stream/job-move.ts';
import { hostOf } from '../../../src/host/host-of.ts';
import { eachPage } from '../../../src/host/operations/paging.ts';
import { MemoryRegistry } from '../../../src/testing/memory-registry.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

let sim: SimCluster;
let registry: MemoryRegistry;
let runs: { node: string; run: ActiveJobRun }[];
let errors: string[];
let warnings: string[];
let programs: readonly string[];
/** The nodes with data folders. */
let keepers: readonly string[] = [];
let itInRegistry: (title: string, test: () => Promise<void>) => unknown;

/** Runs the tests with the job `work` in the registry, and again in a stream. */
function describeStores(title: string, defineTests: () => void): void {
  for (const names of [[], ['k1', 'k2', 'k3']]) {
    describe(names.length === 0 ? title : `${title}, in a stream @slow`, function store() {
      this.timeout(60_000);
      before(() => void (keepers = names));
      itInRegistry = names.length === 0 ? it : () => undefined;
      defineTests();
    });
  }
}

async function startNodes(...names: string[]): Promise<void> {
  sim = new SimCluster(1, [...keepers, ...names]);
  programs = names;
  registry = new MemoryRegistry(sim.simulator);
  runs = [];
  errors = [];
  warnings = [];
  const logger = {
    ...silentLogger,
    error: (message: string) => void errors.push(message),
    warn: (message: string) => void warnings.push(message),
  };
  for (const name of keepers) await sim.settle(sim.start(name, { ...nodeOptions(), data: 'data', copies: 3 }));
  await sim.startAll({ ...nodeOptions(), logger });
  if (keepers.length === 0) return;
  const { leaders } = await sim.settle(hostOf(sim.node('k1')).use(jobsFeature));
  assert.equal(await sim.settle(leaders.move('work')), true);
  await sim.settle(leaders.use('work'));
}

const nodeOptions = () => ({ registry: { backend: registry, sessionMs: 3000 }, drainMs: 500 });

async function define(node: string, options: JobOptions, handler?: JobHandler): Promise<DefinedJob> {
  const job = await sim.node(node).jobs.define('work', options, (run) => {
    runs.push({ node, run });
    return handler?.(run);
  });
  await sim.pass(keepers.length === 0 ? 10 : 50);
  return job;
}

const start = (id: string, input?: unknown): Promise<boolean> =>
  sim.settle(sim.node('a').jobs.start('work', { id, input }));
const wait = (id: string): Promise<JobStatus> => sim.settle(sim.node('a').jobs.wait('work', id));
const status = (id?: string): Promise<JobStatus | undefined> => sim.settle(sim.node('a').jobs.status('work', id));
const cancel = (id: string): Promise<boolean> => sim.settle(sim.node('a').jobs.cancel('work', id));
const retry = (id: string): Promise<boolean> => sim.settle(sim.node('a').jobs.retry('work', id));
const delay = (id: string, delayMs: number, input?: unknown): Promise<boolean> =>
  sim.settle(sim.node('a').jobs.start('work', { id, delayMs, input }));
const startMany = (many: readonly JobStart[]): Promise<boolean[]> =>
  sim.settle(sim.node('a').jobs.startMany('work', many));
const save = (lock: JobRun): Promise<number> => sim.settle(sim.node('a').registry.put('/progress', '1', { lock }));
const workLong = (): Promise<void> => sleep(sim.simulator, 1e9);

/** Stores waiting runs that have lost their worker twice. */
async function storeLostTwice(ids: readonly string[]): Promise<void> {
  const registryRuns = new RegistryRuns('work', sim.node('a').registry);
  for (const id of ids) {
    const record = { format: 1, id, attempt: 2, failures: 0, handovers: 0 };
    await sim.settle(sim.node('a').registry.put(registryRuns.paths.run(id), JSON.stringify(record)));
  }
  if (keepers.length === 0) return;
  const { leaders } = await sim.settle(hostOf(sim.node('k1')).use(jobsFeature));
  const { journal } = await sim.settle(leaders.use('work'));
  await sim.settle(importOpen(journal, registryRuns, await sim.settle(registryRuns.readBoard())));
}

function withoutTimes(found: JobStatus | undefined): JobStatus {
  const { createdAtMs: _createdAtMs, startedAtMs: _startedAtMs, ...rest } = must(found, 'a status');
  return rest;
}

/** The run `x` works on b, and a is ready to take it. */
async function runOnB(handler: JobHandler = workLong, options: JobOptions = {}): Promise<ActiveJobRun> {
  await startNodes('a', 'b');
  await define('b', options, handler);
  await start('x');
  await sim.until(() => runs.length === 1);
  await define('a', options, ({ token }) => token);
  const now = withoutTimes(await status('x'));
  if (now.dueAtMs === undefined) assert.deepEqual(now, { id: 'x', state: 'running', attempt: 1, node: 'b' });
  else assert.deepEqual([now.state, now.attempt, now.node], ['waiting', 1, undefined]);
  return must(runs[0], 'a run').run;
}

describeStores('jobs that are started', () => {
  it('run once for each id, and wait for a node that defines them', async () => {
    await startNodes('a', 'b', 'c');
    const id = '../订单 %scheduled';
    const starts = programs.map((name) => sim.node(name).jobs.start('work', { id, input: '007' }));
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

  itInRegistry('are keys of the registry, and their status has no input', async () => {
    await startNodes('a');
    await start('y', 1);
    await start('x', 2);
    assert.deepEqual(withoutTimes(await status('x')), { id: 'x', state: 'waiting', attempt: 0 });
    const { entries } = await sim.settle(sim.node('a').registry.list('/jobs/work/live/runs'));
    assert.deepEqual(
      entries.map(({ value }) => /"id":"\w","input":\d/.exec(value)?.[0]),
      ['"id":"x","input":2', '"id":"y","input":1'],
    );
  });

  it('are spread evenly, up to the concurrency', async () => {
    await startNodes('a', 'b', 'c');
    for (const name of programs) await define(name, { concurrency: 4 }, workLong);
    for (const [round, each] of [2, 4, 4].entries()) {
      for (let index = 0; index < 6; index += 1) await start(`${round}-${index}`);
      await sim.pass(keepers.length === 0 ? 10 : 50);
      for (const name of programs) assert.equal(runs.filter(({ node }) => node === name).length, each);
    }
  });

  it('are retried with the same input, and then fail with a logged error', async () => {
    await startNodes('a');
    await define('a', { retry: { attempts: 3, backoff: '1s', backoffMax: '1s' } }, ({ input }: JobRun<string[]>) =>
      Promise.reject(new Error(input.pop())),
    );
    await start('x', ['no paper']);
    const { state, attempt, error } = await wait('x');
    assert.deepEqual([state, attempt, error, errors], ['failed', 3, 'no paper', ['a job has failed']]);
  });

  it('return their input, progress and result exactly', async () => {
    await startNodes('a', 'b');
    const value = { at: new Date(5), count: 12n, map: new Map([[1, Number.NaN]]), note: undefined };
    const long = { ...value, text: 'x'.repeat(250_000) };
    await define('b', {}, async (run: ActiveJobRun) => {
      await run.progress(run.input);
      await sleep(sim.simulator, 2000);
      return run.id === 'long' ? long : run.input;
    });
    for (const [id, result] of Object.entries({ short: value, long })) {
      await start(id, value);
      await sim.pass(1000);
      assert.deepEqual((await status(id))?.progress, value);
      assert.deepEqual([(await wait(id)).result, (await status(id))?.result], [result, result]);
    }
    const page = await sim.settle(sim.node('a').jobs.list('work'));
    assert.deepEqual(
      page.runs.map(({ result }) => result),
      [long, value],
    );
  });

  it('are not repeated if their result cannot be stored, and make wait reject', async () => {
    await startNodes('a');
    await define('a', { retry: { attempts: 3, backoff: '1s', backoffMax: '1s' } }, ({ id }) =>
      id === 'large' ? 'x'.repeat(300_000) : { run: () => 1 },
    );
    for (const [id, code] of Object.entries({ large: 'too-large', 'no data': 'invalid-value' })) {
      await start(id);
      await assert.rejects(wait(id), { code, ran: true, message: /is done, but the result was discarded/ });
      const { state, attempt, result, error, resultError } = must(await status(id), 'the run');
      assert.deepEqual([state, attempt, result, error, resultError], ['done', 1, undefined, undefined, code]);
    }
    await sim.pass(5000);
    assert.deepEqual([runs.length, errors.length], [2, 2]);
  });

  it('begin in arrival order, eight at a time, and do not use the concurrency of other jobs', async () => {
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

  it('get one attempt without retry, and a failed id does not start again', async () => {
    await startNodes('a');
    await define('a', {}, () => assert.fail('no'));
    await start('x');
    assert.deepEqual([(await wait('x')).state, await start('x'), runs.length], ['failed', false, 1]);
  });

  it('do not count towards the concurrency between two attempts', async () => {
    await startNodes('a');
    await define('a', { concurrency: 1, retry: { backoff: '5s' } }, () => assert.fail('no'));
    for (const id of ['x', 'y']) await start(id);
    await sim.pass(4000);
    assert.deepEqual([runs.length, (await status('x'))?.state], [2, 'waiting']);
  });

  it('have no time limit, although wait times out after a minute', async () => {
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

  it('can be defined while the registry is unavailable, with a warning, and begin when it is back', async () => {
    await startNodes('a');
    await start('x');
    registry.cutOff('a');
    await define('a', {});
    await sim.until(() => warnings.includes('a job waits for the registry'));
    assert.equal(runs.length, 0);
    registry.reconnect('a');
    await sim.until(() => runs.length === 1);
  });

  itInRegistry('are refused while too many wait @slow', async () => {
    await startNodes('a');
    await define('a', {}, () => sleep(sim.simulator, 500));
    const flood = async (): Promise<void> => {
      for (let index = 0; index < 1200; index += 1) await start(String(index), 'x'.repeat(16_000));
    };
    await assert.rejects(flood(), { code: 'overloaded' });
    await wait('200');
    assert.equal(await start('later'), true);
  });

  itInRegistry('are forgotten after keepMs, and not before @slow', async () => {
    await startNodes('a');
    await define('a', { keepMs: 2_000_000 });
    await start('x');
    await sim.pass(1_990_000);
    assert.equal(await start('x'), false);
    await sim.pass(1_940_000);
    assert.equal(await start('x'), true);
  });
});

describeStores('a job whose node fails', () => {
  it('runs on another node with a higher fencing token after a kill', async () => {
    const first = await runOnB();
    sim.kill('b', 'silent');
    await sim.until(() => runs.length === 2, 3100);
    assert.ok(Number((await wait('x')).result) > first.token);
  });

  it('is aborted before the takeover, and can no longer write', async () => {
    const first = await runOnB();
    await save(first);
    registry.cutOff('b');
    await sim.until(() => first.signal.aborted);
    assert.deepEqual([runs.length, first.isHeld], [1, false]);
    assert.equal((await wait('x')).node, 'a');
    registry.reconnect('b');
    await assert.rejects(save(first), { code: 'conflict' });
  });

  it('moves away from a paused process, where isHeld is false before any timer has run', async () => {
    const first = await runOnB();
    sim.network.machine('b').loop.pause(20_000);
    assert.equal((await wait('x')).node, 'a');
    assert.deepEqual([first.isHeld, first.signal.aborted], [false, false]);
    await sim.until(() => first.signal.aborted);
  });

  it('may use all of a long drain time, and then moves within 2 s', async () => {
    await startNodes('a', 'b');
    await sim.settle(sim.stop('b'));
    await sim.settle(sim.start('b', { registry: { backend: registry, sessionMs: 3000 }, drainMs: 14_000 }));
    const job = await define('b', {}, workLong);
    await start('x');
    await sim.until(() => runs.length === 1);
    await define('a', {});
    const stopped = job.stop();
    await sim.pass(13_900);
    const { signal } = must(runs[0], 'a run').run;
    assert.equal(signal.aborted, false);
    await sim.until(() => signal.aborted, 200);
    await sim.until(() => runs[1]?.node === 'a', keepers.length === 0 ? 2000 : 2050);
    await sim.settle(stopped);
  });

  it('fails after takeoversMax', async () => {
    await runOnB(workLong, { takeoversMax: 0 });
    sim.kill('b', 'reset');
    assert.match((await wait('x')).error ?? '', /takeoversMax/);
    assert.equal(runs.length, 1);
  });

  it('completes on a stopping node if it is short', async () => {
    await runOnB(() => sleep(sim.simulator, 300));
    await sim.settle(sim.stop('b'));
    assert.equal((await wait('x')).node, 'b');
  });

  it('moves away from a stopping node, even if the aborted handler returns', async () => {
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

describeStores('an outcome in an outage', () => {
  const dropped = (): number => warnings.filter((text) => text.includes('is dropped')).length;

  /** The handler of `x` returns on b, which then loses its session. */
  async function finishCutOff(): Promise<DefinedJob> {
    await startNodes('a', 'b');
    // With a condition, the outcome needs the registry in both stores.
    const job = await define('b', {}, ({ condition }) => sleep(sim.simulator, 500).then(() => condition.path));
    await start('x');
    await sim.until(() => runs.length === 1);
    registry.cutOff('b');
    await sim.pass(8000);
    return job;
  }

  it('is stored afterwards', async () => {
    await finishCutOff();
    registry.reconnect('b');
    assert.deepEqual([(await wait('x')).state, runs.length, dropped()], ['done', 1, 0]);
  });

  for (const isRestarted of [false, true]) {
    it(`is dropped with a warning after ${isRestarted ? 'cancel, retry and ' : ''}another attempt`, async () => {
      const job = await finishCutOff();
      await sim.settle(job.stop());
      if (isRestarted) assert.deepEqual([await cancel('x'), await retry('x')], [true, true]);
      await define('a', { retry: { backoff: '1h' } }, () => assert.fail('no'));
      await sim.pass(1000);
      registry.reconnect('b');
      await sim.pass(8000);
      assert.deepEqual([(await status('x'))?.state, runs.length, dropped()], ['waiting', 2, 1]);
    });
  }

  it('does not keep its job from being defined again, and is dropped when its node stops', async () => {
    const job = await finishCutOff();
    await sim.settle(job.stop());
    await define('b', {});
    await sim.settle(sim.node('b').stop());
    await sim.until(() => dropped() === 1);
  });

  itInRegistry('is given up after ten minutes', async () => {
    await finishCutOff();
    await sim.pass(580_000);
    assert.equal(dropped(), 0);
    await sim.pass(40_000);
    assert.equal(dropped(), 1);
  });

  it('does not keep its job from being defined again in the next session', async () => {
    const job = await finishCutOff();
    for (const name of keepers) sim.kill(name, 'reset');
    registry.reconnect('b');
    await sim.pass(15_000);
    await sim.settle(job.stop());
    await sim.pass(5000);
    await assert.doesNotReject(define('b', {}));
  });

  it('is dropped if it is an error, with one warning for many runs', async () => {
    await startNodes('a', 'b');
    await define('b', { concurrency: 2 }, async ({ attempt, condition }) => {
      await sleep(sim.simulator, 500);
      if (attempt === 1) throw new Error(`cannot check ${condition.path}`);
    });
    await startMany([{ id: 'x' }, { id: 'y' }]);
    await sim.until(() => runs.length === 2);
    registry.cutOff('b');
    await sim.pass(8000);
    registry.reconnect('b');
    assert.deepEqual([(await wait('x')).state, (await wait('y')).state, dropped()], ['done', 'done', 1]);
  });
});

describeStores('a delayed run', () => {
  it('begins on time, even after a restart, and does not count towards the concurrency until then', async () => {
    await startNodes('a', 'b');
    await define('b', { concurrency: 1 });
    const dueAtMs = sim.simulator.wallMs() + 20_500;
    await sim.settle(sim.node('a').jobs.start('work', { id: 'x', at: new Date(dueAtMs) }));
    assert.deepEqual(withoutTimes(await status('x')), { id: 'x', state: 'waiting', attempt: 0, dueAtMs });
    assert.equal(await start('x'), false);
    await sim.settle(sim.node('a').jobs.start('work', { id: 'past', at: 0 }));
    await wait('past');
    await sim.settle(sim.stop('b'));
    await define('a', {}, () => sim.simulator.wallMs() - dueAtMs);
    const lateMs = Number((await wait('x')).result);
    assert.ok(lateMs >= 0 && lateMs < 50, `${lateMs} ms late`);
  });

  itInRegistry('is refused while too many are delayed, which leaves capacity for other runs', async () => {
    await startNodes('a');
    await define('a', {});
    let count = 0;
    const flood = async (): Promise<void> => {
      for (; count < 600; count += 1) await delay(String(count), 1e8, 'x'.repeat(16_000));
    };
    await assert.rejects(flood(), { code: 'overloaded', message: /8 MB of delayed runs/ });
    assert.ok(count > 490, `${count} fit`);
    assert.equal(await start('now'), true);
    for (let index = 0; index < 80; index += 1) await cancel(String(index));
    assert.equal(await delay('later', 1e8), true);
  });

  itInRegistry('needs one valid time', async () => {
    await startNodes('a');
    for (const time of [{ at: new Date(NaN) }, { at: Infinity }, { delayMs: -1 }, { at: 1, delayMs: 1 }]) {
      await assert.rejects(sim.settle(sim.node('a').jobs.start('work', { id: 'x', ...time })), {
        code: 'invalid-options',
      });
    }
  });
});

describeStores('cancel and retry', () => {
  it('end a waiting run, and restart it with its input', async () => {
    await startNodes('a');
    await start('x', 1);
    await delay('y', 1000, 2);
    assert.deepEqual(
      [await cancel('x'), await cancel('y'), await cancel('y'), await cancel('z')],
      [true, true, false, false],
    );
    await define('a', {}, ({ input }) => input);
    await sim.pass(3000);
    const { state, isCancelled } = await wait('y');
    assert.deepEqual([state, isCancelled, runs.length, await start('x')], ['failed', true, 0, false]);
    assert.equal(await sim.settle(sim.node('a').jobs.retry('work', 'y', { delay: '5s' })), true);
    await sim.pass(4000);
    assert.deepEqual([runs.length, await retry('y')], [0, false]);
    assert.equal((await wait('y')).result, 2);
    assert.deepEqual([await retry('y'), await cancel('y'), await retry('z')], [false, false, false]);
  });

  it('abort a handler on another node, and ignore its result', async () => {
    const run = await runOnB(() => sleep(sim.simulator, 1000));
    assert.equal(await cancel('x'), true);
    await sim.until(() => run.signal.aborted, 100);
    assert.match(String(run.signal.reason), /cancelled/);
    await sim.pass(5000);
    assert.deepEqual([(await status('x'))?.isCancelled, runs.length, errors], [true, 1, []]);
  });

  it('end a run permanently during the backoff between two attempts', async () => {
    await runOnB(() => assert.fail('no'), { retry: { backoff: '5s' } });
    await cancel('x');
    await sim.pass(10_000);
    assert.deepEqual([(await status('x'))?.isCancelled, runs.length], [true, 1]);
  });

  itInRegistry(
    'give a failed run all its retries, once for two callers, and keep the fields of later releases',
    async () => {
      await startNodes('a');
      const { jobs, registry: keys } = sim.node('a');
      const record = { format: 1, id: 'x', input: 7, attempt: 0, failures: 0, handovers: 0, later: true };
      await sim.settle(keys.put('/jobs/work/live/runs/x', JSON.stringify(record)));
      await define('a', { retry: { attempts: 2 } }, () => assert.fail('no'));
      await wait('x');
      assert.deepEqual(await sim.settle(Promise.all([jobs.retry('work', 'x'), jobs.retry('work', 'x')])), [
        true,
        false,
      ]);
      await wait('x');
      assert.deepEqual(
        runs.map(({ run }) => `${run.attempt} ${String(run.input)}`),
        ['1 7', '2 7', '1 7', '2 7'],
      );
      assert.match((await sim.settle(keys.list('/jobs/work/ended'))).entries[0]?.value ?? '', /"later":true/);
    },
  );

  it('find a scheduled run by its id', async () => {
    await startNodes('a');
    await define('a', { at: '0 * * * * *' }, workLong);
    await sim.until(() => runs.length === 1, 61_000);
    const { id } = must(runs[0], 'a run').run;
    assert.deepEqual([await cancel('other'), await cancel(id), await retry(id)], [false, true, true]);
    await sim.until(() => runs[1]?.run.id === id, 100);
  });
});

describeStores('the timeout of a job', () => {
  it('aborts each attempt, and counts as a failure even if the handler ignores it', async () => {
    await startNodes('a');
    await define('a', { timeout: '3s', retry: { attempts: 2 } }, workLong);
    await start('x');
    await sim.pass(2900);
    assert.equal(runs[0]?.run.signal.aborted, false);
    await sim.until(() => runs[0]?.run.signal.aborted === true, 200);
    const { state, attempt, error = '' } = await wait('x');
    assert.deepEqual([state, attempt], ['failed', 2]);
    assert.match(error, /not ended within 3000 ms/);
  });

  it('does not affect a short run', async () => {
    await startNodes('a');
    await define('a', { timeout: '3s' }, () => 1);
    await start('x');
    await sim.pass(5000);
    assert.deepEqual([(await wait('x')).result, runs[0]?.run.signal.aborted], [1, false]);
  });
});

describeStores('the list of runs', () => {
  it('has open runs in start order and then the newest ended ones, filtered by state and paginated', async () => {
    await startNodes('a');
    await define('a', { concurrency: 1 }, ({ id }) => (id === 'bad' ? assert.fail('no') : id === 'long' && workLong()));
    for (const id of ['z', 'bad', 'a/b', 'long', 'next', 'gone']) {
      await start(id, id);
      await sim.pass(keepers.length === 0 ? 10 : 50);
    }
    await delay('later', 1e6);
    await cancel('gone');
    const list = (options: JobListOptions) => sim.settle(sim.node('a').jobs.list('work', options));
    const pages: string[] = [];
    for (let after: string | undefined = ''; after !== undefined;) {
      const page = await list({ after, limit: 2 });
      pages.push(page.runs.map(({ id }) => id).join());
      after = page.next;
    }
    assert.deepEqual(pages, ['long,next', 'later,gone', 'a/b,bad', 'z']);
    const states = {
      delayed: 'later',
      waiting: 'next',
      running: 'long',
      done: 'a/b,z',
      failed: 'bad',
      cancelled: 'gone',
    };
    for (const state of listStates) {
      assert.equal((await list({ state })).runs.map(({ id }) => id).join(), states[state]);
    }
    assert.equal((await list({ state: 'failed' })).runs[0]?.input, 'bad');
  });
});

describeStores('the pause between two tries', () => {
  for (const how of ['stop', 'kill']) {
    it(`survives a ${how} of its node`, async () => {
      await runOnB(() => assert.fail('no'), { retry: { backoff: '30s' }, takeoversMax: 0 });
      if (how === 'stop') await sim.settle(sim.stop('b'));
      else sim.kill('b', 'reset');
      await sim.pass(25_000);
      assert.equal(runs.length, 1);
      const { state, attempt } = await wait('x');
      assert.deepEqual([state, attempt], ['done', 2]);
    });
  }
});

describeStores('a run that kills its worker', () => {
  for (const takeoversMax of [1, 4]) {
    it(`fails after ${takeoversMax} takeovers, but the runs on the same worker do not, even those of other jobs`, async () => {
      await startNodes('a', 'b');
      const { jobs } = sim.node('a');
      const good = ['work', 'other'].flatMap((job) => ['1', '2', '3'].map((id) => [job, id] as const));
      for (const [job, id] of [['work', 'bad'], ...good]) await sim.settle(jobs.start(job, { id }));
      let isDying = false;
      const handler: JobHandler = async ({ id }) => {
        await sleep(sim.simulator, id === 'bad' ? 200 : 600);
        if (id !== 'bad') return;
        isDying = true;
        await workLong();
      };
      const defineBoth = async (): Promise<void> => {
        for (const job of ['work', 'other']) {
          await sim.settle(sim.node('b').jobs.define(job, { takeoversMax }, handler));
        }
      };
      const crash = async (): Promise<void> => {
        await sim.until(() => isDying);
        sim.kill('b', 'reset');
        isDying = false;
        await sim.pass(4000);
        await sim.settle(sim.start('b', nodeOptions()));
        await defineBoth();
      };
      await defineBoth();
      for (let count = 0; count <= takeoversMax; count += 1) await crash();
      assert.match((await wait('bad')).error ?? '', /takeoversMax/);
      for (const [job, id] of good) assert.equal((await sim.settle(jobs.wait(job, id))).state, 'done', `${job} ${id}`);
    });
  }

  it('is retried in isolation, even from the runs of other jobs', async () => {
    await startNodes('a');
    const { jobs } = sim.node('a');
    await storeLostTwice(['x']);
    await define('a', {}, () => sleep(sim.simulator, 5000));
    await sim.until(() => runs.length === 1);
    await sim.settle(jobs.define('other', {}, async () => (await jobs.status('work', 'x'))?.state));
    await sim.settle(jobs.start('other', { id: 'y' }));
    assert.equal((await sim.settle(jobs.wait('other', 'y'))).result, 'done');
  });

  it('leaves half of the workers to the other runs, and is logged', async () => {
    await startNodes('a', 'b');
    for (const name of programs) await define(name, { concurrency: 4 }, ({ attempt }) => attempt > 1 && workLong());
    await storeLostTwice(Array.from({ length: 12 }, (_none, index) => `s${index}`));
    await sim.pass(3000);
    await startMany(Array.from({ length: 20 }, (_none, index) => ({ id: String(index) })));
    await sim.pass(2000);
    assert.deepEqual([runs.length, warnings.filter((text) => text.includes('tried alone')).length], [21, 1]);
    await sim.until(() => runs.length === 22, 10_000);
  });

  it('blocks other runs only for a limited time, since it may be waiting for them', async () => {
    await startNodes('a');
    await storeLostTwice(['x', 'y']);
    await define('a', {}, workLong);
    await sim.pass(9000);
    assert.equal(runs.length, 1);
    await sim.until(() => runs.length === 2, 3000);
  });
});

describeStores('drain', () => {
  const drain = async (node: string): Promise<void> => (await hostOf(sim.node(node)).use(jobsFeature)).drain();

  it('waits for handlers without aborting them, and leaves new runs to other nodes', async () => {
    const run = await runOnB(() => sleep(sim.simulator, 20_000));
    let isDrained = false;
    const drained = drain('b').then(() => (isDrained = true));
    for (const id of ['1', '2', '3', '4']) await start(id);
    await sim.pass(19_000);
    assert.deepEqual([isDrained, runs.map(({ node }) => node).join('')], [false, 'baaaa']);
    await sim.settle(drained);
    const { state, node } = await wait('x');
    assert.deepEqual([state, node, run.signal.aborted], ['done', 'b', false]);
  });

  it('does not wait for the backoff before a retry', async () => {
    await runOnB(() => assert.fail('no'), { retry: { backoff: '1h' } });
    await sim.settle(drain('b'), 100);
    assert.deepEqual([(await status('x'))?.state, runs.length], ['waiting', 1]);
  });

  it('still lets a run be cancelled', async () => {
    const run = await runOnB();
    const drained = drain('b');
    await sim.pass(1000);
    await cancel('x');
    await sim.until(() => run.signal.aborted, 100);
    await sim.settle(drained, 2100);
  });
});

describeStores('jobs with a schedule', () => {
  it('run once per scheduled time, on varying nodes', async () => {
    await startNodes('a', 'b', 'c');
    for (const name of programs) await define(name, { at: '* * * * * *' });
    await sim.until(() => runs.length === 20, 20_100);
    assert.equal(new Set(runs.map(({ run }, index) => Date.parse(run.id) - index * 1000)).size, 1);
    assert.equal(new Set(runs.map(({ node }) => node)).size, 3);
    assert.equal((await status())?.id, runs.at(-1)?.run.id);
  });

  it('run immediately on start, even alongside a scheduled run', async () => {
    await startNodes('a');
    await define('a', { at: '* * * * * *' }, workLong);
    await sim.until(() => runs.length === 1);
    await start('now');
    await sim.until(() => runs[1]?.run.id === 'now', 100);
  });

  it('follow a new schedule, and stop when redefined without one', async () => {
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
    for (const name of programs) await define(name, { at: '* * * * * *' }, workLong);
    await sim.pass(5000);
    assert.equal(runs.length, 1);
  });

  for (const [options, count] of [
    [{}, 2],
    [{ lateMsMax: 2000 }, 1],
  ] as const) {
    it(`catch up on missed times with ${count - 1} runs, given ${JSON.stringify(options)}`, async () => {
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

describeStores('the input of jobs', () => {
  itInRegistry('is checked', async () => {
    await startNodes('a');
    const wrong = ['', '02:00', '61 * * * *', '0 0 30 2 *', '@reboot'].map((at) => ({ at }));
    for (const options of [...wrong, { at: '@daily', timeZone: 'Berlin' }, { concurrency: 0 }, { cron: '' }]) {
      await assert.rejects(define('a', options), { code: 'invalid-options' });
    }
    await define('a', {});
    await assert.rejects(define('a', {}), { code: 'in-use' });
    await assert.rejects(start(''), { code: 'invalid-value' });
    await assert.rejects(start('x', new WeakMap()), { code: 'invalid-value' });
    await assert.rejects(start('x', 'x'.repeat(20_000)), { code: 'too-large' });
  });

  itInRegistry('may be keys of format 1; other formats are reported and kept', async () => {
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

describeStores('a job as a queue', () => {
  it('starts many runs in order, and reports which are new', async () => {
    await startNodes('a');
    await start('7');
    const ids = Array.from({ length: 80 }, (_none, index) => String(80 - index));
    assert.deepEqual(await startMany([...ids, '80'].map((id) => ({ id }))), [...ids.map((id) => id !== '7'), false]);
    assert.deepEqual(await startMany([]), []);
    await define('a', { concurrency: 1 });
    await wait('1');
    assert.deepEqual(
      runs.map(({ run }) => run.id),
      [...new Set(['7', ...ids])],
    );
  });

  it('starts none of many runs if one is invalid', async () => {
    await startNodes('a');
    await assert.rejects(startMany([{ id: 'x' }, { id: 'y', priority: 0.5 }]), {
      code: 'invalid-options',
      message: /runs\[1\], id "y": .*priority/,
    });
    assert.equal(await status('x'), undefined);
  });

  it('begins with the highest priority, and preserves the value types that calls support', async () => {
    await startNodes('a');
    const input = { at: new Date(5), count: 1n };
    await startMany([-1, 0, 5, 0, 5].map((priority, index) => ({ id: String(index), priority, input })));
    assert.equal((await status('2'))?.priority, 5);
    await define('a', { concurrency: 1 });
    await wait('0');
    assert.deepEqual([runs.map(({ run }) => run.id).join(''), runs[0]?.run.input], ['24130', input]);
  });

  it('enforces a rate limit across all nodes, and reaches it', async () => {
    await startNodes('a', 'b');
    const times: number[] = [];
    for (const name of programs) {
      await define(name, { rateLimit: { runs: 5, per: '2s' } }, () => times.push(sim.simulator.now()));
    }
    await startMany(Array.from({ length: 20 }, (_none, index) => ({ id: String(index) })));
    await sim.until(() => times.length === 20, 6500);
    assert.ok(
      times.every((atMs, index) => atMs - (times[index - 5] ?? -Infinity) > 1950),
      times.join(),
    );
  });

  it('shows the last progress until the run ends', async () => {
    const run = await runOnB(() => sleep(sim.simulator, 2000));
    await sim.settle(Promise.all([1, 2, 3].map((sent) => run.progress({ sent }))));
    assert.deepEqual(withoutTimes(await status('x')), {
      id: 'x',
      state: 'running',
      attempt: 1,
      node: 'b',
      progress: { sent: 3 },
    });
    assert.throws(() => run.progress('x'.repeat(20_000)), { code: 'too-large' });
    const ended = await wait('x');
    await sim.settle(run.progress(4));
    assert.deepEqual([ended.attempt, ended.progress, await status('x')], [1, undefined, ended]);
  });

  it('invalidates the write condition of only the cancelled run, immediately and even on a paused node', async () => {
    const first = await runOnB();
    await startMany(['1', '2', '3'].map((id) => ({ id })));
    await sim.until(() => runs.length === 4);
    const other = must(
      runs.findLast(({ node }) => node === 'b'),
      'a second run on b',
    ).run;
    await save(first);
    sim.network.machine('b').loop.pause(1000);
    await cancel('x');
    await assert.rejects(save(first), { code: 'conflict' });
    await save(other);
  });

  it('invalidates the write condition when the attempt ends, whether or not the handler has read it', async () => {
    await startNodes('a');
    await define('a', { concurrency: 1 }, (run) => run.id === 'read' && run.condition);
    await startMany([{ id: 'read' }, { id: 'unread' }]);
    await wait('unread');
    for (const { run } of runs) await assert.rejects(save(run), { code: 'conflict' });
  });

  it('lets a proxy change its concurrency, hand a run back and lose it, alongside a local definition', async () => {
    await startNodes('a');
    const taken: ProxyRun[] = [];
    const jobs = await sim.settle(hostOf(sim.node('a')).use(jobsFeature));
    const proxy = jobs.defineProxy('work', {}, (run) => taken.push(run) && once(run.signal, 'abort'));
    await startMany([{ id: 'x' }, { id: 'y' }]);
    await sim.until(() => taken.length === 2);
    proxy.setConcurrency(0);
    await define('a', {});
    assert.deepEqual([(await status('x'))?.node, taken[0]?.isHeld, runs.length], ['a', true, 0]);
    taken[0]?.handBack();
    taken[1]?.lose();
    assert.deepEqual([(await wait('x')).attempt, (await wait('y')).attempt, runs.length], [1, 2, 2]);
    assert.deepEqual((await sim.settle(jobs.summarize()))[0]?.nodes, ['a']);
    await sim.settle(proxy.stop(), 100);
  });

  itInRegistry('takes a newsletter to 10,000 people @slow', async () => {
    await startNodes('a');
    await define('a', {}, workLong);
    const many = Array.from({ length: 10_000 }, (_none, index) => ({ id: String(index), input: 'x'.repeat(1000) }));
    assert.equal((await startMany(many)).filter(Boolean).length, 10_000);
  });

  itInRegistry('does not fill the registry while it has no worker @slow', async () => {
    await startNodes('a');
    const many = Array.from({ length: 1800 }, (_none, index) => ({ id: String(index), input: 'x'.repeat(16_000) }));
    await assert.rejects(startMany(many), { code: 'overloaded' });
    assert.equal(await start('1000'), false);
  });

  itInRegistry('forgets its oldest results before they fill the registry, and says so @slow', async () => {
    await startNodes('a');
    const keys = sim.node('a').registry;
    for (const job of ['1', '2', '3', '4', '5']) await sim.settle(keys.put(`/jobs/%sizes/${job}`, '9000000'));
    await define('a', {}, () => sleep(sim.simulator, 1).then(() => 'x'.repeat(16_000)));
    await startMany(Array.from({ length: 1500 }, (_none, index) => ({ id: String(index) })));
    await wait('1499');
    const { length } = (await sim.settle(keys.list('/jobs/work/ended'))).entries;
    assert.ok(length > 150 && length < 600, `${length} are kept`);
    assert.deepEqual(
      [await status('0'), warnings.filter((text) => text.includes('too many ended runs')).length],
      [undefined, 1],
    );
  });
});

describeStores('the failure of a run', () => {
  const refused = (): Error =>
    new TypeError('fetch failed', { cause: Object.assign(new Error('refused'), { code: 'ECONNREFUSED' }) });

  it('is shown with its cause and stack while the run waits, runs again, and has failed', async () => {
    await startNodes('a');
    await define('a', { retry: { attempts: 2, backoff: '1s' } }, async () => {
      await sleep(sim.simulator, 300);
      throw refused();
    });
    await start('x');
    await sim.pass(600);
    const waiting = await status('x');
    await sim.until(() => runs.length === 2);
    const all = [waiting, await status('x'), await wait('x')];
    assert.deepEqual(
      all.map((one) => [one?.state, one?.error, one?.lastError?.name, one?.lastError?.cause?.code]),
      [
        ['waiting', undefined, 'TypeError', 'ECONNREFUSED'],
        ['running', undefined, 'TypeError', 'ECONNREFUSED'],
        ['failed', 'fetch failed', 'TypeError', 'ECONNREFUSED'],
      ],
    );
    assert.match(all[2]?.lastError?.stack ?? '', /^ {4}at refused /);
    await sim.settle(sim.node('a').jobs.retry('work', 'x', { delay: '1h' }));
    assert.deepEqual(Object.keys((await status('x')) ?? {}), ['id', 'state', 'attempt', 'createdAtMs', 'dueAtMs']);
  });

  for (const state of ['done', 'failed']) {
    it(`or its success has the times of its creation, start and end: ${state}`, async () => {
      await startNodes('a');
      await define('a', {}, () => sleep(sim.simulator, 2000).then(() => assert.equal(state, 'done')));
      await delay('x', 1000);
      await sim.until(() => runs.length === 1);
      const running = await status('x');
      const { createdAtMs = NaN, startedAtMs = NaN, endedAtMs = NaN } = await wait('x');
      assert.deepEqual([running?.createdAtMs, running?.startedAtMs], [createdAtMs, startedAtMs]);
      const seconds = [startedAtMs - createdAtMs, endedAtMs - startedAtMs].map((ms) => Math.round(ms / 1000));
      assert.deepEqual(seconds, [1, 2]);
    });
  }

  it('stays after later scheduled runs, is found by its id, and can be retried', async () => {
    await startNodes('a');
    await define('a', { at: '*/2 * * * * *' }, () => assert.ok(runs.length > 2, 'down'));
    await sim.until(() => runs.length === 1);
    const { id } = must(runs[0], 'a run').run;
    assert.equal((await wait(id)).error, 'down');
    await sim.until(() => runs.length === 5, 20_000);
    const failed = await sim.settle(sim.node('a').jobs.list('work', { state: 'failed' }));
    assert.deepEqual(
      failed.runs.map((run) => run.id),
      [runs[1]?.run.id, id],
    );
    assert.equal((await status(id))?.lastError?.name, 'AssertionError');
    assert.deepEqual([await retry(id), (await wait(id)).state], [true, 'done']);
  });

  it('is listed once if a scheduled run fails while it is being cancelled', async () => {
    await startNodes('a');
    const { jobs } = sim.node('a');
    const cancellations: Promise<boolean>[] = [];
    // Each run fails a little later, so that some failure comes between the read and the write of its cancellation.
    await define('a', { at: '*/2 * * * * *' }, async ({ id }) => {
      cancellations.push(jobs.cancel('work', id));
      for (let read = 1; read < runs.length; read += 1) await jobs.status('work', 'other');
      throw refused();
    });
    for (let count = 1; count <= 4; count += 1) {
      await sim.until(() => runs.length === count);
      await sim.settle(Promise.all(cancellations));
      const ids = (await sim.settle(jobs.list('work', { state: 'failed' }))).runs.map(({ id }) => id);
      assert.deepEqual(ids, [...new Set(ids)]);
    }
  });

  itInRegistry('is shortened while the job is full, so that a failing backlog stays small @slow', async () => {
    await startNodes('a');
    await startMany(Array.from({ length: 1100 }, (_, index) => ({ id: String(index), input: 'x'.repeat(16_000) })));
    await define('a', { retry: { backoff: '1h', backoffMax: '1h' } }, () =>
      Promise.reject(new TypeError('x'.repeat(500), { cause: refused() })),
    );
    await sim.until(() => runs.length >= 30);
    assert.deepEqual((await status('0'))?.lastError, { name: 'TypeError', message: 'x'.repeat(100) });
  });

  itInRegistry('counts towards the size of the job after a RetryLaterError @slow', async () => {
    await startNodes('a');
    await define('a', { concurrency: 32 }, () => Promise.reject(new RetryLaterError('busy', { delay: '1h' })));
    let count = 0;
    const flood = async (): Promise<void> => {
      for (; count < 1600; count += 1) await start(String(count), 'x'.repeat(16_000));
    };
    await assert.rejects(flood(), { code: 'overloaded' });
    assert.ok(count > 1300, `${count} fit`);
  });

  it('is final after an UnrecoverableError', async () => {
    await startNodes('a');
    await define('a', { retry: {} }, () => Promise.reject(new UnrecoverableError('gone', { cause: refused() })));
    await start('x');
    const { state, attempt, error, lastError } = await wait('x');
    assert.deepEqual([state, attempt, error, lastError?.cause?.name], ['failed', 1, 'gone', 'TypeError']);
  });

  it('accepts delays in fractional milliseconds', async () => {
    await startNodes('a');
    await define('a', {}, () => {
      if (runs.length <= 2) throw new RetryLaterError('busy', { delayMs: runs.length === 1 ? 100.5 : 0.5 });
    });
    await sim.settle(sim.node('a').jobs.start('work', { id: 'x', delayMs: 100.5 }));
    assert.ok(Number.isInteger((await status('x'))?.dueAtMs));
    const { state, attempt } = await sim.settle(sim.node('a').jobs.wait('work', 'x', { waitMs: 9000.5 }));
    assert.deepEqual([state, attempt, runs.length], ['done', 1, 3]);
    const atMs = Math.floor(sim.simulator.wallMs()) + 60_000;
    await sim.settle(sim.node('a').jobs.start('work', { id: 'y', at: atMs + 0.5 }));
    assert.equal((await status('y'))?.dueAtMs, atMs + 1);
  });

  it('uses no attempt and no takeover after a RetryLaterError', async () => {
    await startNodes('a');
    await define('a', { takeoversMax: 0 }, () => {
      const time = runs.length % 2 === 0 ? { at: sim.simulator.wallMs() + 2000 } : ({ delay: '2s' } as const);
      if (runs.length <= 3) throw new RetryLaterError('busy', time);
    });
    await start('x');
    await sim.pass(5500);
    assert.deepEqual([runs.length, (await status('x'))?.lastError?.message], [3, 'busy']);
    const { state, attempt, lastError } = await wait('x');
    assert.deepEqual([state, attempt, lastError, runs.length], ['done', 1, undefined, 4]);
    for (const time of [{}, { delayMs: NaN }, { delayMs: -1 }, { at: new Date('soon') }, { delayMs: 1, at: 1 }]) {
      assert.throws(() => new RetryLaterError('busy', time), { code: 'invalid-options' });
    }
  });
});

describeStores('the controls of a job', () => {
  const jobs = () => sim.node('a').jobs;
  const count = async (): Promise<string> => {
    const [summary] = await sim.settle((await sim.settle(hostOf(sim.node('a')).use(jobsFeature))).summarize());
    const counts = Object.entries(summary?.runs ?? {}).filter(([, number]) => number > 0);
    return counts.map(([state, number]) => `${number} ${state}`).join(', ');
  };

  it('start an id again once its run has ended, for only one of several callers', async () => {
    await startNodes('a', 'b');
    await define('a', {}, ({ input }) => sleep(sim.simulator, 500).then(() => input ?? assert.fail('no')));
    const reuse = (input?: number): Promise<boolean[]> =>
      sim.settle(
        Promise.all(programs.map((name) => sim.node(name).jobs.start('work', { id: 'x', input, reuseId: true }))),
      );
    for (const input of [1, undefined, 3]) {
      assert.equal((await reuse(input)).filter(Boolean).length, 1);
      assert.deepEqual(await reuse(0), [false, false]);
      assert.equal((await wait('x')).result, input);
    }
    assert.deepEqual([await start('x'), runs.length, await count()], [false, 3, '1 done']);
    assert.deepEqual(await startMany([{ id: 'y' }, { id: 'x', reuseId: true }]), [true, true]);
  });

  it('generate ids', async () => {
    await startNodes('a');
    await define('a', {}, ({ input }) => input);
    const ids = await sim.settle(Promise.all([1, 2].map((input) => jobs().add('work', { input }))));
    for (const [index, id] of ids.entries()) assert.equal((await wait(id)).result, index + 1);
  });

  it('pause all workers and the schedule, and let running handlers finish', async () => {
    await startNodes('a', 'b');
    await define('b', {}, ({ id }) => sleep(sim.simulator, id === 'x' ? 6000 : 0));
    await start('x');
    await sim.until(() => runs.length === 1);
    await sim.settle(jobs().pause('work'));
    await start('y');
    await define('a', { at: '* * * * * *' });
    assert.deepEqual([(await wait('x')).state, runs.length, await count()], ['done', 1, '1 waiting, 1 done']);
    await sim.settle(jobs().resume('work'));
    assert.equal((await wait('y')).attempt, 1);
    await sim.until(() => runs.length > 2);
  });

  it('cancel, retry and remove all runs of a state, over several pages @slow', async function pages() {
    this.timeout(60_000);
    await startNodes('a');
    await startMany(Array.from({ length: 1100 }, (_none, index) => ({ id: `run-${index}` })));
    await delay('later', 1e9);
    assert.equal(await sim.settle(jobs().cancelAll('work', { state: 'waiting' })), 1100);
    assert.equal(await count(), '1 delayed, 1100 cancelled');
    assert.equal(await sim.settle(jobs().retryAll('work', { state: 'cancelled' })), 1100);
    assert.equal(await sim.settle(jobs().removeAll('work', { state: 'waiting' })), 1100);
    assert.deepEqual([await count(), await start('run-0')], ['1 delayed', true]);
  });

  it('retry each failed run once, abort running ones, and remove finished ones', async () => {
    await startNodes('a');
    await define('a', {}, ({ id }) => (id === 'long' ? workLong() : assert.fail('no')));
    await startMany([{ id: 'long' }, { id: 'x' }, { id: 'y' }]);
    await sim.pass(500);
    assert.equal(await sim.settle(jobs().retryAll('work', { state: 'failed' })), 2);
    await sim.pass(500);
    assert.deepEqual([runs.length, await sim.settle(jobs().cancelAll('work', { state: 'running' }))], [5, 1]);
    await sim.pass(500);
    assert.equal(runs.find(({ run }) => run.id === 'long')?.run.signal.aborted, true);
    const remove = (state: 'failed' | 'cancelled'): Promise<number> => sim.settle(jobs().removeAll('work', { state }));
    assert.deepEqual([await remove('failed'), await remove('cancelled'), await count()], [2, 1, '']);
    await assert.rejects(jobs().removeAll('work', JSON.parse('{"state":"running"}')), { code: 'invalid-options' });
  });

  it('accept a bulk action of a program before the job has a worker or a run', async () => {
    await startNodes('a');
    assert.equal(await sim.settle(jobs().removeAll('work', { state: 'waiting' })), 0);
  });

  it('accept inputs of 256 KiB only in a stream', async () => {
    await startNodes('a');
    const input = 'x'.repeat(262_142);
    await assert.rejects(start('x', `${input}x`), { code: 'too-large' });
    if (keepers.length === 0) {
      await assert.rejects(start('x', input), { code: 'too-large', message: /needs a stream/ });
      return;
    }
    const ids = Array.from({ length: 20 }, (_none, index) => `run-${index}`);
    await startMany(ids.map((id) => ({ id, input })));
    const listed: string[] = [];
    for await (const page of eachPage((after) => sim.settle(jobs().list('work', { after })))) {
      listed.push(...page.runs.map(({ id }) => id));
    }
    assert.deepEqual(listed, ids);
    assert.equal(await sim.settle(jobs().cancelAll('work', { state: 'waiting' })), 20);
    await retry('run-0');
    await define('a', {}, (run) => run.input === input);
    assert.equal((await wait('run-0')).result, true);
    assert.equal(await sim.settle(jobs().start('new', { id: 'x', input })), true);
  });

  it('count a changed schedule from its first definition, even if no worker is there at its times', async () => {
    await startNodes('a');
    const poll = async (at: string): Promise<void> => {
      await sim.pass(14_000 - (sim.simulator.wallMs() % 10_000));
      const job = await define('a', { at });
      await sim.pass(500);
      await sim.settle(job.stop());
    };
    for (const at of ['0/10 * * * * *', '1/10 * * * * *']) for (let round = 0; round < 3; round += 1) await poll(at);
    assert.equal(runs.map(({ run }) => run.id.at(-6)).join(''), '0011');
  });
});
