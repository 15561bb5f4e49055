import assert from 'node:assert/strict';
import { createLogger } from '../../../src/base/logger.ts';
import type { ConsumerOptions, EventStream, StreamSettings } from '../../../src/state/streams/api.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

const dayMs = 86_400_000;

describe('two versions of a program', () => {
  let cluster: SimCluster;
  let orders: EventStream;
  let warned: unknown[];
  let seen: string[];

  const define = async (node: string, settings: StreamSettings): Promise<unknown> => {
    const stream = await cluster.settle(cluster.node(node).streams.define('orders', settings));
    await cluster.pass(500);
    return (await cluster.settle(stream.info())).definition;
  };
  /** A worker that fails for the value `bad`. */
  const work = async (node: string, options: ConsumerOptions): Promise<() => Promise<void>> => {
    const stream = await cluster.settle(cluster.node(node).streams.open('orders'));
    const stop = stream.consumer('billing', options).handle(({ value }) => {
      seen.push(`${node} ${String(value)}`);
      if (value === 'bad') throw new Error('bad');
    });
    await cluster.pass(100);
    return stop;
  };
  const countAttempts = async (): Promise<number> => {
    seen = [];
    await cluster.settle(orders.append('bad'));
    await cluster.pass(1000);
    return seen.length;
  };

  beforeEach(async () => {
    cluster = new SimCluster(1, ['home', 'old', 'new']);
    [warned, seen] = [[], []];
    const logger = createLogger((_level, text, fields) => {
      if (text.includes('streams.update')) warned.push(fields['fields']);
    });
    await cluster.settle(cluster.start('home', { data: 'data' }));
    await cluster.startAll({ logger });
    const settings = { retention: { age: '7d', events: 100 }, sync: 'never' } as const;
    orders = await cluster.settle(cluster.node('home').streams.define('orders', settings));
  });

  afterEach(() => {
    for (const name of cluster.running) cluster.kill(name, 'reset');
  });

  it('refuses the option exact, and does not merge the definition instead', async () => {
    const { streams } = cluster.node('old');
    const words = ['orders', { retention: { age: '30d' } }, { exact: true }];
    const defining: Promise<unknown> = Reflect.apply(streams.define.bind(streams), undefined, words);
    await assert.rejects(cluster.settle(defining), { code: 'invalid-options', message: /exact/ });
    assert.equal((await cluster.settle(orders.info())).definition.retention?.ageMs, 7 * dayMs);
  });

  it('raise the settings of a stream once, and a rollback keeps them and logs a warning', async () => {
    const raised = { topics: ['/a'], retention: { ageMs: 30 * dayMs, events: 100 }, sync: 'interval' };
    const two = { topics: ['/a'], retention: { age: '30d', events: 100 }, sync: 'interval' } as const;
    assert.deepEqual([await define('new', two), warned], [raised, []]);
    assert.deepEqual(await define('old', { retention: { age: '7d', events: 100 }, sync: 'never' }), raised);
    assert.deepEqual(warned, ['topics, retention, sync']);
  });

  it('neither add nor remove a limit, and keep whenFull, until the stream is updated', async () => {
    const retention = { bytes: 1_000_000, eventsPerTopic: 1, untilAcknowledged: true };
    const two = { retention, whenFull: 'refuse', sync: 'never' } as const;
    assert.deepEqual(await define('new', two), { retention: { ageMs: 7 * dayMs, events: 100 }, sync: 'never' });
    assert.deepEqual(warned, ['retention, whenFull']);
    await cluster.settle(cluster.node('new').streams.update('orders', two));
    assert.deepEqual(await define('old', { retention: { age: '7d', events: 100 }, sync: 'never' }), two);
  });

  it('that raise the settings of a stream concurrently both get what they requested', async () => {
    const raise = (node: string, topic: string) =>
      cluster.node(node).streams.define('orders', { topics: [topic], sources: [{ stream: node }] });
    await cluster.settle(Promise.all([raise('old', '/a'), raise('new', '/b')]));
    const { topics, sources = [] } = (await cluster.settle(orders.info())).definition;
    assert.deepEqual([topics, sources.length], [['/a', '/b'], 2]);
  });

  it('never lower the replica count', async () => {
    await cluster.settle(cluster.stop('new'));
    await cluster.settle(cluster.start('new', { data: 'data' }));
    await cluster.pass(3000);
    const retention = { ageMs: 7 * dayMs, events: 100 };
    const raised = { retention, sync: 'never', copies: 2 } as const;
    assert.deepEqual(await define('new', raised), raised);
    assert.deepEqual([await define('old', { ...raised, copies: 1 }), warned], [raised, ['copies']]);
  });

  it('share a consumer, which takes new options when the last old worker is gone, and old ones after a rollback', async () => {
    const [one, two] = [2, 4].map((attempts) => ({ retry: { attempts, backoff: '10ms' } }) as const);
    assert.ok(one !== undefined && two !== undefined);
    const stopOld = await work('old', one);
    const stopNew = await work('new', { ...two, ackWait: '20s', inFlightMax: 5000, deadLetter: 'failed' });
    await cluster.pass(20_000);
    assert.deepEqual([await countAttempts(), seen.toSorted()], [2, ['new bad', 'old bad']]);
    await cluster.settle(stopOld());
    await cluster.pass(6000);
    assert.equal(await countAttempts(), 4);
    const failed = await cluster.settle(cluster.node('home').streams.open('failed'));
    assert.equal((await cluster.settle(failed.info())).next, 2);
    await work('old', one);
    await cluster.settle(cluster.node('home').streams.update('orders', {}));
    await cluster.pass(20_000);
    assert.equal(await countAttempts(), 4);
    await cluster.settle(stopNew());
    await cluster.pass(6000);
    assert.equal(await countAttempts(), 2);
  });

  it('revert to the original options of a consumer if the old version specifies none', async () => {
    await cluster.settle((await work('old', { retry: { backoff: '1ms' } }))());
    const stopNew = await work('new', { retry: { attempts: 2, backoff: '1ms' }, deadLetter: 'failed' });
    await cluster.pass(6000);
    assert.equal(await countAttempts(), 2);
    await work('old', {});
    await cluster.settle(stopNew());
    await cluster.pass(6000);
    assert.equal(await countAttempts(), 10);
    await cluster.settle(cluster.node('home').streams.open('orders.dead.billing'));
  });

  it('use a consumer one after the other if their topics differ', async () => {
    const stopOld = await work('old', { topics: '/a' });
    await work('new', { topics: ['/a', '/b'] });
    await cluster.pass(20_000);
    for (const value of [1, 2]) await cluster.settle(orders.append(value, { topic: '/a', key: `${value}` }));
    await cluster.pass(500);
    await cluster.settle(stopOld());
    await cluster.settle(orders.append(3, { topic: '/b' }));
    await cluster.until(() => seen.length === 3);
    assert.deepEqual(seen, ['old 1', 'old 2', 'new 3']);
  });
});
