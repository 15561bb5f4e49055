import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { after, type MonotonicMs } from '../../../../src/base/clock.ts';
import { ClusterError } from '../../../../src/base/errors.ts';
import { TimerWheel } from '../../../../src/base/time/timer-wheel.ts';
import { type ActiveCall, CallQueue, type QueuedCall } from '../../../../src/cluster/rpc/calling/call-queue.ts';
import { LiveList } from '../../../../src/base/collections/live-list.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';

describe('call queue', () => {
  it('behaves like a Set, and is active while it is not empty', async () => {
    await fc.assert(
      fc.property(fc.array(fc.nat(7), { maxLength: 100 }), (steps) => {
        const { queue, active, wheel, call } = newQueue();
        const calls = Array.from({ length: 8 }, () => call(1000));
        const set = new Set<Call>();
        for (const index of steps) {
          const one = calls[index] ?? call(1000);
          if (set.delete(one)) queue.delete(one);
          else {
            set.add(one);
            queue.add(one);
          }
          queue.delete(call(1000));
          assert.equal(queue.callCount, set.size);
          assert.deepEqual([active.size, wheel.size], set.size > 0 ? [1, 1] : [0, 0]);
        }
        queue.abandon(new ClusterError('stopped', 'over'));
        assert.deepEqual(
          calls.filter((one) => one.abandoned),
          calls.filter((one) => set.has(one)),
        );
        assert.deepEqual([queue.callCount, active.size, wheel.size], [0, 0, 0]);
        assert.ok(calls.every((one) => one.queue === undefined && !one.queueNext && !one.queuePrevious));
      }),
    );
  });

  it('fires each deadline on time, even if the head of the queue has changed since the timer was set', () => {
    const { simulator, queue, call } = newQueue();
    const first = call(1000);
    queue.add(first);
    simulator.run(300);
    const second = call(1000);
    queue.add(second);
    const third = call(1000);
    queue.add(third);
    simulator.run(300);
    queue.delete(first);
    queue.delete(third);
    simulator.run(2000);
    assert.deepEqual([first.toldAt, third.toldAt], [undefined, undefined]);
    assert.ok(second.toldAt !== undefined && second.toldAt >= 1300 && second.toldAt <= 1320, `${second.toldAt}`);
    assert.equal(queue.callCount, 0);
  });

  it('keeps a call that moves its deadline, and the calls behind it', () => {
    const { simulator, queue, call } = newQueue();
    const stale = call(1000, 200);
    const other = call(1000);
    queue.add(stale);
    queue.add(other);
    simulator.run(3000);
    assert.ok(stale.toldAt !== undefined && stale.toldAt >= 1200 && stale.toldAt <= 1220, `${stale.toldAt}`);
    assert.ok(other.toldAt !== undefined && other.toldAt >= 1000 && other.toldAt <= 1220, `${other.toldAt}`);
  });

  it('sets no timer for calls without a deadline', () => {
    const { queue, wheel, active, call } = newQueue();
    queue.add(call(Number.POSITIVE_INFINITY));
    assert.deepEqual([active.size, wheel.size, queue.callCount], [1, 0, 1]);
  });
});

class Call implements QueuedCall {
  deadlineAt: MonotonicMs;
  queue: CallQueue | undefined;
  queueNext: QueuedCall | undefined;
  queuePrevious: QueuedCall | undefined;
  abandoned = false;
  toldAt: number | undefined;
  readonly #simulator: Simulator;
  #staleMs: number;

  constructor(simulator: Simulator, timeoutMs: number, staleMs: number) {
    this.#simulator = simulator;
    this.#staleMs = staleMs;
    this.deadlineAt = after(simulator.now(), timeoutMs);
  }

  onDeadline(): void {
    if (this.#staleMs > 0) {
      this.deadlineAt = after(this.deadlineAt, this.#staleMs);
      this.#staleMs = 0;
      return;
    }
    this.toldAt = this.#simulator.now();
    this.queue?.delete(this);
  }

  abandon(): void {
    this.abandoned = true;
    this.queue?.delete(this);
  }
}

function newQueue(): {
  simulator: Simulator;
  wheel: TimerWheel;
  active: LiveList<ActiveCall>;
  queue: CallQueue;
  call: (timeoutMs: number, staleMs?: number) => Call;
} {
  const simulator = new Simulator({ seed: 1 });
  const wheel = new TimerWheel(simulator);
  const active = new LiveList<ActiveCall>();
  const queue = new CallQueue({ deadlines: wheel, active });
  return { simulator, wheel, active, queue, call: (timeoutMs, staleMs = 0) => new Call(simulator, timeoutMs, staleMs) };
}
