import assert from 'node:assert/strict';
import { must } from '../../../../src/base/assert.ts';
import { sleep } from '../../../../src/base/time/waiting.ts';
import type { JobHandler, JobOptions, JobRun, Jobs } from '../../../../src/features/jobs/api.ts';
import { jobs as jobsFeature } from '../../../../src/features/jobs/feature.ts';
import { jobsContract } from '../../../../src/features/jobs/wires.ts';
import type { NodeOptions } from '../../../../src/node/options/node-options.ts';
import { MemoryRegistry } from '../../../../src/testing/memory-registry.ts';
import { SimCluster } from '../../../../src/testing/sim-cluster.ts';
import { hostOf } from '../../../../src/host/host-of.ts';
import { lagsOf } from '../../../../src/host/lags.ts';
import { registry as registryFeature } from '../../../../src/state/registry/feature.ts';
import { streams as streamsFeature } from '../../../../src/state/streams/feature.ts';

const stream = 'scalebus-job.work';
const simPort = 7700;
let sim: SimCluster;
let options: NodeOptions;
let runs: JobRun[];

const addKeepers = (...names: string[]) =>
  sim.settle(
    Promise.all(
      names.map((name) =>
        sim.start(name, { ...options, data: 'data', ...(options.registry instanceof MemoryRegistry && { copies: 3 }) }),
      ),
    ),
  );
const ask = <T>(call: (jobs: Jobs) => Promise<T>): Promise<T> => sim.settle(call(sim.node('app').jobs), 120_000);
const info = () =>
  sim.settle(
    sim
      .node('app')
      .streams.open(stream, { wait: '20s' })
      .then((one) => one.info()),
  );
const wait = (id: string) => ask((jobs) => jobs.wait('work', id));
const start = (ids: readonly string[], input?: unknown) =>
  ask((jobs) =>
    jobs.startMany(
      'work',
      ids.map((id) => ({ id, input })),
    ),
  );
const range = (length: number, first = 0): string[] => Array.from({ length }, (_none, index) => String(first + index));
const define = (given: JobOptions, handler?: JobHandler) =>
  ask((jobs) => jobs.define('work', given, (run) => runs.push(run) && handler?.(run)));

async function listRunKeys(): Promise<readonly string[]> {
  const { entries } = await sim.settle(sim.node('app').registry.list('/jobs/work'));
  return entries.map(({ path }) => path).filter((path) => /\/(?:runs|ended)\//.test(path));
}

/** Nodes with data folders, and the program `app` without one. Without voters, the registry is external. */
async function startCluster(keepers: readonly string[], voters?: readonly string[]): Promise<void> {
  sim = new SimCluster(1, ['a', 'b', 'c', 'app']);
  options = {
    registry:
      voters === undefined ? new MemoryRegistry(sim.simulator) : { voters: voters.map((name) => `${name}:${simPort}`) },
  };
  runs = [];
  await addKeepers(...keepers);
  await sim.settle(sim.start('app', options));
}

describe('the stream of a job @slow', function suite() {
  this.timeout(120_000);
  const three = ['a', 'b', 'c'];

  it('takes over runs in every state when a third node has a data directory', async () => {
    await startCluster(['a', 'b']);
    await define({ concurrency: 2 }, ({ id, input }) =>
      id.startsWith('long') ? sleep(sim.simulator, 30_000) : (input ?? assert.fail('no')),
    );
    await start(['failed']);
    await start(['done', 'long 1', 'long 2', 'z', 'y'], 7);
    await ask((jobs) => jobs.start('work', { id: 'delayed', input: 8, delay: '40s' }));
    await sim.pass(6000);
    const before = await ask((jobs) => jobs.list('work'));
    const waiting = sim.node('app').jobs.wait('work', 'delayed');
    assert.equal((await listRunKeys()).length, 9);
    await addKeepers('c');
    await sim.pass(10_000);
    assert.deepEqual([(await listRunKeys()).length, await ask((jobs) => jobs.list('work'))], [2, before]);
    const save = () => sim.settle(sim.node('app').registry.put('/x', '', { lock: must(runs[3], 'a long run') }));
    await save();
    await ask((jobs) => jobs.cancel('work', 'long 2'));
    await assert.rejects(save(), { code: 'conflict' });
    assert.equal((await sim.settle(waiting)).result, 8);
    assert.deepEqual(
      [(await wait('long 1')).state, await start(['done', 'failed']), await listRunKeys()],
      ['done', [false, false], []],
    );
    assert.equal(runs.map(({ id }) => id).join(), 'failed,done,long 1,long 2,z,y,delayed');
    assert.ok(runs.every(({ token }, index) => token >= (runs[index - 1]?.token ?? 0)));
  });

  for (const fault of ['stop', 'reset', 'silent', 'partition'] as const) {
    it(`duplicates and loses nothing when its leader is lost: ${fault}`, async () => {
      await startCluster(three, three);
      await define({}, () => sleep(sim.simulator, 50));
      await sim.pass(8000);
      const { home, definition } = await info();
      assert.deepEqual([definition.copies, definition.strict], [3, true]);
      await start(range(100));
      await sim.until(() => runs.length > 20);
      const starting = sim.node('app').jobs.startMany(
        'work',
        range(100, 100).map((id) => ({ id })),
      );
      await sim.pass(2);
      if (fault === 'stop') await sim.settle(sim.stop(home));
      else if (fault === 'partition') sim.network.faults.isolate(home);
      else sim.kill(home, fault);
      assert.ok((await sim.settle(starting)).every(Boolean));
      await wait('199');
      assert.deepEqual(
        runs.map(({ id }) => id),
        range(200),
      );
    });
  }

  it('takes over the runs only once it can survive the loss of its leader', async () => {
    await startCluster(three);
    const host = hostOf(sim.node('a'));
    const { leaders } = await sim.settle(host.use(jobsFeature));
    const { directory, streams } = await sim.settle(host.use(streamsFeature));
    const first = leaders.move('work');
    const unlisten = streams.listen(() => {
      if (directory.find(stream)?.present !== true) return;
      unlisten();
      for (const name of ['b', 'c']) sim.network.machine(name).loop.pause(12_000);
    });
    assert.equal(await sim.settle(first), false);
    // The stream exists now, so this move does not wait for its creation.
    assert.equal(await sim.settle(leaders.move('work')), false);
    sim.kill('a', 'reset');
    await define({});
    await start(['x']);
    assert.equal((await wait('x')).state, 'done');
  });

  it('blocks no other job while it waits for its followers', async () => {
    await startCluster(three);
    const host = hostOf(sim.node('a'));
    const { leaders } = await sim.settle(host.use(jobsFeature));
    const { directory } = await sim.settle(host.use(streamsFeature));
    const find = directory.find.bind(directory);
    directory.find = (name) => {
      const place = find(name);
      return place !== undefined && name === stream ? { ...place, copies: [] } : place;
    };
    assert.equal(await sim.settle(leaders.move('work')), false);
    const moves = ['work', 'work', 'work', 'other'].map((job) => leaders.move(job));
    assert.deepEqual(await sim.settle(Promise.all(moves), 4000), [false, false, false, true]);
  });

  it('stays small, and still has its oldest runs after a power failure of all its nodes', async () => {
    await startCluster(three);
    await define({ keep: '1s', concurrency: 50 }, ({ id, input }) => id === 'old' && input);
    await sim.pass(6000);
    await ask((jobs) => jobs.start('work', { id: 'old', input: 'kept', delay: '1h' }));
    for (let round = 0; round < 8; round += 1) {
      await start(range(200, round * 200), 'x'.repeat(16_000));
      await sim.pass(3000);
    }
    const { bytes = Infinity, first = 0 } = await info();
    assert.ok(bytes < 16e6 && first > 1, `${bytes} bytes from ${first}`);
    sim.failPower(...three);
    await addKeepers(...three);
    assert.deepEqual(
      (await ask((jobs) => jobs.list('work'))).runs.map(({ input }) => input),
      ['kept'],
    );
    assert.deepEqual([runs.length, await start(['0', 'old'])], [1600, [true, false]]);
    await wait('0');
    assert.ok(Number(runs.at(-1)?.token) > Number(runs.at(-2)?.token));
  });

  it('is stored on the only voter, and follows the number of voters', async () => {
    await startCluster(['a', 'b'], ['b']);
    await define({});
    await start(['x']);
    const { home, definition } = await info();
    assert.deepEqual([home, definition.copies ?? 1], ['b', 1]);
    const admin = must((await hostOf(sim.node('app')).use(registryFeature)).admin, 'voters');
    await sim.settle(admin.changeVoters('add', `a:${simPort}`));
    await sim.pass(35_000);
    assert.equal((await info()).copy, 'a');
    await sim.settle(admin.changeVoters('remove', `b:${simPort}`));
    await sim.settle(sim.stop('b'));
    assert.deepEqual(await start(['x', 'y']), [false, true]);
  });

  for (const keepers of [['a'], three]) {
    it(`reports the waiting runs once as lag, ${keepers === three ? 'after' : 'before'} the move`, async () => {
      await startCluster(keepers);
      const work = () => sleep(sim.simulator, 100_000);
      await define({ concurrency: 1 }, work);
      await sim.settle(sim.node('a').jobs.define('work', { concurrency: 1 }, work));
      await sim.pass(6000);
      const listLater = async (): Promise<readonly string[]> => {
        await sim.pass(10_000);
        const lags = await sim.settle(Promise.all([...keepers, 'app'].map((name) => lagsOf(sim.node(name)).list())));
        return lags.flat().map((lag) => `${lag.kind} ${lag.name} ${lag.waiting} ${Math.round(lag.oldestMs / 10_000)}`);
      };
      await start(range(2));
      await ask((jobs) => jobs.start('work', { id: 'delayed', delay: '1h' }));
      assert.deepEqual(await listLater(), []);
      await start(['old']);
      assert.deepEqual(await listLater(), ['job work 1 1']);
      await start(['new']);
      assert.deepEqual(await listLater(), ['job work 2 2']);
      await ask((jobs) => jobs.cancel('work', 'old'));
      assert.deepEqual(await listLater(), ['job work 1 2']);
    });
  }

  it('needs no registry write per run', async () => {
    await startCluster(['a'], ['a']);
    await define({});
    await sim.pass(2000);
    const revision = async () => (await sim.settle(sim.node('app').registry.list('/none'))).revision;
    const before = await revision();
    await start(range(500));
    await wait('499');
    assert.ok((await revision()) - before < 5);
  });

  it('rejects records from other writers', async () => {
    await startCluster(['a'], ['a']);
    await define({});
    const opened = await sim.settle(sim.node('app').streams.open(stream, { wait: '20s' }));
    await assert.rejects(sim.settle(opened.append(1)), /only its job writes/);
  });

  it('starts empty after it was removed', async () => {
    await startCluster(three);
    await define({});
    await sim.pass(6000);
    await start(['x']);
    await wait('x');
    await sim.settle(sim.node('app').streams.remove(stream));
    assert.deepEqual([await start(['x']), (await wait('x')).state], [[true], 'done']);
    assert.ok(Number(runs[1]?.token) > Number(runs[0]?.token));
  });

  it('shows no internal consumer', async () => {
    await startCluster(['a'], ['a']);
    await define({});
    await sim.pass(6000);
    assert.deepEqual((await info()).consumers, []);
  });

  it('is not counted as empty while it is unavailable, and does not hide the other jobs', async () => {
    await startCluster(three);
    await define({});
    await sim.pass(6000);
    await ask((jobs) => jobs.start('other', { id: 'x' }));
    sim.failPower(...three);
    const client = sim.node('app').rpc.client(jobsContract);
    await assert.rejects(sim.settle(client.jobs(undefined, { node: 'app' })), {
      code: 'deadline-exceeded',
      message: /job work/,
    });
    const [other, work] = await sim.settle(client.jobs({ partial: true }, { node: 'app' }), 5000);
    assert.equal(other?.runs.waiting, 1);
    assert.match(work?.error ?? '', /scalebus-job.work/);
  });

  it('is not created with an external registry on nodes without the `copies` option', async () => {
    await startCluster([]);
    await sim.startAll({ ...options, data: 'data' });
    await define({});
    await sim.pass(12_000);
    assert.deepEqual(await sim.settle(sim.node('a').streams.list()), []);
  });

  it('is not created while the workers of a job are offline, since their release is unknown', async () => {
    await startCluster(['a'], ['a']);
    const job = await define({ at: '@yearly' });
    await sim.pass(2000);
    await sim.settle(job.stop());
    await start(range(100));
    await sim.pass(6000);
    assert.equal((await listRunKeys()).length, 100);
  });

  it('is not created for a job that runs only on its schedule', async () => {
    await startCluster(['a'], ['a']);
    await define({ at: '* * * * * *' });
    await sim.until(() => runs.length === 8);
    assert.deepEqual(await sim.settle(sim.node('a').streams.list()), []);
  });
});
