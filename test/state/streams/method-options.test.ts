import assert from 'node:assert/strict';
import { getEventListeners } from 'node:events';
import { ClusterError, mayHaveRun } from '../../../src/base/errors.ts';
import { sleep } from '../../../src/base/time/waiting.ts';
import type { EventStream } from '../../../src/state/streams/api.ts';
import { checkAppend } from '../../../src/state/streams/api/check-append.ts';
import { SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';

for (const settings of [{}, { partitions: 2 }]) {
  describe(`the methods of a stream with ${JSON.stringify(settings)}`, () => {
    let cluster: SimCluster;
    let orders: EventStream;
    let log: string[];

    const append = (...keys: readonly string[]) =>
      cluster.settle(Promise.all(keys.map((key) => orders.append(key, { key }))));
    const readAll = async (options = {}) =>
      (await cluster.settle(Array.fromAsync(orders.read({ ...options, untilNow: true })))).map(({ value }) => value);
    async function work(): Promise<void> {
      log.push('begin');
      await sleep(cluster.simulator, 1000);
      log.push('end');
    }

    beforeEach(async () => {
      cluster = new SimCluster(1, ['a']);
      await cluster.startAll({ data: 'data' });
      orders = await cluster.settle(cluster.node('a').streams.define('orders', settings));
      log = [];
    });

    for (const options of [{ concurrency: 1 }, { concurrencyMax: 1 }]) {
      it(`run one handler at a time with ${JSON.stringify(options)}`, async () => {
        await append('a', 'b', 'c');
        orders.consumer('billing').handle(work, options);
        await cluster.pass(5000);
        assert.equal(log.join(), 'begin,end,begin,end,begin,end');
      });
    }

    it('refuse an unknown option, with a suggestion', async () => {
      const wrong = (name: string) => JSON.parse(`{"${name}":1}`);
      assert.throws(() => orders.read(wrong('untilnow')), /did you mean untilNow/);
      assert.throws(() => orders.consumer('billing').handle(work, wrong('concurency')), /did you mean concurrency/);
      await assert.rejects(orders.append(1, wrong('topik')), /did you mean topic/);
      await assert.rejects(cluster.node('a').streams.publishAt(0, '/t', 1, wrong('header')), /did you mean headers/);
      for (const from of [{}, { sequence: 1, time: 1 }, { time: 'soon' }, 'old']) {
        assert.throws(() => orders.read(Object({ from })), { code: 'invalid-options', message: /from/ });
      }
    });

    it('stop a handler by await using, after its running calls', async () => {
      await append('a');
      const useHandler = async (): Promise<void> => {
        await using handler = orders.consumer('first').handle(work);
        assert.equal(typeof handler, 'function');
        await sleep(cluster.simulator, 500);
      };
      const useConsumer = async (): Promise<void> => {
        await using consumer = orders.consumer('second');
        consumer.handle(work);
        await sleep(cluster.simulator, 500);
      };
      for (const use of [useHandler, useConsumer]) await cluster.settle(use().then(() => log.push('left')));
      await append('b');
      await cluster.pass(2000);
      assert.equal(log.join(), 'begin,end,left,begin,end,left');
    });

    it('stop handlers and loops by a signal, and then release it', async () => {
      const abort = new AbortController();
      const { signal } = abort;
      await cluster.settle(orders.consumer('stopped', { signal }).handle(work, { signal }).stop());
      assert.deepEqual(getEventListeners(signal, 'abort'), []);
      orders.consumer('first').handle(work, { signal });
      orders.consumer('second', { signal }).handle(work);
      const looping = Array.fromAsync(orders.consumer('third', { signal }));
      await cluster.pass(100);
      abort.abort();
      orders.consumer('late').handle(work, { signal });
      await append('a');
      await cluster.pass(2000);
      assert.deepEqual([log, await cluster.settle(looping)], [[], []]);
    });

    it('end an append by a signal, and say whether it may be stored', async () => {
      await assert.rejects(orders.append('never', { signal: AbortSignal.abort() }), { code: 'cancelled', ran: false });
      const abort = new AbortController();
      const appending = orders.append('sent', { signal: abort.signal });
      abort.abort();
      await assert.rejects(appending, (error: Error) => mayHaveRun(ClusterError.from(error, 'invalid-value')));
      await cluster.pass(100);
      assert.deepEqual(await readAll(), ['sent']);
    });

    it('take the times of Temporal', async () => {
      const { bus, streams, parts } = cluster.node('a');
      await append('early');
      await cluster.pass(1000);
      const now = Temporal.Instant.fromEpochMilliseconds(Math.floor(parts.clock.wallMs()));
      await append('late');
      for (const time of [now, now.toZonedDateTimeISO('Europe/Berlin'), now.toString()]) {
        assert.deepEqual(await readAll({ from: { time } }), ['late']);
      }
      bus.subscribe('/due', () => void log.push('due'));
      await cluster.settle(streams.publishAt(now.add({ seconds: 10 }), '/due', 1));
      await cluster.pass(8000);
      assert.equal(log.length, 0);
      await cluster.pass(3000);
      assert.deepEqual(log, ['due']);
    });
  });
}

describe('streams.define with a signal', () => {
  it('stops waiting for the voters', async () => {
    const names = ['a', 'b', 'c'];
    const cluster = new SimCluster(1, names);
    const { streams } = await cluster.settle(cluster.start('a', withReplication(names)));
    const abort = new AbortController();
    const failure = assert.rejects(streams.define('orders', {}, { signal: abort.signal }), { code: 'cancelled' });
    await cluster.pass(10_000);
    abort.abort();
    await cluster.settle(failure, 100);
  });
});

describe('checkAppend', () => {
  it('judges a topic, id and key alike with and without other options', () => {
    const judge = (options: object): unknown => {
      try {
        return checkAppend('orders', options);
      } catch (error) {
        return ClusterError.from(error, 'internal').message;
      }
    };
    for (const name of ['topic', 'id', 'key', 'other']) {
      for (const value of ['/a', '', '/*', '\uD800', 'ü'.repeat(9000), 1, null, undefined]) {
        assert.equal(judge({ [name]: value }), judge({ [name]: value, expect: 0 }));
      }
    }
  });

  it('refuses what append would', () => {
    checkAppend('orders', { id: 'x', headers: { a: 'b' } });
    assert.throws(() => checkAppend('orders', { topic: '/a/*' }), { code: 'invalid-topic' });
    for (const name of ['a b', 'scalebus-job.mail']) {
      assert.throws(() => checkAppend(name, {}), { code: 'invalid-options' });
    }
  });
});
