import assert from 'node:assert/strict';
import { sleep } from '../../../../src/base/time/waiting.ts';
import type { EventStream, StreamEvent } from '../../../../src/state/streams/api.ts';
import { SimCluster } from '../../../../src/testing/sim-cluster.ts';

let cluster: SimCluster;
/** At its leader. */
let jobs: EventStream;

const open = (node: string, name = 'jobs'): Promise<EventStream> =>
  cluster.settle(cluster.node(node).streams.open(name));
const work = (durationMs: number): Promise<void> => sleep(cluster.simulator, durationMs);

async function begin(): Promise<void> {
  cluster = new SimCluster(1, ['home', 'other']);
  await cluster.settle(cluster.start('home', { data: 'data' }));
  await cluster.startAll();
  jobs = await cluster.settle(cluster.node('home').streams.define('jobs'));
  await cluster.pass(100);
}

/** Each value is its own key. */
async function append(...values: readonly string[]): Promise<void> {
  await cluster.settle(Promise.all(values.map((value) => jobs.append(value, { key: value }))));
}

function read(stream: EventStream): Promise<StreamEvent[]> {
  const events: StreamEvent[] = [];
  const reading = async (): Promise<StreamEvent[]> => {
    for await (const event of stream.read({ untilNow: true })) events.push(event);
    return events;
  };
  return cluster.settle(reading());
}

describe('a consumer handler that stops', () => {
  for (const node of ['home', 'other']) {
    for (const attempts of [1, 10]) {
      it(`uses up none of ${attempts} attempts of the events that arrive while it finishes on ${node}`, async () => {
        await begin();
        const consumer = (await open(node)).consumer('worker', { retry: { attempts } });
        const seen: unknown[] = [];
        const stop = consumer.handle(({ value }) => (seen.push(value), work(5000)));
        await append('slow');
        await cluster.until(() => seen.length === 1);
        const stopping = stop();
        await append('late', 'later');
        await cluster.settle(stopping);
        const { position, pending, deadLettered } = await cluster.settle(consumer.info());
        assert.deepEqual([seen, position, pending, deadLettered], [['slow'], 2, 2, 0]);
        const { value: next } = await cluster.settle(consumer[Symbol.asyncIterator]().next());
        assert.deepEqual([next?.value, next?.attempt], ['late', 1]);
      });
    }
  }

  for (const stopsNode of [false, true]) {
    it(`uses up no attempt of an event that is in flight to it${stopsNode ? ', if its node stops too' : ''}`, async () => {
      await begin();
      const seen: string[] = [];
      const consumer = (await open('other')).consumer('worker', { retry: { attempts: 1 } });
      const stop = consumer.handle(() => void seen.push('other'));
      await cluster.pass(100);
      let stopping: Promise<void> | undefined;
      // Each member gets one of the two events in the same turn.
      jobs.consumer('worker').handle(({ value, attempt }) => {
        seen.push(`${String(value)} ${attempt}`);
        stopping ??= stop().then(() => (stopsNode ? cluster.stop('other') : undefined));
      });
      await cluster.pass(100);
      await append('a', 'b');
      await cluster.until(() => seen.length === 2, 1000);
      await cluster.settle(Promise.resolve(stopping));
      assert.deepEqual(seen.toSorted(), ['a 1', 'b 1']);
    });
  }

  it('leaves new events to the other members immediately', async () => {
    await begin();
    const consumer = jobs.consumer('worker', { retry: { attempts: 1 } });
    let hasBegun = false;
    const stop = consumer.handle(() => ((hasBegun = true), work(20_000)));
    await append('slow');
    await cluster.until(() => hasBegun);
    void stop();
    const seen: unknown[] = [];
    (await open('other')).consumer('worker').handle(({ value }) => void seen.push(value));
    await append('a', 'b', 'c', 'd');
    await cluster.until(() => seen.length === 4, 1000);
  });

  it('is awaited by its node only for `drain`, and then its event goes to another member', async () => {
    await begin();
    const seen: string[] = [];
    (await open('other')).consumer('worker').handle(() => (seen.push('other'), work(20_000)));
    await append('slow');
    await cluster.until(() => seen.length === 1);
    jobs.consumer('worker').handle(() => void seen.push('home'));
    await cluster.settle(cluster.stop('other'));
    await cluster.until(() => seen.length === 2, 1000);
  });
});

describe('a consumer handler', () => {
  it('processes 64 keys concurrently, and events without a key sequentially', async () => {
    await begin();
    await cluster.settle(Promise.all([jobs.append('plain'), jobs.append('plain')]));
    await append(...Array.from({ length: 70 }, (_, index) => `${index}`));
    const seen: unknown[] = [];
    jobs.consumer('worker').handle(({ value }) => (seen.push(value), work(5000)));
    await cluster.pass(1000);
    assert.deepEqual([seen.length, seen.filter((value) => value === 'plain').length], [64, 1]);
  });

  it('gets an event again after 30 seconds while it still works on it, unless ackWait is longer', async () => {
    await begin();
    await append('slow');
    const calls = { usual: 0, patient: 0 };
    jobs.consumer('usual').handle(() => ((calls.usual += 1), work(40_000)));
    jobs.consumer('patient', { ackWait: '1m' }).handle(() => ((calls.patient += 1), work(40_000)));
    await cluster.pass(29_000);
    assert.deepEqual(calls, { usual: 1, patient: 1 });
    await cluster.pass(4000);
    assert.deepEqual(calls, { usual: 2, patient: 1 });
  });

  it('gets the number of each attempt, also on another node', async () => {
    await begin();
    await append('bad');
    const attempts: (number | undefined)[] = [];
    (await open('other')).consumer('worker', { retry: { backoff: '1ms' } }).handle(({ attempt }) => {
      if (attempts.push(attempt) < 3) throw new Error('no');
    });
    await cluster.until(() => attempts.length === 3);
    assert.deepEqual(attempts, [1, 2, 3]);
  });

  it('gets an event ten times, and its dead letter can be appended again', async () => {
    await begin();
    await cluster.settle(jobs.append('bad', { topic: '/a', key: 'k', id: 'one' }));
    await cluster.settle(jobs.append('next', { key: 'k' }));
    const seen: unknown[] = [];
    jobs.consumer('worker', { retry: { backoff: '1ms' } }).handle(({ value }) => {
      if (seen.push(value) <= 10) throw new TypeError('no', { cause: new Error('refused') });
    });
    await cluster.until(() => seen.includes('next'));
    const [letter] = await read(await open('home', 'jobs.dead.worker'));
    assert.ok(letter?.key !== undefined);
    assert.deepEqual(
      [letter.topic, letter.headers['dead-letter-reason']],
      ['/a', 'its handler failed: TypeError: no, caused by Error: refused'],
    );
    assert.equal((await read(jobs))[0]?.value, 'bad');
    await cluster.settle(jobs.append(letter.value, { topic: letter.topic, key: letter.key }));
    await cluster.until(() => seen.length === 12);
    assert.deepEqual(seen, [...Array.from({ length: 10 }, () => 'bad'), 'next', 'bad']);
  });

  it('with a new name resumes at the position of the old one', async () => {
    await begin();
    await append('a', 'b');
    const old = jobs.consumer('worker');
    await cluster.settle(old.acknowledge(1));
    const { position } = await cluster.settle(old.info());
    const seen: unknown[] = [];
    jobs.consumer('worker-2', { ackWait: '1m', from: { sequence: position } }).handle(({ value }) => seen.push(value));
    await cluster.settle(old.remove());
    await cluster.until(() => seen.length > 0);
    const { consumers = [] } = await cluster.settle(jobs.info());
    assert.deepEqual([seen, consumers.map(({ name }) => name)], [['b'], ['worker-2']]);
  });

  it('starts at `from` only the first time, and at the oldest record by default', async () => {
    await begin();
    await append('old');
    const seen: unknown[] = [];
    const handle = (name: string, from?: 'new') =>
      jobs.consumer(name, from && { from }).handle(({ value }) => seen.push(`${name} ${String(value)}`));
    const stop = handle('late', 'new');
    await cluster.pass(100);
    await cluster.settle(stop());
    await append('missed');
    handle('late', 'new');
    handle('all');
    await cluster.until(() => seen.length === 3);
    assert.deepEqual(new Set(seen), new Set(['late missed', 'all old', 'all missed']));
  });
});
