import assert from 'node:assert/strict';
import { silentLogger } from '../../../src/base/logger.ts';
import type { EventStream, ReadOptions, StreamSettings } from '../../../src/state/streams/api.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

let cluster: SimCluster;
let jobs: EventStream;

async function begin(settings: StreamSettings = {}, names = ['home']): Promise<void> {
  cluster = new SimCluster(1, names);
  await cluster.startAll({ data: 'data', copies: 1 });
  jobs = await cluster.settle(cluster.node('home').streams.define('jobs', settings));
}

async function append(...given: readonly string[]): Promise<void> {
  await cluster.settle(Promise.all(given.map((value) => jobs.append(value))));
}

function values(options: ReadOptions = {}): Promise<unknown[]> {
  const read = async (): Promise<unknown[]> => {
    const seen: unknown[] = [];
    for await (const { value } of jobs.read({ untilNow: true, ...options })) seen.push(value);
    return seen;
  };
  return cluster.settle(read());
}

function countFiles(node: string): number {
  return cluster.disk(node).names.filePaths.filter((path) => /jobs.*\.segment$/.test(path)).length;
}

describe('the retention of a stream', () => {
  it('keeps the newest events', async () => {
    await begin({ retention: { events: 2 } });
    await append('a', 'b', 'c');
    await cluster.pass(5000);
    assert.deepEqual(await values(), ['b', 'c']);
  });

  it('resumes a consumer at the oldest remaining event, and warns about the missed ones', async () => {
    const warnings: string[] = [];
    cluster = new SimCluster(1, ['home']);
    await cluster.startAll({
      data: 'data',
      copies: 1,
      logger: { ...silentLogger, warn: (text) => void warnings.push(text) },
    });
    jobs = await cluster.settle(cluster.node('home').streams.define('jobs', { retention: { events: 2 } }));
    const seen: unknown[] = [];
    const handle = () => jobs.consumer('worker').handle(({ value }) => seen.push(value));
    const stop = handle();
    await append('a');
    await cluster.until(() => seen.length === 1);
    await cluster.settle(stop());
    await append('read ahead');
    await cluster.pass(100);
    await append('b', 'c', 'd');
    await cluster.pass(5000);
    handle();
    await cluster.until(() => seen.includes('d'));
    assert.deepEqual([seen, warnings], [['a', 'read ahead', 'c', 'd'], ['a consumer misses events']]);
  });

  it('expires events by age, however few there are', async () => {
    await begin({ retention: { age: '1m' } });
    await append('old');
    await cluster.pass(50_000);
    await append('young');
    assert.deepEqual(await values(), ['old', 'young']);
    await cluster.pass(20_000);
    assert.deepEqual(await values(), ['young']);
    await cluster.pass(50_000);
    assert.deepEqual(await values(), []);
    await append('new');
    await cluster.pass(5000);
    assert.deepEqual([await values(), countFiles('home')], [['new'], 1]);
  });

  it('keeps a steady flow only slightly past its age limit, in few files, on the follower too', async () => {
    await begin({ retention: { age: '2m' }, copies: 2, strict: false }, ['home', 'copy']);
    for (let second = 0; second < 300; second += 2) {
      await append(`${second}`);
      await cluster.pass(2000);
    }
    for (const node of ['home', 'copy']) {
      jobs = await cluster.settle(cluster.node(node).streams.open('jobs'));
      await cluster.settle(jobs.append('300', { id: node }));
      const oldest = 300 - Number((await values())[0]);
      assert.ok(oldest >= 110 && oldest <= 150 && countFiles(node) <= 10, `${oldest} s at ${node}`);
      cluster.kill(node, 'reset');
    }
  });

  for (const how of ['stop', 'power'] as const) {
    it(`preserves the age of events across a restart: ${how}`, async () => {
      await begin({ retention: { age: '2m' } });
      await append('a');
      if (how === 'stop') await cluster.settle(cluster.stop('home'));
      else cluster.failPower('home');
      const { streams } = await cluster.settle(cluster.start('home', { data: 'data' }));
      jobs = await cluster.settle(streams.open('jobs'));
      await cluster.pass(100_000);
      assert.deepEqual(await values(), ['a']);
      await cluster.pass(30_000);
      assert.deepEqual(await values(), []);
    });
  }

  it('lets a recording stream store a gap after a kill, even if all its events have expired', async () => {
    await begin({ topics: ['/jobs/*'], retention: { age: '4s' } });
    await append('a');
    await cluster.pass(30_000);
    cluster.kill('home', 'reset');
    const { streams } = await cluster.settle(cluster.start('home', { data: 'data' }));
    jobs = await cluster.settle(streams.open('jobs'));
    // The gap has sequence 2. A reader may come too late for it.
    assert.equal((await cluster.settle(jobs.append('b'))).sequence, 3);
  });

  it('stores the gap after a kill even in a stream that never had a record, but not in a non-recording one', async () => {
    await begin({ topics: ['/jobs/*'] });
    await cluster.settle(cluster.node('home').streams.define('plain'));
    cluster.kill('home', 'reset');
    const { streams } = await cluster.settle(cluster.start('home', { data: 'data' }));
    const appendTo = async (name: string): Promise<number> => (await (await streams.open(name)).append('a')).sequence;
    assert.deepEqual(await cluster.settle(Promise.all(['jobs', 'plain'].map(appendTo))), [2, 1]);
  });

  it('also applies to a follower, which takes over with the unexpired events', async () => {
    await begin({ retention: { age: '1m' }, copies: 2, strict: false }, ['home', 'copy']);
    await append('gone');
    await cluster.pass(80_000);
    await append('old');
    await cluster.pass(50_000);
    await append('young');
    await cluster.pass(20_000);
    cluster.kill('home', 'reset');
    jobs = await cluster.settle(cluster.node('copy').streams.open('jobs'));
    assert.equal((await cluster.settle(jobs.append('new', { id: 'new' }))).sequence, 4);
    assert.deepEqual([await values(), countFiles('copy') <= 2], [['young', 'new'], true]);
  });

  it('keeps events up to a size limit', async () => {
    await begin({ retention: { bytes: '1MiB' } });
    for (let index = 0; index < 30; index += 1) await cluster.settle(jobs.append(`${index}`.padEnd(100_000)));
    await cluster.pass(2000);
    const kept = (await values()).map(Number);
    assert.ok(kept.length < 15 && kept.at(-1) === 29, kept.join());
  });

  it('keeps events until every consumer has acknowledged them', async () => {
    await begin({ retention: { untilAcknowledged: true } });
    await append('a', 'b', 'c');
    await cluster.settle(jobs.consumer('slow').acknowledge(1));
    await cluster.settle(jobs.consumer('fast').acknowledge(3));
    assert.deepEqual(await values(), ['b', 'c']);
  });

  it('keeps acknowledged events by default, and lets a reader start at a sequence or a time', async () => {
    await begin();
    await append('a', 'b');
    await cluster.pass(1000);
    const time = cluster.simulator.wallMs();
    await append('c');
    await cluster.settle(jobs.consumer('worker').acknowledge(3));
    assert.deepEqual(await values({ from: { sequence: 2 } }), ['b', 'c']);
    assert.deepEqual(await values({ from: { time } }), ['c']);
    assert.deepEqual(await values({ from: { time: new Date(time) } }), ['c']);
  });
});
