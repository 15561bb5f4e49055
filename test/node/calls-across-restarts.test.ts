import assert from 'node:assert/strict';
import { lastValueFrom } from 'rxjs';
import { silentLogger } from '../../src/base/logger.ts';
import { sleep } from '../../src/base/time/waiting.ts';
import { call, ClusterError, type ClusterNode, defineService, type NodeOptions, stream } from '../../src/index.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';

const work = defineService('work', {
  version: '1.0.0',
  methods: { run: call<number, string>(), list: stream<number, string>() },
});

const codeOf = (error: unknown): string => (error instanceof ClusterError ? error.code : String(error));

describe('calls across the restart of their server', () => {
  let cluster: SimCluster;
  let caller: ClusterNode;

  async function startServer(options: NodeOptions = {}, name = 'server'): Promise<void> {
    const node = await cluster.settle(cluster.start(name, options));
    const run = (ms: number): Promise<string> => sleep(node.parts.clock, ms).then(() => 'done');
    node.rpc.register(work, {
      run,
      async *list(ms) {
        yield await run(ms);
      },
    });
    await cluster.pass(100);
  }

  async function start(server: NodeOptions = {}, own: NodeOptions = {}): Promise<void> {
    cluster = new SimCluster(1, ['caller', 'server', 'other']);
    caller = await cluster.settle(cluster.start('caller', own));
    await startServer(server);
  }

  /** Stops the server during a call. Returns the call's outcome, and the whole seconds that the stop took. */
  async function stopDuring(running: Promise<unknown>): Promise<readonly [unknown, number]> {
    const outcome = running.catch(codeOf);
    await cluster.pass(50);
    const startMs = caller.parts.clock.now();
    await cluster.settle(cluster.stop('server'), 120_000);
    const seconds = Math.round((caller.parts.clock.now() - startMs) / 1000);
    return [await cluster.settle(outcome), seconds];
  }

  afterEach(() => {
    for (const name of cluster.running) cluster.kill(name, 'reset');
  });

  const cases = [
    { title: 'lets a call use its default timeout', workMs: 9000, expected: ['done', 9] },
    { title: 'lets a call use a longer timeout', workMs: 20_000, timeoutMs: 30_000, expected: ['done', 20] },
    { title: 'waits for a call no longer than its deadline', workMs: 1e6, expected: ['deadline-exceeded', 10] },
    { title: 'waits for a call at most a minute', workMs: 1e6, timeoutMs: 1e6, expected: ['link-lost', 60] },
    { title: 'lets a call without a deadline finish', workMs: 7000, timeoutMs: Infinity, expected: ['done', 7] },
    { title: 'gives such a call the default timeout', workMs: 1e6, timeoutMs: Infinity, expected: ['link-lost', 10] },
  ];
  for (const { title, workMs, timeoutMs = 10_000, expected } of cases) {
    it(title, async () => {
      await start();
      assert.deepEqual(await stopDuring(caller.rpc.client(work).run(workMs, { timeoutMs })), expected);
    });
  }

  it('logs one line if calls outlast the default `drain`, and none otherwise', async () => {
    const lines: string[] = [];
    const logger = { ...silentLogger, info: (text: string) => void lines.push(text) };
    const countLinesAfter = async (...durationsMs: number[]): Promise<number> => {
      await stopDuring(Promise.all(durationsMs.map((ms) => caller.rpc.client(work).run(ms))));
      return lines.filter((line) => line.includes('waits for running calls')).length;
    };
    await start({ logger });
    assert.equal(await countLinesAfter(3000), 0);
    await startServer({ logger });
    assert.equal(await countLinesAfter(7000, 8000), 1);
  });

  it('lets a streaming call use its timeout', async () => {
    await start();
    const items = caller.rpc.client(work).list(7000, { timeoutMs: 10_000 });
    assert.deepEqual(await stopDuring(lastValueFrom(items.toObservable())), ['done', 7]);
  });

  it('ends a call after a `drain` that is set, even to its default', async () => {
    await start({ drain: '5s' });
    assert.deepEqual(await stopDuring(caller.rpc.client(work).run(7000)), ['link-lost', 5]);
  });

  const retry = { attempts: 20, backoff: '200ms' } as const;

  it('lets every kind of call wait for the only instance, if attempts are set', async () => {
    await start({}, { rpc: { retry } });
    await cluster.settle(cluster.stop('server'));
    const client = caller.rpc.client(work);
    const calls = [client.run(0), lastValueFrom(client.list(0).toObservable()), caller.rpc.invoke('work', 'run', 0)];
    const outcomes = Promise.all(calls.map((one) => one.catch(codeOf)));
    assert.equal(await caller.rpc.invoke('wrok', 'run', 0).catch(codeOf), 'no-responders');
    await cluster.pass(3000);
    await startServer();
    assert.deepEqual(await cluster.settle(outcomes), ['done', 'done', 'done']);
  });

  it('lets a call wait for the only instance that matches its filter', async () => {
    await start();
    await startServer({}, 'other');
    await cluster.settle(cluster.stop('server'));
    const outcome = caller.rpc.client(work, { retry }).run(0, { node: 'server' }).catch(codeOf);
    await cluster.pass(3000);
    await startServer();
    assert.equal(await cluster.settle(outcome), 'done');
  });

  it('fails without an instance: immediately by default, and otherwise within the deadline', async () => {
    await start();
    await cluster.settle(cluster.stop('server'));
    assert.equal(await caller.rpc.client(work).run(0).catch(codeOf), 'no-responders');
    const waiting = caller.rpc.client(work, { retry }).run(0, { timeoutMs: 2000 });
    assert.equal(await cluster.settle(waiting.catch(codeOf), 2000), 'no-responders');
  });
});
