import assert from 'node:assert/strict';
import { AsyncLocalStorage } from 'node:async_hooks';
import timers from 'node:timers';
import { after } from '../../../src/base/clock.ts';
import { sleep } from '../../../src/base/time/waiting.ts';
import { withProcessKeptAlive, NodeClock } from '../../../src/io/nodejs/node-clock.ts';

/** Replaces what Jest and Vitest replace, and `node:timers` as `node:test` does. Its time begins at 0, and moves only by `advance`. */
class FakeTimers {
  calls = 0;
  readonly waiting = new Set<{ readonly atMs: number; readonly run: () => void }>();
  readonly #undo: (() => void)[] = [];
  #nowMs = 0;

  constructor() {
    const set = (run: () => void, delayMs = 0): object => {
      const timer = { atMs: this.#nowMs + delayMs, run, unref: () => timer };
      this.calls += 1;
      this.waiting.add(timer);
      return timer;
    };
    const fakes = { setTimeout: set, setImmediate: set, clearTimeout: this.waiting.delete.bind(this.waiting) };
    this.#replace(timers, fakes);
    this.#replace(globalThis, { ...fakes, performance: { now: () => this.#nowMs } });
  }

  advance(durationMs: number): void {
    this.#nowMs += durationMs;
    for (const timer of this.waiting) if (timer.atMs <= this.#nowMs && this.waiting.delete(timer)) timer.run();
  }

  restore(): void {
    for (const undo of this.#undo.splice(0)) undo();
  }

  #replace(target: object, fakes: object): void {
    const real = Object.fromEntries(Object.keys(fakes).map((name) => [name, Reflect.get(target, name)]));
    this.#undo.push(() => Object.assign(target, real));
    Object.assign(target, fakes);
  }
}

describe("Node's clock", () => {
  it('fires at the requested time or later, never early', async () => {
    const clock = new NodeClock();
    for (const delayMs of [0, 0.4, 1, 1.5, 7.3, 12]) {
      const due = after(clock.now(), delayMs);
      await new Promise<void>((resolve) => {
        clock.setTimer(due, resolve);
      });
      assert.ok(clock.now() >= due, `${clock.now()} < ${due}`);
    }
  });

  it('runs a shared timer outside the async context in which it was set', async () => {
    const [clock, storage] = [new NodeClock(), new AsyncLocalStorage<string>()];
    const seen = await storage.run('a call', () =>
      Promise.all([
        new Promise((resolve) => void clock.setTimer(clock.now(), () => resolve(storage.getStore()))),
        new Promise((resolve) => void clock.setSharedTimer(clock.now(), () => resolve(storage.getStore()))),
      ]),
    );
    storage.disable();
    assert.deepEqual(seen, ['a call', undefined]);
  });

  for (const method of ['afterTurn', 'afterTurnOrSooner'] as const) {
    it(`runs a callback of ${method} outside the async context in which it was scheduled`, async () => {
      const [clock, storage] = [new NodeClock(), new AsyncLocalStorage<string>()];
      const plan = (resolve: (store: unknown) => void): void => clock[method](() => resolve(storage.getStore()));
      const seen = await storage.run('a call', () => new Promise(plan));
      storage.disable();
      assert.equal(seen, undefined);
    });
  }

  it('runs work before the end of the turn only if no other work waits for it, and keeps the order', async () => {
    const clock = new NodeClock();
    const runAll = async (...methods: ('afterTurn' | 'afterTurnOrSooner')[]): Promise<string> => {
      let order = '';
      for (const [index, method] of methods.entries()) clock[method](() => void (order += String(index)));
      await Promise.resolve();
      order += '|';
      await new Promise((resolve) => void setImmediate(resolve));
      return order;
    };
    assert.equal(await runAll('afterTurnOrSooner', 'afterTurnOrSooner'), '01|');
    assert.equal(await runAll('afterTurn', 'afterTurnOrSooner'), '|01');
    assert.equal(await runAll('afterTurnOrSooner', 'afterTurn'), '|01');
  });

  describe('under the fake timers of a test runner', () => {
    let fake: FakeTimers | undefined;
    afterEach(() => fake?.restore());

    it('fires a deadline when they are advanced, but not after a cancel', () => {
      fake = new FakeTimers();
      const [clock, seen] = [new NodeClock(), [] as string[]];
      clock.setTimer(after(clock.now(), 5000), () => seen.push('deadline'));
      clock.setTimer(after(clock.now(), 10), () => seen.push('cancelled'))();
      clock.afterTurn(() => seen.push('turn'));
      fake.advance(4999);
      assert.deepEqual(seen, ['turn']);
      fake.advance(1);
      assert.deepEqual([seen, fake.waiting.size], [['turn', 'deadline'], 0]);
    });

    it('allows no unneeded timer to stay pending, like a clock that keeps the process alive', () => {
      const clock = new NodeClock();
      assert.deepEqual([clock.mayLeaveTimer(), 'mayLeaveTimer' in withProcessKeptAlive(clock)], [true, false]);
      fake = new FakeTimers();
      assert.equal(clock.mayLeaveTimer(), false);
    });

    it('continues in real time when nobody advances them, and can still be advanced', async () => {
      const clock = withProcessKeptAlive(new NodeClock());
      const beforeMs = clock.now();
      const earlier = sleep(clock, 2);
      fake = new FakeTimers();
      const startMs = clock.now();
      assert.ok(startMs >= beforeMs);
      await Promise.all([earlier, sleep(clock, 5), new Promise<void>((resolve) => clock.afterTurn(resolve))]);
      assert.ok(clock.now() >= startMs + 5);
      let fired = 0;
      clock.setTimer(after(clock.now(), 5000), () => (fired += 1));
      fake.advance(5000);
      assert.deepEqual([fired, fake.waiting.size], [1, 0]);
    });

    it('ignores fake timers that were installed only during its import', async () => {
      const url = `${import.meta.resolve('../../../src/io/nodejs/node-clock.ts')}?fake`;
      fake = new FakeTimers();
      const loaded = (await import(url)) as { readonly NodeClock: typeof NodeClock };
      fake.restore();
      fake.calls = 0;
      const clock = new loaded.NodeClock();
      const waits = [sleep(clock, 1), new Promise<void>((resolve) => clock.afterTurn(resolve))];
      assert.equal(fake.calls, 0);
      await Promise.all(waits);
    });
  });

  it('fires soon for a time in the past, but not synchronously', async () => {
    const clock = new NodeClock();
    let fired = false;
    await new Promise<void>((resolve) => {
      clock.setTimer(after(clock.now(), -50), () => {
        fired = true;
        resolve();
      });
      assert.equal(fired, false);
    });
  });

  it('does not fire after cancel, twice or late', async () => {
    const clock = new NodeClock();
    let fired = 0;
    const cancel = clock.setTimer(after(clock.now(), 1), () => {
      fired += 1;
    });
    cancel();
    cancel();
    await new Promise<void>((resolve) => {
      clock.setTimer(after(clock.now(), 10), resolve);
    });
    assert.equal(fired, 0);
  });

  it('accepts a delay longer than the maximum of setTimeout', async () => {
    const clock = new NodeClock();
    let fired = false;
    const cancel = clock.setTimer(after(clock.now(), 60 * 86_400_000), () => {
      fired = true;
    });
    await new Promise<void>((resolve) => {
      clock.setTimer(after(clock.now(), 5), resolve);
    });
    cancel();
    assert.equal(fired, false);
  });

  it('runs afterTurn in order, after promises that are ready', async () => {
    const clock = new NodeClock();
    const ran: string[] = [];
    clock.afterTurn(() => ran.push('first'));
    clock.afterTurn(() => ran.push('second'));
    void Promise.resolve('promise').then((name) => ran.push(name));
    assert.deepEqual(ran, []);
    await new Promise<void>((resolve) => {
      clock.afterTurn(resolve);
    });
    assert.deepEqual(ran, ['promise', 'first', 'second']);
  });

  it('runs a nested afterTurn callback in the same turn, and deeper ones in the next', async () => {
    const clock = new NodeClock();
    const ran: string[] = [];
    clock.afterTurn(() => {
      ran.push('lane');
      clock.afterTurn(() => {
        ran.push('link');
        clock.afterTurn(() => ran.push('later'));
      });
    });
    await new Promise<void>((resolve) => {
      setImmediate(resolve);
    });
    assert.deepEqual(ran, ['lane', 'link']);
    await new Promise<void>((resolve) => {
      setImmediate(resolve);
    });
    assert.deepEqual(ran, ['lane', 'link', 'later']);
  });

  it('returns the wall-clock time', () => {
    const before = Date.now();
    const shown = new NodeClock().wallMs();
    assert.ok(shown >= before && shown <= Date.now());
  });
});
