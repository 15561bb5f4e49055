import assert from 'node:assert/strict';
import { Readable } from 'node:stream';
import { Subject } from 'rxjs';
import type { EventBus } from '../../../src/cluster/bus/event-bus.ts';
import { fromCredit } from '../../../src/cluster/rpc/sources.ts';
import { SeededRandom } from '../../../src/base/random.ts';
import { createLocalBus } from '../../../src/cluster/bus/create-local-bus.ts';
import { Simulator } from '../../../src/testing/simulator.ts';
import { TestCluster } from './three-nodes.ts';

describe('a source passed to publishFrom', () => {
  it('does not starve timers when it always has a value and there are no subscribers', async () => {
    const bus = createLocalBus({ logger: false });
    let given = 0;
    async function* numbers(): AsyncGenerator<number> {
      for (; given < 1_000_000; given += 1) yield given;
    }
    const report = bus.publishFrom('/t', numbers(), { level: 'accepted' });
    await new Promise((resolve) => {
      setTimeout(resolve, 0);
    });
    assert.ok(given < 1_000_000, 'the timer ran before the source ended');
    bus.stop();
    await assert.rejects(report, { code: 'stopped' });
  });

  it('is closed unread when the options are invalid or the bus has stopped', async () => {
    const { bus, sim } = createBus();
    const { source, isClosed } = silentSource();
    await assert.rejects(sim.settle(bus.publishFrom('/t', source, { ttlMs: -1 }), 10), { code: 'invalid-options' });
    assert.equal(isClosed(), true);
    const stream = new Readable({ objectMode: true, read: () => undefined });
    bus.stop();
    await assert.rejects(sim.settle(bus.publishFrom('/t', stream), 10), { code: 'stopped' });
    assert.equal(stream.destroyed, true);
  });

  it('is closed immediately, and the promise rejects, when the bus stops while the source is idle', async () => {
    const { bus, sim } = createBus();
    const stream = new Readable({ objectMode: true, read: () => undefined });
    const { source, isClosed } = silentSource();
    const sources = [stream, source, new Subject()];
    const reports = Promise.allSettled(sources.map((one) => bus.publishFrom('/t', one)));
    await sim.runAsync(10);
    bus.stop();
    for (const outcome of await sim.settle(reports, 0)) {
      assert.match(outcome.status === 'rejected' ? String(outcome.reason) : '', /\[stopped\]/);
    }
    assert.deepEqual([stream.destroyed, isClosed()], [true, true]);
  });

  it('may fail before its first read', async () => {
    const { bus, sim } = createBus();
    const full = { overflow: 'block', queueMax: 1, concurrencyMax: 1 } as const;
    bus.subscribe('/t', () => new Promise(() => undefined), full);
    bus.publishMany('/t', [1, 2]);
    const stream = new Readable({ read: () => undefined });
    const report = bus.publishFrom('/t', stream);
    stream.destroy(new Error('there is no such file'));
    await assert.rejects(sim.settle(report, 10), /there is no such file/);
  });

  it('waits for a local subscription if configured to', async () => {
    const { bus, sim } = createBus();
    const got: unknown[] = [];
    let asked = 0;
    async function* numbers(): AsyncGenerator<number> {
      for (asked = 1; asked <= 3; asked += 1) yield asked;
    }
    const subject = new Subject<string>();
    const reports = [
      bus.publishFrom('/t', numbers(), { waitForSubscribers: true }),
      bus.publishFrom('/t', subject, { waitForSubscribers: true }),
    ];
    bus.subscribe('/other', () => undefined);
    await sim.runAsync(1000);
    assert.deepEqual([asked, subject.observed], [0, false]);
    bus.subscribe('/t', ({ value }) => void got.push(value));
    await sim.runAsync(10);
    subject.next('a');
    subject.complete();
    const published = [];
    for (const report of reports) published.push((await sim.settle(report, 10)).published);
    assert.deepEqual(
      [published, got],
      [
        [3, 1],
        [1, 2, 3, 'a'],
      ],
    );
  });

  it('waits for a remote subscription, and waits again after it ends', async () => {
    const cluster = new TestCluster();
    await cluster.add('a', 'b');
    const got: unknown[] = [];
    const source = fromCredit<number>((request) => {
      let next = 0;
      request.onCredit((count) => {
        for (let left = count; left > 0; left -= 1) request.next((next += 1));
      });
    });
    const report = cluster.bus('a').publishFrom('/t', source, { waitForSubscribers: true, level: 'accepted' });
    await cluster.sim.runAsync(1000);
    const options = { overflow: 'block', queueMax: 1, concurrencyMax: 1 } as const;
    const subscription = cluster.bus('b').subscribe('/t', ({ value }) => void got.push(value), options);
    while (got.length < 100) await cluster.sim.runAsync(10);
    subscription.stop();
    await cluster.sim.runAsync(1000);
    assert.deepEqual(
      got.slice(0, 100),
      Array.from({ length: 100 }, (_, index) => index + 1),
    );
    await cluster.bus('a').stop();
    await assert.rejects(cluster.sim.settle(report, 10), { code: 'stopped' });
    await cluster.stop();
  });
});

describe('a source returned by a responder', () => {
  it('is closed immediately when the requester is done, even while the source is idle', async () => {
    const { bus, sim } = createBus();
    const stream = new Readable({ objectMode: true, read: () => undefined });
    const responder = bus.respond('/t', () => stream);
    const first = bus.request('/t', 1);
    await sim.runAsync(1);
    stream.push('first');
    assert.equal((await sim.settle(first, 10)).value, 'first');
    await sim.runAsync(1);
    assert.deepEqual([stream.destroyed, responder.stats.handled], [true, 1]);
  });

  it('passes its error to the requester', async () => {
    const { bus, sim } = createBus();
    bus.respond('/t', () => {
      const stream = new Readable({ read: () => undefined });
      stream.destroy(new Error('there is no such file'));
      return stream;
    });
    await assert.rejects(sim.settle(bus.request('/t', 1), 10), { code: 'remote', message: /there is no such file/ });
  });
});

/** A source without values, which says whether it was closed. */
function silentSource(): { source: AsyncIterable<never>; isClosed: () => boolean } {
  let isClosed = false;
  const iterator: AsyncIterator<never> = {
    next: () => new Promise(() => undefined),
    return: () => {
      isClosed = true;
      return Promise.reject(new Error('closing failed'));
    },
  };
  return { source: { [Symbol.asyncIterator]: () => iterator }, isClosed: () => isClosed };
}

function createBus(): { bus: EventBus & { stop(): void }; sim: Simulator } {
  const sim = new Simulator({ seed: 1 });
  return { bus: createLocalBus({ clock: sim, random: new SeededRandom(1), name: 'one', logger: false }), sim };
}
