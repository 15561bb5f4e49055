import assert from 'node:assert/strict';
import { OrderedTaskQueue } from '../../../src/base/time/ordered-task-queue.ts';
import { payloadBytesMax } from '../../../src/base/limits.ts';
import { type Sliced, SliceQueue } from '../../../src/base/time/slices.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

function open(): {
  sim: Simulator;
  held: OrderedTaskQueue;
  done: string[];
  work: (name: string, pauses: number) => Sliced<void>;
} {
  const sim = new Simulator({ seed: 1 });
  const done: string[] = [];
  function* work(name: string, pauses: number): Sliced<void> {
    for (let left = pauses; left > 0; left -= 1) yield;
    done.push(name);
  }
  return { sim, held: new OrderedTaskQueue(new SliceQueue(sim)), done, work };
}

describe('the held frames of a lane', () => {
  it('run synchronously if they need no pause, and otherwise later and in order', () => {
    const { sim, held, done, work } = open();
    for (const [name, pauses] of Object.entries({ a: 0, b: 3, c: 0, d: 2 })) held.add(work(name, pauses), 1);
    assert.deepEqual(done, ['a']);
    sim.run(0);
    assert.deepEqual([done, held.isEmpty], [['a', 'b', 'c', 'd'], true]);
  });

  it('are finished synchronously, oldest first, while too many bytes are queued', () => {
    const { sim, held, done, work } = open();
    held.add(work('a', 5), payloadBytesMax);
    assert.equal(done.length, 0);
    held.add(work('b', 5), 1);
    assert.deepEqual(done, ['a']);
    held.add(work('c', 5), 1);
    assert.equal(done.length, 1);
    sim.run(0);
    assert.deepEqual(done, ['a', 'b', 'c']);
  });

  it('continue when a frame closes its own lane', () => {
    const { sim, held, done, work } = open();
    function* close(): Sliced<void> {
      yield* work('a', 1);
      held.finish();
    }
    held.add(close(), 1);
    held.add(work('b', 0), 1);
    sim.run(0);
    assert.deepEqual(done, ['a', 'b']);
  });
});
