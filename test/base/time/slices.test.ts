import assert from 'node:assert/strict';
import { Backlog } from '../../../src/base/backlog.ts';
import { type Sliced, SliceQueue } from '../../../src/base/time/slices.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

describe('a queue of sliced work', () => {
  it('runs one slice at a time, in order, and continues after a task fails or is dropped', async () => {
    const turns: (() => void)[] = [];
    const clock = new Simulator({ seed: 1 });
    const queue = new SliceQueue(Object.create(clock, { afterTurn: { value: (run: () => void) => turns.push(run) } }));
    const done: string[] = [];
    function* work(name: string): Sliced<void> {
      done.push(`${name}1`);
      yield;
      if (name === 'b') throw new Error('wrong');
      done.push(`${name}2`);
    }
    const drop = queue.add(work('a'));
    const results = Promise.allSettled([queue.run(work('b')), queue.run(work('c'))]);
    const seen: string[] = [];
    while (turns.length > 0) {
      // The two rounds of the clock of Node.js.
      for (const run of turns.splice(0)) run();
      for (const run of turns.splice(0)) run();
      drop();
      seen.push(done.splice(0).join());
    }
    assert.deepEqual(seen, ['a1', 'b1', '', 'c1', 'c2']);
    assert.deepEqual(
      (await results).map(({ status }) => status),
      ['rejected', 'fulfilled'],
    );
  });
});

describe('a backlog', () => {
  it('accepts one task of any size, and rejects more only from the owner that is over its limit', () => {
    const backlog = new Backlog('wait');
    const release = backlog.add('a', 20, 10);
    assert.throws(() => backlog.add('a', 1, 10), { code: 'overloaded' });
    backlog.add('b', 5, 10);
    release();
    backlog.add('a', 10, 10);
  });
});
