import assert from 'node:assert/strict';
import { sleep } from '../../../../src/base/time/waiting.ts';
import type { NodeOptions } from '../../../../src/index.ts';
import type { EventStream } from '../../../../src/state/streams/api.ts';
import { SimCluster, withReplication } from '../../../../src/testing/sim-cluster.ts';

const data = { data: 'data', copies: 1 } as const;
const servers = ['a', 'b', 'c'];
const failure = 'its handler failed: Error: the database is down';
let cluster: SimCluster;

const open = (node = 'app', name = 'orders'): Promise<EventStream> =>
  cluster.settle(cluster.node(node).streams.open(name));

/** Starts `a`, which leads `orders` with one event, and `b`, which leads `failed`. Returns `orders` on the node `app`. */
async function begin(isReplicated = false): Promise<EventStream> {
  cluster = new SimCluster(1, [...servers, 'app']);
  const options = isReplicated ? withReplication(servers) : data;
  await cluster.settle(Promise.all(servers.map((name) => cluster.start(name, options))));
  await cluster.settle(cluster.start('app'));
  await cluster.pass(3000);
  await cluster.settle(cluster.node('b').streams.define('failed'));
  await cluster.settle((await cluster.settle(cluster.node('a').streams.define('orders'))).append('order'));
  return open();
}

async function restartLeader(): Promise<void> {
  await cluster.settle(cluster.stop('a'));
  await cluster.settle(cluster.start('a', data));
}

/** Lets the consumer finish its event, and returns the attempts and the reason of each dead letter. */
async function readLetters(name = 'failed'): Promise<string[]> {
  await cluster.pass(40_000);
  assert.equal((await cluster.settle((await open()).consumer('billing').info())).pending, 0);
  const stream = await open('app', name);
  const read = async (): Promise<string[]> => {
    const letters: string[] = [];
    for await (const { headers } of stream.read({ untilNow: true })) {
      letters.push(`${headers['dead-letter-attempts']} ${headers['dead-letter-reason']}`);
    }
    return letters;
  };
  return cluster.settle(read());
}

/**
 * Runs a consumer that hangs at the event, and restarts its node gracefully, as a liveness probe does. Ends when the
 * event no longer comes, or after `startsMax` starts. Returns the attempt of each delivery.
 */
async function hangAndRestart(
  node: string,
  options: NodeOptions,
  style: 'handler' | 'loop',
  startsMax: number,
): Promise<number[]> {
  const attempts: number[] = [];
  const hang = (attempt: number): Promise<void> => (attempts.push(attempt), new Promise(() => undefined));
  for (let starts = 0; starts === attempts.length && starts < startsMax; starts += 1) {
    const consumer = (await open(node)).consumer('billing', { deadLetter: 'failed', retry: { attempts: 2 } });
    const loop = async (): Promise<void> => {
      for await (const event of consumer) await hang(event.attempt);
    };
    if (style === 'loop') void loop();
    else consumer.handle(({ attempt = 0 }) => hang(attempt));
    await cluster.pass(5000);
    await cluster.settle(cluster.stop(node));
    await cluster.settle(cluster.start(node, options));
  }
  return attempts;
}

describe('the dead letters of a consumer', () => {
  afterEach(() => {
    for (const name of cluster.running) cluster.kill(name, 'reset');
  });

  it('name the error of a last attempt that fails while the leader stops', async () => {
    const orders = await begin(true);
    orders.consumer('billing', { retry: { attempts: 1 } }).handle(async () => {
      await sleep(cluster.simulator, 2000);
      throw new Error('the database is down');
    });
    await cluster.pass(500);
    await cluster.settle(cluster.stop('a'));
    assert.deepEqual(await readLetters('orders.dead.billing'), [`1 ${failure}`]);
  });

  it('keep the reason of `never` across restarts of the leader, without a further delivery', async () => {
    const orders = await begin();
    await cluster.settle(cluster.stop('b'));
    let deliveries = 0;
    const consume = async (): Promise<void> => {
      for await (const event of orders.consumer('billing', { deadLetter: 'failed' })) {
        await event.never(`unknown customer ${(deliveries += 1)}`);
      }
    };
    void consume();
    await cluster.until(() => deliveries === 1);
    for (const waitMs of [100, 0, 3000]) {
      await cluster.pass(waitMs);
      await restartLeader();
    }
    await cluster.settle(cluster.start('b', data));
    assert.deepEqual([await readLetters(), deliveries], [['1 unknown customer 1'], 1]);
  });

  for (const [event, isReplicated, interrupt] of [
    ['a restart of the leader', false, restartLeader],
    [
      'a new definition',
      true,
      () => cluster.settle(cluster.node('a').streams.update('orders', { retention: { age: '7d' } })),
    ],
  ] as const) {
    it(`are written once if ${event} falls into the write`, async () => {
      const orders = await begin(isReplicated);
      cluster.disk('b').faults.delayMaxMs = 300;
      let hasFailed = false;
      orders.consumer('billing', { deadLetter: 'failed', retry: { attempts: 1 } }).handle(() => {
        hasFailed = true;
        throw new Error('the database is down');
      });
      await cluster.until(() => hasFailed);
      await cluster.pass(10);
      await interrupt();
      assert.deepEqual(await readLetters(), [`1 ${failure}`]);
    });
  }

  it('do not get an event whose last attempt succeeds, if an earlier one outlives its leader', async () => {
    const orders = await begin();
    const attempts: number[] = [];
    const retry = { attempts: 2, backoff: '1ms' } as const;
    orders.consumer('billing', { deadLetter: 'failed', retry }).handle(async ({ attempt = 0 }) => {
      attempts.push(attempt);
      await sleep(cluster.simulator, 15_000);
      if (attempt === 1) throw new Error('the database is down');
    });
    await cluster.until(() => attempts.length === 1);
    await restartLeader();
    assert.deepEqual([await readLetters(), attempts], [[], [1, 2]]);
  });

  for (const style of ['handler', 'loop'] as const) {
    it(`get an event whose ${style} hangs on another node, which then stops gracefully each time`, async () => {
      await begin();
      const attempts = await hangAndRestart('app', {}, style, 4);
      assert.deepEqual([attempts, await readLetters()], [[1, 2], ['2 its consumer left']]);
    });

    it(`get an event whose ${style} hangs on an unreplicated leader, which then stops gracefully each time`, async () => {
      await begin();
      const attempts = await hangAndRestart('a', data, style, 4);
      assert.deepEqual(attempts, [1, 2]);
      assert.deepEqual(await readLetters(), ['2 its consumer left']);
    });

    it(`get an event whose ${style} hangs on its first leader, which then stops gracefully each time`, async () => {
      await begin(true);
      const attempts = await hangAndRestart('a', withReplication(servers), style, 5);
      assert.ok(attempts.length < 5, `the event keeps coming, with the attempts ${attempts.join()}`);
      assert.deepEqual(await readLetters(), ['2 its consumer left']);
    });
  }

  it('do not get the neighbours of an event that hangs on its leader', async () => {
    const orders = await begin();
    await cluster.settle(orders.append('neighbour', { key: 'other' }));
    const deliveries: string[] = [];
    for (let starts = 0; starts < 3; starts += 1) {
      const consumer = (await open('a')).consumer('billing', { deadLetter: 'failed', retry: { attempts: 2 } });
      let isStuck = false;
      consumer.handle(({ value, attempt }) => {
        deliveries.push(`${String(value)} ${attempt}`);
        isStuck ||= value === 'order';
        return isStuck ? new Promise(() => undefined) : undefined;
      });
      await cluster.pass(5000);
      await restartLeader();
    }
    assert.deepEqual(deliveries, ['order 1', 'neighbour 1', 'order 2', 'neighbour 2']);
    assert.deepEqual(await readLetters(), ['2 its consumer left']);
  });

  it('do not delay the stop of a leader that has lost its followers', async () => {
    const orders = await begin(true);
    await cluster.settle(cluster.node('a').streams.define('nearby'));
    const events = orders.consumer('billing', { deadLetter: 'nearby' })[Symbol.asyncIterator]();
    const { value: event } = await cluster.settle(events.next());
    assert.ok(event);
    await cluster.pass(3000);
    for (const name of ['b', 'c']) cluster.kill(name, 'reset');
    await cluster.pass(5000);
    void Promise.allSettled([event.never('unknown customer')]);
    await cluster.pass(100);
    // The leader still waits 3 seconds for the settlement to be stored.
    await cluster.settle(cluster.stop('a'), 4000);
  });
});
