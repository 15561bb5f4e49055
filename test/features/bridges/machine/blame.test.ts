import assert from 'node:assert/strict';
import { initialProgress } from '../../../../src/features/bridges/machine/progress.ts';
import { SendWindow, type WindowItem } from '../../../../src/features/bridges/machine/send-window.ts';
import { drawUnit, SeededRandom } from '../../../../src/base/random.ts';

/** A window, and a server that takes a whole batch or nothing. Messages are known by their sequences. */
class Bench {
  readonly window = new SendWindow<WindowItem>(
    {
      batchMessages: 16,
      batchBytes: 1000,
      batchWaitMs: 0,
      rate: Infinity,
      attempts: 5,
      backoffMs: 100,
      backoffMaxMs: 1000,
    },
    initialProgress,
  );
  readonly stored: WindowItem[] = [];
  readonly dead: number[] = [];
  isBad: (item: WindowItem) => boolean = () => false;
  nowMs = 0;

  add(key: string, count = 1, route = 0): void {
    for (let left = count; left > 0; left -= 1) {
      const sequence = this.window.expectedSequence;
      this.window.add(this.nowMs, { sequence, key, route, bytes: 1, attempts: 0, stage: 'new' }, true);
    }
  }

  answer(batch: readonly WindowItem[]): void {
    const fails = batch.some(this.isBad);
    if (!fails) this.stored.push(...batch);
    const failures = fails ? batch.map((_, index) => ({ index, kind: 'unclear', reason: 'no' }) as const) : [];
    for (const { item } of this.window.settle(this.nowMs, batch, failures)) this.bury(item);
  }

  bury(item: WindowItem | undefined): void {
    if (item === undefined) return;
    this.dead.push(item.sequence);
    this.window.drop(item, 'refused');
  }

  pass(durationMs: number): void {
    for (const endMs = this.nowMs + durationMs; this.nowMs < endMs; this.nowMs += 10) {
      const batch = this.window.take(this.nowMs);
      if (batch !== undefined) this.answer(batch);
    }
  }

  /** The next batch, as soon as there is one. */
  take(): readonly WindowItem[] {
    this.nowMs = Math.max(this.nowMs, this.window.nextMs);
    return this.window.take(this.nowMs) ?? assert.fail('no batch');
  }
}

describe('the attribution of an ambiguous failure', () => {
  it('does not blame the messages after a bad one of the same key when the server breaks', () => {
    const bench = new Bench();
    bench.isBad = ({ sequence }) => sequence === 1;
    bench.add('a');
    bench.add('b');
    bench.pass(2000);
    bench.isBad = () => true;
    bench.add('a', 50);
    bench.pass(10_000);
    bench.isBad = () => false;
    bench.pass(5000);
    assert.deepEqual([bench.dead, bench.stored.length], [[1], 51]);
  });

  it('keeps up with a key whose messages are all bad for one of its two forwards', () => {
    const bench = new Bench();
    bench.isBad = ({ key, route }) => key === 'a' && route === 0;
    for (let round = 0; round < 50; round += 1) {
      for (const route of [0, 1]) for (const key of ['a', 'b']) bench.add(key, 1, route);
      bench.pass(200);
    }
    assert.deepEqual([bench.dead.length, bench.stored.length], [50, 150]);
  });

  it('delivers a key in order between the retries of many older suspects, and does not blame the server', () => {
    const bench = new Bench();
    bench.isBad = ({ key }) => key !== 'good';
    for (let key = 0; key < 100; key += 1) bench.add(String(key));
    const sequences: number[] = [];
    for (let round = 0; round < 50; round += 1) {
      sequences.push(bench.window.expectedSequence, bench.window.expectedSequence + 1);
      bench.add('good', 2);
      bench.pass(200);
      assert.deepEqual(
        [bench.stored.map(({ sequence }) => sequence), bench.window.takeFailoverError()],
        [sequences, undefined],
      );
    }
    assert.equal(bench.dead.length, 100);
  });

  it('blames the server again when nothing has been delivered for a few seconds', () => {
    const bench = new Bench();
    bench.isBad = ({ key }) => key !== 'good';
    for (let key = 0; key < 100; key += 1) bench.add(String(key));
    bench.add('good');
    bench.pass(10_000);
    assert.deepEqual([bench.stored.length, bench.dead, bench.window.takeFailoverError()], [1, [], 'no']);
  });

  for (const ending of ['fails', 'passes', 'is recalled']) {
    it(`skips the stuck message, not the next one, while it is in a request that ${ending}`, () => {
      const bench = new Bench();
      bench.isBad = ({ sequence }) => sequence === 1;
      bench.add('a', 3);
      bench.pass(1000);
      const batch = bench.take();
      bench.bury(bench.window.takeOldestFailed());
      const { waiting, inFlight } = bench.window.counters(4);
      assert.deepEqual([bench.dead, waiting, inFlight], [[1], 2, 0]);
      if (ending === 'is recalled') bench.window.requeueInFlight();
      else if (ending === 'fails') bench.answer(batch);
      else bench.window.settle(bench.nowMs, batch, []);
      bench.pass(1000);
      const { delivered } = bench.window.counters(4);
      assert.deepEqual([bench.dead, bench.stored.map(({ sequence }) => sequence), delivered], [[1], [2, 3], 2]);
    });
  }

  it('skips no message during its first attempt', () => {
    const bench = new Bench();
    bench.add('a');
    bench.take();
    assert.equal(bench.window.takeOldestFailed(), undefined);
  });

  it('settles each message once, and keeps the order of each key, through outages, lost connections and skips', () => {
    for (let seed = 1; seed <= 30; seed += 1) {
      const random = new SeededRandom(seed);
      const bench = new Bench();
      let isBroken = false;
      bench.isBad = ({ sequence }) => isBroken || sequence % 17 === 0;
      for (let step = 0; step < 200; step += 1) {
        bench.add(String(random.below(4)));
        if (drawUnit(random) < 0.1) isBroken = !isBroken;
        bench.nowMs += drawUnit(random) * 200;
        const batch = bench.window.take(bench.nowMs);
        if (drawUnit(random) < 0.05) bench.bury(bench.window.takeOldestFailed());
        if (drawUnit(random) < 0.1) bench.window.requeueInFlight();
        else if (batch?.some(({ sequence }) => bench.dead.includes(sequence)) === true) bench.window.requeueInFlight();
        else if (batch !== undefined) bench.answer(batch);
      }
      bench.isBad = () => false;
      bench.pass(5000);
      const ended = [...bench.dead, ...bench.stored.map(({ sequence }) => sequence)];
      assert.deepEqual([ended.length, new Set(ended).size], [200, 200], `seed ${seed}`);
      const lastOf = new Map<string, number>();
      for (const { key, sequence } of bench.stored) {
        assert.ok(sequence > (lastOf.get(key) ?? 0), `seed ${seed}`);
        lastOf.set(key, sequence);
      }
    }
  });
});
