import assert from 'node:assert/strict';
import { createLogger } from '../../../../src/base/logger.ts';
import type { ConsumerOptions, EventStream, StreamSettings } from '../../../../src/state/streams/api.ts';
import { SimCluster } from '../../../../src/testing/sim-cluster.ts';

let cluster: SimCluster;
let orders: EventStream;
let seen: unknown[];
let warned: unknown[];

async function start(settings: StreamSettings = {}): Promise<void> {
  cluster = new SimCluster(1, ['home', 'worker']);
  seen = [];
  warned = [];
  const logger = createLogger((level, text, fields) => {
    if (level === 'warn' && text.includes('topics')) warned.push(fields['count'] ?? fields['topics']);
  });
  await cluster.settle(cluster.start('home', { data: 'data', logger }));
  await cluster.settle(cluster.start('worker'));
  await cluster.settle(cluster.node('home').streams.define('orders', settings));
  orders = await cluster.settle(cluster.node('worker').streams.open('orders'));
}

/** The value `a1` has the topic `/a`. */
async function append(...values: string[]): Promise<void> {
  for (const value of values) await cluster.settle(orders.append(value, { topic: `/${value[0]}` }));
  await cluster.pass(1000);
}

async function work(options: ConsumerOptions): Promise<() => Promise<void>> {
  const stop = orders.consumer('billing', options).handle(({ value }) => void seen.push(value));
  await cluster.pass(1000);
  return async () => {
    await cluster.settle(stop());
    await cluster.pass(8000);
  };
}

async function restartLeader(): Promise<void> {
  cluster.kill('home', 'reset');
  await cluster.settle(cluster.start('home', { data: 'data' }));
  await cluster.pass(8000);
}

describe('a consumer whose topics change', () => {
  afterEach(() => {
    for (const name of cluster.running) cluster.kill(name, 'reset');
  });

  for (const [what, one, two, expected] of [
    ['added', ['/a'], ['/a', '/b'], 'a1 a2 | b1 b2 a3 b3 | a4'],
    ['removed', ['/a', '/b'], ['/a'], 'a1 b1 a2 b2 | a3 | b3 a4 b4'],
    ['replaced', ['/a'], ['/b'], 'a1 a2 | b1 b2 b3 | a3 a4'],
    ['widened', ['/a'], ['/*'], 'a1 a2 | b1 b2 a3 b3 | a4'],
    ['first named', undefined, ['/a'], 'a1 b1 a2 b2 | a3 | b3 a4 b4'],
  ] as const) {
    for (const restarts of [false, true]) {
      it(`gets each event once if they are ${what} and rolled back${restarts ? ', while its leader restarts' : ''}`, async () => {
        const disturb = restarts ? restartLeader : () => cluster.pass(1);
        const old = one === undefined ? {} : { topics: one };
        await start();
        const stopOld = await work(old);
        await append('a1', 'b1');
        const stopNew = await work({ topics: two });
        await append('a2', 'b2');
        await disturb();
        seen.push('|');
        await stopOld();
        await disturb();
        await append('a3', 'b3');
        await work(old);
        seen.push('|');
        await stopNew();
        await disturb();
        await append('a4', 'b4');
        assert.equal(seen.join(' '), expected);
      });
    }
  }

  it('gets no event from before its start, and all events again after a reset', async () => {
    await start();
    await append('b1');
    const stop = await work({ topics: '/a', from: 'new' });
    await append('a2', 'b2');
    await work({ topics: ['/a', '/b'], from: 'new' });
    await stop();
    await cluster.settle(orders.consumer('billing').reset('start'));
    await cluster.pass(2000);
    assert.equal(seen.join(' '), 'a2 b2 b1 a2 b2');
  });

  it('keeps the attempt count and the backoff of an unfinished event', async () => {
    await start();
    const retry = { backoff: '1m' } as const;
    const stop = orders.consumer('billing', { topics: '/a', retry }).handle(() => assert.fail());
    await append('b1', 'a1');
    await cluster.settle(stop());
    orders.consumer('billing', { retry, topics: '/*' }).handle(({ value, attempt }) => seen.push(value, attempt));
    await cluster.pass(20_000);
    assert.deepEqual(seen, ['b1', 1]);
    await cluster.pass(45_000);
    assert.deepEqual(seen, ['b1', 1, 'a1', 2]);
  });

  for (const isGivenUp of [false, true]) {
    it(`keeps acknowledged records until the waiting program ${isGivenUp ? 'has gone' : 'has got them'}`, async () => {
      await start({ retention: { untilAcknowledged: true } });
      const stopOld = await work({ topics: '/a' });
      const stopNew = await work({ topics: ['/a', '/b'] });
      await append('b1', 'a1');
      await restartLeader();
      await cluster.pass(100_000);
      assert.equal((await cluster.settle(orders.info())).first, 1);
      await (isGivenUp ? stopNew() : stopOld());
      await cluster.pass(70_000);
      assert.deepEqual([seen.join(' '), (await cluster.settle(orders.info())).first], [isGivenUp ? 'a1' : 'a1 b1', 3]);
    });
  }

  for (const [second, expected] of [
    [
      ['/a', '/b'],
      ['a1', 'b1'],
    ],
    [['/b'], ['a1', 'b1']],
    [['/**'], ['a1', 'b1', 'c1']],
  ] as const) {
    it(`uses the original and the current topics for a program that specifies none, ${second.join()}`, async () => {
      await start();
      for (const topics of [['/a'], second]) await (await work({ topics }))();
      await work({});
      await append('a1', 'b1', 'c1');
      assert.deepEqual([seen, warned.length], [expected, second[0] === '/**' ? 0 : 1]);
    });
  }

  for (const topics of [['/a', '/b'], ['/*']]) {
    it(`with from: new gets the events of ${topics.join()} since the deploy, and no old ones`, async () => {
      await start();
      const stopOld = await work({ topics: '/a', from: 'new' });
      await append('b1', 'a1');
      await cluster.pass(3_660_000);
      await append('b2');
      const stopFirst = await work({ topics, from: 'new' });
      await append('b3');
      await stopFirst();
      await cluster.pass(3_660_000);
      await work({ topics, from: 'new' });
      await stopOld();
      assert.deepEqual([seen.join(' '), warned], ['a1 b2 b3', [2]]);
    });
  }

  it('with from: new resumes where it stopped for topics that it had before', async () => {
    await start();
    for (const topics of ['/a', '/**']) await (await work({ topics, from: 'new' }))();
    const stop = await work({ topics: '/a', from: 'new' });
    await append('b1', 'a1');
    await cluster.pass(3_660_000);
    await stop();
    await work({ topics: '/**', from: 'new' });
    assert.equal(seen.join(' '), 'a1 b1');
  });

  it('keeps the topics of its first program for one that specifies none', async () => {
    await start();
    await (
      await work({ topics: '/a' })
    )();
    await work({});
    await append('a1', 'b1');
    assert.deepEqual(seen, ['a1']);
  });
});
