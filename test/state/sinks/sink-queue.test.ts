import assert from 'node:assert/strict';
import { ClusterError } from '../../../src/base/errors.ts';
import { sleep } from '../../../src/base/time/waiting.ts';
import { tenantWaitingMax } from '../../../src/cluster/access/tenant-waiting.ts';
import { NodeHealth } from '../../../src/host/node-health.ts';
import { Delivery, SinkQueue, type SinkQueueDeps, type TenantScheduling } from '../../../src/state/sinks/sink-queue.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

function forTenant(given: Partial<TenantScheduling>): TenantScheduling {
  return {
    kind: 'tenant',
    waiting: { count: 0 },
    holdSenders: () => () => undefined,
    afterAttempts: (done) => done(),
    toTimedWork: (tick) => tick,
    ...given,
  };
}

function byPromise(
  send: (delivery: Delivery, isFirst: boolean) => Promise<unknown> | undefined,
): SinkQueueDeps['send'] {
  return (delivery, isFirst, { resolve, reject }) => send(delivery, isFirst)?.then(resolve, reject) !== undefined;
}

describe('the queue of a sink', () => {
  it('backs off while all events are rejected, and delivers them in order when there is capacity', async () => {
    const clock = new Simulator({ seed: 1 });
    const full = new ClusterError('disk-full', 'the stream is full');
    const ids = Array.from({ length: 2500 }, (_, index) => String(index));
    const taken: string[] = [];
    let refusedCount = 0;
    let isFull = true;
    const queue = new SinkQueue({
      id: 'stream s',
      diagnose: () => ({ cause: '', remedy: '', isAway: false }),
      clock,
      health: new NodeHealth(clock),
      scheduling: { kind: 'operator' },
      send: byPromise(({ event }) => {
        if (!isFull) return Promise.resolve(taken.push(event.id));
        refusedCount += 1;
        return Promise.reject(full);
      }),
    });
    for (const id of ids) {
      const event = { topic: '/in', value: 0, headers: {}, source: 'a', id };
      queue.add(new Delivery(event, undefined, Infinity, () => undefined));
    }
    await clock.runAsync(1000);
    assert.ok(refusedCount <= 3 * ids.length, `${refusedCount} attempts`);
    isFull = false;
    await clock.runAsync(1000);
    assert.deepEqual(taken, ids);
  });

  it('does not consider a sink stuck because it was down when earlier events timed out', async () => {
    const clock = new Simulator({ seed: 1 });
    let [isAway, stuckCount] = [true, 0];
    const queue = new SinkQueue({
      id: 'rule r',
      diagnose: () => ({ cause: '', remedy: '', isAway }),
      clock,
      health: new NodeHealth(clock),
      scheduling: { kind: 'operator' },
      send: byPromise(() => (isAway ? undefined : sleep(clock, 300))),
      onStuck: () => void (stuckCount += 1),
    });
    const event = { topic: '/in', value: 0, headers: {}, source: 'a', id: '1' };
    for (const waitMs of [60_000, 1000]) {
      queue.add(new Delivery(event, undefined, clock.now() + 1000, () => undefined));
      await clock.runAsync(waitMs);
      isAway = false;
    }
    assert.equal(stuckCount, 0);
  });

  it('applies backpressure to its tenant while the rules are busy, but not when the rule is stuck afterwards', async () => {
    const clock = new Simulator({ seed: 1 });
    let [error, holdCount] = [new ClusterError('overloaded', 'the rules of the tenant are busy'), 0];
    const queue = new SinkQueue({
      id: 'rule r',
      diagnose: () => ({ cause: '', remedy: '', isAway: false }),
      clock,
      health: new NodeHealth(clock),
      send: byPromise(() => Promise.reject(error)),
      scheduling: forTenant({
        holdSenders: () => {
          holdCount += 1;
          return () => void (holdCount -= 1);
        },
      }),
    });
    const event = { topic: '/in', value: 0, headers: {}, source: 'a', id: '1' };
    queue.add(new Delivery(event, undefined, Infinity, () => undefined));
    await clock.runAsync(1000);
    assert.equal(holdCount, 1);
    error = new ClusterError('overloaded', 'too many events wait for the actions of the rule');
    await clock.runAsync(1500);
    assert.equal(holdCount, 0);
  });

  it('rejects events immediately when too many are queued for its tenant, unless few of them are for this sink', async () => {
    const clock = new Simulator({ seed: 1 });
    const ofTenant = { count: 0 };
    let [sentCount, sentMax] = [0, 0];
    const create = (id: string): SinkQueue =>
      new SinkQueue({
        id,
        diagnose: () => ({ cause: '', remedy: '', isAway: false }),
        clock,
        health: new NodeHealth(clock),
        scheduling: forTenant({ waiting: ofTenant }),
        send: byPromise(() => {
          if (sentCount === 0) clock.afterTurn(() => (sentCount = 0));
          sentMax = Math.max(sentMax, (sentCount += 1));
          return Promise.reject(full);
        }),
      });
    const full = new ClusterError('disk-full', 'the stream is full');
    const [stuck, other] = [create('stream stuck'), create('stream other')];
    const codes: unknown[] = [];
    const event = { topic: '/in', value: 0, headers: {}, source: 'a', id: '1' };
    const add = (queue: SinkQueue): void =>
      queue.add(new Delivery(event, undefined, clock.now() + 2000, (error) => codes.push(error?.code)));
    add(stuck);
    await clock.runAsync(10);
    for (let left = tenantWaitingMax; left > 0; left -= 1) add(stuck);
    add(other);
    assert.deepEqual(codes, ['overloaded']);
    await clock.runAsync(3000);
    assert.equal(ofTenant.count, 0);
    assert.ok(sentMax < 1100, `${sentMax} repetitions in one turn`);
  });

  it('does not widen its window for retries that have no response yet', async () => {
    const clock = new Simulator({ seed: 1 });
    const busy = new ClusterError('overloaded', 'the rule is busy');
    let repeatedCount = 0;
    const queue = new SinkQueue({
      id: 'rule r',
      diagnose: () => ({ cause: '', remedy: '', isAway: false }),
      clock,
      health: new NodeHealth(clock),
      scheduling: forTenant({ kind: 'tenant-rule' }),
      send: byPromise(async (_delivery, isFirst) => {
        if (!isFirst) repeatedCount += 1;
        await sleep(clock, isFirst ? 0 : 5000);
        throw busy;
      }),
    });
    const event = { topic: '/in', value: 0, headers: {}, source: 'a', id: '1' };
    for (let left = 1000; left > 0; left -= 1) queue.add(new Delivery(event, undefined, Infinity, () => undefined));
    await clock.runAsync(1000);
    assert.ok(repeatedCount <= 40, `${repeatedCount} repetitions`);
  });

  it('retries only a small window of rejected events, and more when they are accepted', async () => {
    const clock = new Simulator({ seed: 1 });
    const busy = new ClusterError('overloaded', 'the rule is busy');
    const ids = Array.from({ length: 1000 }, (_, index) => String(index));
    const taken: string[] = [];
    let repeatedCount = 0;
    let isBusy = true;
    const queue = new SinkQueue({
      id: 'rule r',
      diagnose: () => ({ cause: '', remedy: '', isAway: false }),
      clock,
      health: new NodeHealth(clock),
      scheduling: forTenant({ kind: 'tenant-rule' }),
      send: byPromise(({ event }, isFirst) => {
        if (!isBusy) return Promise.resolve(taken.push(event.id));
        if (!isFirst) repeatedCount += 1;
        return Promise.reject(busy);
      }),
    });
    for (const id of ids) {
      const event = { topic: '/in', value: 0, headers: {}, source: 'a', id };
      queue.add(new Delivery(event, undefined, Infinity, () => undefined));
    }
    await clock.runAsync(1000);
    assert.ok(repeatedCount <= 40, `${repeatedCount} repetitions`);
    isBusy = false;
    await clock.runAsync(1000);
    assert.deepEqual(taken, ids);
  });

  it('delivers the events after one that is always rejected, and retries none while its last attempts are queued', async () => {
    const clock = new Simulator({ seed: 1 });
    const busy = new ClusterError('overloaded', 'the rule is busy');
    const turns: (() => void)[] = [];
    let takenCount = 0;
    const queue = new SinkQueue({
      id: 'rule r',
      diagnose: () => ({ cause: '', remedy: '', isAway: false }),
      clock,
      health: new NodeHealth(clock),
      scheduling: forTenant({ kind: 'tenant-rule', afterAttempts: (done) => void turns.push(done) }),
      send: byPromise(async ({ event }, isFirst) => {
        if (isFirst || event.id === '0') throw busy;
        takenCount += 1;
      }),
    });
    for (let id = 0; id < 100; id += 1) {
      const event = { topic: '/in', value: 0, headers: {}, source: 'a', id: String(id) };
      queue.add(new Delivery(event, undefined, Infinity, () => undefined));
    }
    await clock.runAsync(1000);
    assert.equal(takenCount, 3);
    for (let left = 6; left > 0; left -= 1) {
      turns.shift()?.();
      await clock.runAsync(100);
    }
    assert.equal(takenCount, 99);
  });

  it('times out each event at its own deadline, also behind one that has none', async () => {
    const clock = new Simulator({ seed: 1 });
    const queue = new SinkQueue({
      id: 'rule r',
      diagnose: () => ({ cause: '', remedy: '', isAway: true }),
      clock,
      health: new NodeHealth(clock),
      scheduling: { kind: 'operator' },
      send: () => false,
    });
    const event = { topic: '/in', value: 0, headers: {}, source: 'a', id: '1' };
    const ended: number[] = [];
    for (const waitMs of [Infinity, 2500, 500, 1500]) {
      queue.add(new Delivery(event, `key ${waitMs}`, clock.now() + waitMs, () => ended.push(waitMs)));
    }
    for (const expected of [[500], [1500], [2500], []]) {
      await clock.runAsync(1000);
      assert.deepEqual(ended.splice(0), expected);
    }
  });

  it('fails the later reports of the key or topic of an expired one, but no others and no outputs', async () => {
    const clock = new Simulator({ seed: 1 });
    const queue = new SinkQueue({
      id: 'stream s',
      diagnose: () => ({ cause: '', remedy: '', isAway: true }),
      clock,
      health: new NodeHealth(clock),
      scheduling: { kind: 'operator' },
      send: () => false,
    });
    const failed: string[] = [];
    for (const [id, topic, key, waitMs] of [
      ['expired key', '/a', 'k', 500],
      ['expired topic', '/b', undefined, 500],
      ['same key', '/c', 'k', 5000],
      ['same topic', '/b', undefined, 5000],
      ['other key', '/a', 'l', 5000],
      ['output', '/a', 'k', Infinity],
    ] as const) {
      const event = { topic, value: 0, headers: {}, source: 'a', id };
      queue.add(new Delivery(event, key, clock.now() + waitMs, () => failed.push(id)));
    }
    await clock.runAsync(1000);
    assert.deepEqual(failed, ['expired key', 'expired topic', 'same key', 'same topic']);
  });

  for (const [end, isAway, waitMs, count] of [
    ['ends its concern with the next success', false, 0, 0],
    ['ends the concern about a running sink when no event has waited for a minute', false, 61_000, 0],
    ['keeps the concern about a sink that is away, although no event waits', true, 61_000, 1],
  ] as const) {
    it(end, async () => {
      const clock = new Simulator({ seed: 1 });
      const concerns = new NodeHealth(clock);
      const queue = new SinkQueue({
        id: 'stream s',
        diagnose: () => ({ cause: '', remedy: '', isAway }),
        clock,
        health: concerns,
        scheduling: { kind: 'operator' },
        send: byPromise(({ event }) => (event.id === 'passes' ? Promise.resolve() : new Promise(() => undefined))),
      });
      const add = (id: string): void => {
        const event = { topic: '/in', value: 0, headers: {}, source: 'a', id };
        queue.add(new Delivery(event, undefined, clock.now() + 20_000, () => undefined));
      };
      add('hangs');
      await clock.runAsync(21_000);
      assert.equal(concerns.listRaisedWarnings().length, 1);
      if (waitMs === 0) add('passes');
      await clock.runAsync(waitMs + 1);
      assert.equal(concerns.listRaisedWarnings().length, count);
    });
  }
});
