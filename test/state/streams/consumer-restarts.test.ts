import assert from 'node:assert/strict';
import type { EventStream } from '../../../src/state/streams/api.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

const data = { data: 'data', copies: 1 } as const;

/** A leader `a` with a stream `jobs`, and a node `b` without a data folder. */
async function startLeader(seed: number, sync: 'always' | 'never' = 'always'): Promise<[SimCluster, EventStream]> {
  const cluster = new SimCluster(seed, ['a', 'b']);
  await cluster.settle(Promise.all([cluster.start('a', data), cluster.start('b')]), 60_000);
  await cluster.pass(3000);
  await cluster.settle(cluster.node('a').streams.define('jobs', { sync }), 10_000);
  return [cluster, await cluster.settle(cluster.node('b').streams.open('jobs'), 10_000)];
}

async function stopAll(cluster: SimCluster): Promise<void> {
  for (const name of ['b', 'a']) await cluster.settle(cluster.stop(name), 60_000);
}

describe('a consumer', () => {
  it('resumes when its leader comes back, also on a node without a data directory', async () => {
    const [cluster, jobs] = await startLeader(41);
    const handled: unknown[] = [];
    jobs.consumer('worker').handle(({ value }) => void handled.push(value));
    await cluster.settle(jobs.append(1), 10_000);
    await cluster.pass(2000);
    for (const how of ['power', 'stop'] as const) {
      if (how === 'power') cluster.failPower('a');
      else await cluster.settle(cluster.stop('a'), 60_000);
      await cluster.pass(60_000);
      await cluster.settle(cluster.start('a', data), 60_000);
      await cluster.pass(20_000);
      await cluster.settle(jobs.append(how), 10_000);
      await cluster.pass(5000);
    }
    assert.deepEqual(handled, [1, 'power', 'stop']);
    await stopAll(cluster);
  });

  it('receives the records that follow those lost in a power failure @slow', async () => {
    for (const seed of [42, 43, 44, 45]) {
      const [cluster, jobs] = await startLeader(seed, 'never');
      const handled: unknown[] = [];
      jobs.consumer('worker').handle(({ value }) => void handled.push(value));
      for (const value of [1, 2, 3, 4, 5]) await cluster.settle(jobs.append(value), 10_000);
      await cluster.pass(2000);
      assert.deepEqual(handled, [1, 2, 3, 4, 5]);
      cluster.failPower('a');
      await cluster.settle(cluster.start('a', data), 60_000);
      await cluster.pass(20_000);
      handled.length = 0;
      await cluster.settle(jobs.append('next'), 10_000);
      await cluster.pass(5000);
      assert.equal(handled.at(-1), 'next', `seed ${seed}`);
      await stopAll(cluster);
    }
  });

  it('keeps a reset position, despite late acknowledgements of earlier deliveries', async () => {
    const [cluster, jobs] = await startLeader(46);
    await cluster.settle(Promise.all([1, 2, 3, 4].map((value) => jobs.append(value, { key: `${value}` }))), 10_000);
    const ends: (() => void)[] = [];
    const handled: unknown[] = [];
    jobs.consumer('worker').handle(async ({ value }) => {
      handled.push(value);
      if (handled.length <= 4) await new Promise<void>((resolve) => ends.push(resolve));
    });
    await cluster.pass(2000);
    assert.equal(ends.length, 4);
    const atLeader = await cluster.settle(cluster.node('a').streams.open('jobs'), 10_000);
    const reset = atLeader.consumer('worker').reset({ sequence: 3 });
    for (const end of ends) end();
    await cluster.settle(reset, 10_000);
    await cluster.pass(20_000);
    assert.deepEqual(handled, [1, 2, 3, 4, 3, 4]);
    await stopAll(cluster);
  });

  it('loses no later records after an acknowledgement beyond the end of the stream', async () => {
    const [cluster, jobs] = await startLeader(47);
    await cluster.settle(jobs.append(1), 10_000);
    const worker = jobs.consumer('worker');
    await cluster.settle(worker.acknowledge(1_000_000), 10_000);
    await cluster.settle(jobs.append(2), 10_000);
    const handled: unknown[] = [];
    worker.handle(({ value }) => void handled.push(value));
    await cluster.pass(5000);
    assert.deepEqual(handled, [2]);
    await stopAll(cluster);
  });

  it('rejects a delay that is not a duration, and accepts one with a unit', async () => {
    const [cluster, jobs] = await startLeader(48);
    await cluster.settle(jobs.append(1), 10_000);
    const events = jobs.consumer('worker')[Symbol.asyncIterator]();
    const { value: event } = await cluster.settle(events.next(), 10_000);
    assert.ok(event !== undefined);
    await assert.rejects(cluster.settle(event.later(Number.NaN), 10_000), { code: 'invalid-options' });
    await assert.rejects(cluster.settle(event.later('soon'), 10_000), { code: 'invalid-options' });
    const beforeMs = cluster.simulator.now();
    await cluster.settle(event.later('7s'), 10_000);
    const { value: again } = await cluster.settle(events.next(), 10_000);
    assert.ok(again !== undefined && cluster.simulator.now() - beforeMs >= 7000);
    await cluster.settle(again.done(), 10_000);
    await events.return?.();
    await stopAll(cluster);
  });
});
