import assert from 'node:assert/strict';
import { getEventListeners } from 'node:events';
import { createContext, runInContext } from 'node:vm';
import type { EventBus } from '../../../src/cluster/bus/event-bus.ts';
import { decodeWith } from '../../../src/cluster/bus/schema.ts';
import { ClusterError, type ErrorCode } from '../../../src/base/errors.ts';
import { SeededRandom } from '../../../src/base/random.ts';
import { createLocalBus } from '../../../src/cluster/bus/create-local-bus.ts';
import type { BusHooks, Draft } from '../../../src/cluster/bus/hooks.ts';
import type { BusEvent, BusFault } from '../../../src/cluster/bus/api.ts';
import { Simulator } from '../../../src/testing/simulator.ts';
import { recoverReport } from '../../../src/cluster/bus/unconfirmed.ts';

/** User code may throw, return and pass anything. */
describe('the bus', () => {
  const strange: Readonly<Record<string, unknown>> = {
    'an object without prototype': Object.create(null),
    'an object whose message throws': {
      get message(): string {
        throw new Error('no message');
      },
    },
    undefined,
    'an error of another realm': runInContext('new Error("far away")', createContext()),
  };
  for (const [what, thrown] of Object.entries(strange)) {
    it(`reports a handler that throws ${what}, and goes on`, async () => {
      const { bus, sim, faults } = createBus();
      bus.subscribe('/t', () => {
        throw thrown;
      });
      bus.subscribe('/t', () => Promise.reject(thrown));
      bus.respond('/q', () => {
        throw thrown;
      });
      assert.equal(bus.publish('/t', 1).local, 2);
      await assert.rejects(sim.settle(bus.request('/q', 1), 10), { code: 'remote' });
      assert.deepEqual(
        faults.map(({ kind, topic, subscription, error }) => [kind, topic, subscription, error.code, error.cause]),
        [0, 1].map((order) => ['handler', '/t', `subscription-${order}`, 'handler-failed', thrown]),
      );
    });
  }

  it('counts a handler once, whose promise settles twice or throws when it is read', async () => {
    const { bus, sim, faults } = createBus();
    const twice = withThen({
      value: (done: () => void): void => {
        done();
        done();
      },
    });
    const broken = withThen({
      get: () => {
        throw new Error('no promise');
      },
    });
    const first = bus.subscribe('/t', () => twice, { concurrencyMax: 1 });
    const second = bus.subscribe('/t', () => broken);
    const report = await sim.settle(bus.publishConfirmed('/t', 1, { level: 'handled' }).catch(recoverReport), 10);
    assert.deepEqual(report.missing, [{ node: 'one', why: 'handler-failed' }]);
    assert.deepEqual([first.stats.handled, second.stats.failed, faults.length], [1, 1, 1]);
    bus.publish('/t', 2);
    await sim.runAsync(1);
    assert.equal(first.stats.handled, 2);
  });

  it('starts the work of a lazy promise once, also when the handler is measured', async () => {
    const { bus, sim } = createBus();
    let queries = 0;
    const query = withThen({
      value: (done: () => void): void => {
        queries += 1;
        done();
      },
    });
    bus.subscribe('/t', () => query, { measureEvery: 1 });
    bus.publish('/t', 1);
    await sim.runAsync(1);
    assert.equal(queries, 1);
  });

  it('allows nothing when a hook returns a promise', () => {
    const allow = (): boolean => Promise.resolve(true) as unknown as boolean;
    const onPublish = (draft: Draft): Draft => Promise.resolve(draft) as unknown as Draft;
    for (const hooks of [{ allow }, { onPublish }]) {
      const { bus } = createBus(hooks);
      assert.throws(() => bus.publish('/t', 1), { code: 'invalid-options', message: /returned a promise/ });
    }
    const onDeliver = (event: BusEvent): BusEvent => Promise.resolve(event) as unknown as BusEvent;
    const { bus, faults } = createBus({ onDeliver });
    const subscription = bus.subscribe('/t', () => undefined);
    bus.publish('/t', 1);
    assert.deepEqual([subscription.stats.failed, faults.length], [1, 1]);
  });

  it('reports an async listener that fails', async () => {
    const { bus, sim, faults } = createBus();
    const onDropped: (count: number) => unknown = () => Promise.reject(new Error('no disk'));
    const handler = (): Promise<void> => new Promise(() => undefined);
    bus.subscribe('/t', handler, { concurrencyMax: 1, queueMax: 1, onDropped });
    bus.publishMany('/t', [1, 2, 3]);
    await sim.runAsync(1);
    assert.deepEqual(
      faults.map(({ kind, error }) => [kind, error.message]),
      [['listener', '[handler-failed] no disk']],
    );
  });

  it('takes an AbortSignal of another realm', async () => {
    const { bus, sim } = createBus();
    bus.respond('/q', () => new Promise(() => undefined));
    const target = new EventTarget();
    const signal = Object.assign(target, { aborted: false, reason: undefined }) as unknown as AbortSignal;
    const request = bus.request('/q', 1, { signal });
    await sim.runAsync(1);
    target.dispatchEvent(new Event('abort'));
    await assert.rejects(sim.settle(request, 10), { code: 'cancelled' });
  });

  it('adds one listener to a signal that many requests share, and removes it at their end', async () => {
    const { bus, sim } = createBus();
    const ends: (() => void)[] = [];
    bus.respond('/q', () => new Promise<void>((resolve) => ends.push(resolve)));
    const { signal } = new AbortController();
    const requests = Promise.all(Array.from({ length: 12 }, () => bus.request('/q', 1, { signal })));
    await sim.runAsync(1);
    assert.equal(getEventListeners(signal, 'abort').length, 1);
    for (const end of ends) end();
    await sim.settle(requests, 10);
    assert.equal(getEventListeners(signal, 'abort').length, 0);
  });

  it('accepts a schema whose issues are null, and refuses one that validates asynchronously', () => {
    const decode = decodeWith({ '~standard': { validate: (value) => ({ value, issues: null }) } });
    assert.equal(decode(5), 5);
    const later = withThen({ value: (done: (result: unknown) => void) => done({ value: 1 }) });
    const slow = decodeWith({ '~standard': { validate: () => later as Promise<{ value: unknown }> } });
    assert.throws(() => slow(5), /validates asynchronously/);
  });
});

describe('a pending operation when the bus stops', () => {
  it('settles immediately and reports that it may have run', async () => {
    const { bus, sim } = createBus();
    bus.respond('/q', () => new Promise(() => undefined));
    const subscription = bus.subscribe('/t', () => new Promise(() => undefined));
    const requests = Promise.allSettled<unknown>([
      bus.request('/q', 1),
      bus.requestMany('/q', 1)[Symbol.asyncIterator]().next(),
      subscription.ready({ scope: 'cluster' }),
    ]);
    const confirmed = bus.publishConfirmed('/t', 1, { level: 'handled' }).catch(recoverReport);
    await sim.runAsync(1);
    bus.stop();
    assert.deepEqual((await sim.settle(requests, 0)).map(codeOf), ['stopped', 'stopped', undefined]);
    assert.deepEqual((await sim.settle(confirmed, 0)).missing, [{ node: 'one', why: 'deadline' }]);
    assert.equal(subscription.stats.received, 1);
  });
});

/** A promise of another library, more or less. */
function withThen(then: PropertyDescriptor): object {
  // oxlint-disable-next-line unicorn/no-thenable -- handlers of users return such objects
  return Object.defineProperty({}, 'then', then);
}

function codeOf(outcome: PromiseSettledResult<unknown>): ErrorCode | undefined {
  return outcome.status === 'rejected' ? ClusterError.from(outcome.reason, 'internal').code : undefined;
}

function createBus(hooks: BusHooks = {}): { bus: EventBus & { stop(): void }; sim: Simulator; faults: BusFault[] } {
  const sim = new Simulator({ seed: 1 });
  const bus = createLocalBus({ clock: sim, random: new SeededRandom(1), name: 'one', logger: false, hooks });
  const faults: BusFault[] = [];
  bus.onFault((fault) => faults.push(fault));
  return { bus, sim, faults };
}
