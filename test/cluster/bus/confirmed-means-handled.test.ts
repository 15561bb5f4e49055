import assert from 'node:assert/strict';
import { range } from 'rxjs';
import { ClusterError, readField } from '../../../src/base/errors.ts';
import { sleep } from '../../../src/base/time/waiting.ts';
import type { BusSubscription, EventHandler, SubscribeOptions } from '../../../src/cluster/bus/api.ts';
import { recoverReport } from '../../../src/cluster/bus/unconfirmed.ts';
import { TestCluster } from './three-nodes.ts';

const stuck = (): Promise<never> => new Promise(() => undefined);

for (const node of ['a', 'b']) {
  describe(`confirmed events for ${node === 'a' ? 'the same' : 'another'} node`, () => {
    let cluster: TestCluster;
    let got: unknown[];

    beforeEach(async () => {
      [cluster, got] = [new TestCluster(), []];
      await cluster.add('a', 'b');
    });
    afterEach(() => cluster.stop());

    const settle = <T>(promise: Promise<T>): Promise<T> => cluster.sim.settle(promise, 400_000);
    const slowly: EventHandler = async ({ value }) => {
      await sleep(cluster.sim, 10);
      got.push(value);
    };

    async function subscribe(handler: EventHandler, options: SubscribeOptions = {}): Promise<BusSubscription> {
      const subscription = cluster.bus(node).subscribe('/t', handler, options);
      await settle(subscription.ready({ scope: 'cluster' }));
      return subscription;
    }

    it('resolves when the handler has finished', async () => {
      await subscribe(slowly);
      const { confirmed } = await settle(cluster.bus('a').publishConfirmed('/t', 1));
      assert.deepEqual([confirmed, got], [[node], [1]]);
    });

    it('rejects with the report if a handler throws, unless the level is weaker', async () => {
      await subscribe(() => Promise.reject(new Error('no')));
      const error: unknown = await settle(cluster.bus('a').publishConfirmed('/t', 1)).catch(
        (thrown: unknown) => thrown,
      );
      assert.ok(error instanceof ClusterError);
      assert.deepEqual(
        [error.code, recoverReport(error).missing],
        ['handler-failed', [{ node, why: 'handler-failed' }]],
      );
      const { confirmed } = await settle(cluster.bus('a').publishConfirmed('/t', 1, { level: 'delivered' }));
      assert.deepEqual(confirmed, [node]);
    });

    it('rejects if nobody has subscribed, or only a tap, or the subscriber has just left', async () => {
      const bus = cluster.bus('a');
      await assert.rejects(settle(bus.publishConfirmed('/t', 1)), { code: 'no-responders' });
      await assert.rejects(settle(bus.publishFrom('/t', count(3))), { code: 'no-responders' });
      (await subscribe(slowly)).stop();
      await assert.rejects(settle(bus.publishConfirmed('/t', 1)), { code: 'no-responders' });
      cluster
        .bus(node)
        .tap('/t')
        .subscribe(({ value }) => got.push(value));
      await cluster.sim.runAsync(100);
      await assert.rejects(settle(bus.publishConfirmed('/t', 2)), { code: 'no-responders' });
      assert.deepEqual(got, [2]);
    });

    for (const options of [{}, { priority: 1 }, { group: { name: 'g', strategy: 'random' } }] as const) {
      it(`rejects for an event that a subscription with ${JSON.stringify(options)} drops or leaves behind`, async () => {
        await subscribe(() => undefined);
        const subscription = await subscribe(stuck, { ...options, concurrency: 1, queueMax: 1 });
        const bus = cluster.bus('a');
        bus.publish('/t', 'running');
        const evicted = assert.rejects(bus.publishConfirmed('/t', 1), { code: 'unavailable' });
        const queued = assert.rejects(bus.publishConfirmed('/t', 2), /it was dropped/);
        await settle(evicted);
        subscription.stop();
        await settle(queued);
      });

      it(`does not wait for a lossy subscription with ${JSON.stringify(options)}`, async () => {
        await subscribe(slowly);
        await subscribe(stuck, { ...options, concurrency: 1, queueMax: 1, overflow: 'drop-newest' });
        for (const value of [1, 2, 3]) await settle(cluster.bus('a').publishConfirmed('/t', value));
        const { receipt } = await settle(cluster.bus('a').publishFrom('/t', count(3)));
        assert.deepEqual([got, receipt.dropped], [[1, 2, 3, 0, 1, 2], 0]);
      });
    }

    it('rejects when the node of the subscriber stops with the event in its queue', async () => {
      await subscribe(stuck, { concurrency: 1 });
      cluster.bus('a').publish('/t', 'running');
      const code = node === 'a' ? 'stopped' : 'link-lost';
      const rejected = assert.rejects(cluster.bus('a').publishConfirmed('/t', 1), { code });
      await cluster.sim.runAsync(100);
      await (node === 'a' ? cluster.bus(node).stop() : cluster.kill(node));
      await settle(rejected);
    });

    it('ends the wait at the deadline, or when the signal is aborted', async () => {
      await subscribe(stuck);
      const bus = cluster.bus('a');
      await assert.rejects(settle(bus.publishConfirmed('/t', 1)), { code: 'deadline-exceeded' });
      await assert.rejects(settle(bus.publishFrom('/t', count(3), { timeout: '2s' })), { code: 'deadline-exceeded' });
      const abort = new AbortController();
      const { signal } = abort;
      const waits = [bus.publishConfirmed('/t', 1, { signal }), bus.publishFrom('/t', count(Infinity), { signal })];
      await cluster.sim.runAsync(100);
      abort.abort();
      await Promise.all(waits.map((wait) => assert.rejects(wait, { code: 'cancelled' })));
    });

    it('takes a synchronous iterable, and closes it after a failure', async () => {
      await subscribe(slowly);
      const bus = cluster.bus('a');
      assert.equal((await settle(bus.publishFrom('/t', [1, 2, 3]))).published, 3);
      assert.deepEqual(got, [1, 2, 3]);
      const endless = (function* () {
        for (;;) yield 1;
      })();
      await assert.rejects(settle(bus.publishFrom('/nobody', endless)), { code: 'no-responders' });
      assert.equal(endless.next().done, true);
    });

    for (const isInHandler of [false, true]) {
      it(`says where to continue after an abort ${isInHandler ? 'in' : 'outside of'} a handler`, async () => {
        const abort = new AbortController();
        await subscribe(({ value }) => {
          if (value !== 'stuck') return undefined;
          if (isInHandler) abort.abort();
          return stuck();
        });
        const source = (async function* () {
          yield* ['first', 'second'];
          await sleep(cluster.sim, 50);
          yield* ['stuck', 'later'];
        })();
        const publishing = cluster.bus('a').publishFrom('/t', source, { signal: abort.signal });
        const rejected = assert.rejects(publishing, { code: 'cancelled', details: { index: 2 } });
        await cluster.sim.runAsync(200);
        abort.abort();
        await rejected;
      });
    }

    for (const options of [{ concurrency: 1 }, {}]) {
      it(`lets a handler with ${JSON.stringify(options)} confirm events for its own subscription`, async () => {
        const subscription = await subscribe(async ({ value }) => {
          await sleep(cluster.sim, 1);
          if (value === 'first') await cluster.bus(node).publishConfirmed('/t', 'second');
        }, options);
        for (let sent = 0; sent < 600; sent += 1) cluster.bus('a').publish('/t', 'first');
        await cluster.sim.runAsync(3000);
        assert.deepEqual([subscription.stats.handled, subscription.stats.failed], [1200, 0]);
      });
    }

    for (const [concurrency, burst] of [
      [1, 0],
      [1, 5000],
      [8, 5000],
    ] as const) {
      it(`lets a late one of ${concurrency} handlers confirm its own event after a burst of ${burst}`, async () => {
        const subscription = await subscribe(
          async ({ value }) => {
            if (value !== 'fast') await sleep(cluster.sim, 5);
            if (value === 'late') await cluster.bus(node).publishConfirmed('/t', 'own');
          },
          { concurrency },
        );
        for (let sent = 0; sent < burst; sent += 1) cluster.bus('a').publish('/t', 'fast');
        await cluster.sim.runAsync(1500);
        for (let sent = 0; sent < 300; sent += 1) cluster.bus('a').publish('/t', 'slow');
        for (let sent = 0; sent < concurrency; sent += 1) cluster.bus('a').publish('/t', 'late');
        await cluster.sim.runAsync(2000);
        assert.deepEqual([subscription.stats.handled, subscription.stats.failed], [burst + 300 + 2 * concurrency, 0]);
      });
    }

    it('ends the first wait of an untracked handler for itself at the deadline, and prevents further ones', async () => {
      const subscription = await subscribe(
        async ({ value }) => {
          await Promise.resolve();
          if (value === 'late') await cluster.bus(node).publishConfirmed('/t', 'own', { timeout: '100ms' });
        },
        { concurrency: 1 },
      );
      for (let sent = 0; sent < 1005; sent += 1) cluster.bus('a').publish('/t', sent < 1000 ? 'fast' : 'late');
      await cluster.sim.runAsync(500);
      assert.deepEqual([subscription.stats.handled, subscription.stats.failed], [1009, 1]);
    });

    it('reads a source at the pace of the slowest subscriber, however small its queue', async () => {
      let [made, aheadMax] = [0, 0];
      await subscribe(() => undefined);
      await subscribe(slowly, { concurrency: 8, queueMax: 4 });
      async function* source(): AsyncGenerator<number> {
        for (; made < 3000; made += 1) {
          aheadMax = Math.max(aheadMax, made - got.length);
          yield made;
        }
      }
      // The whole source takes longer than the timeout, and so does each event.
      const { published } = await settle(cluster.bus('a').publishFrom('/t', source(), { timeout: '1s' }));
      assert.deepEqual([published, got], [3000, [...Array.from({ length: 3000 }).keys()]]);
      assert.ok(aheadMax <= 1024, String(aheadMax));
    });

    it('queues the values of an Observable until they are handled', async () => {
      await subscribe(slowly);
      const { published } = await settle(cluster.bus('a').publishFrom('/t', range(5000)));
      assert.deepEqual([published, got.length], [5000, 5000]);
    });

    it('closes a source at a failure, and names the first value that is not confirmed', async () => {
      await subscribe(async ({ value }) => {
        await sleep(cluster.sim, value === 5 ? 50 : 10);
        if (value === 5 || value === 7) throw new Error('no');
      });
      const source = count(Infinity);
      const error: unknown = await settle(cluster.bus('a').publishFrom('/t', source)).catch(
        (thrown: unknown) => thrown,
      );
      assert.ok(error instanceof ClusterError);
      assert.deepEqual([error.code, readField(error.details, 'index')], ['handler-failed', 5]);
      assert.equal((await source.next()).done, true);
    });

    it('delivers a burst of 50,000 plain events to an asynchronous handler', async function () {
      this.timeout(20_000);
      const subscription = await subscribe(() => Promise.resolve());
      for (let id = 0; id < 50_000; id += 1) cluster.bus('a').publish('/t', { id, text: 'x'.repeat(100) });
      await cluster.sim.runAsync(5000);
      assert.deepEqual([subscription.stats.handled, subscription.stats.dropped], [50_000, 0]);
    });
  });
}

async function* count(end: number): AsyncGenerator<number> {
  for (let value = 0; value < end; value += 1) yield value;
}
