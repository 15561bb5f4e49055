import assert from 'node:assert/strict';
import { ClusterError } from '../../../src/core/errors.js';
import { Concerns } from '../../../src/host/concerns.js';
import { TakerLine } from '../../../src/state/takers/taker-line.js';
import { Simulator } from '../../../src/testing/simulator.js';

describe('the line to a taker', () => {
  it('repeats many events seldom while all are refused, and brings them in order when there is room', async () => {
    const clock = new Simulator({ seed: 1 });
    const full = new ClusterError('disk-full', 'the stream is full');
    const ids = Array.from({ length: 2500 }, (_, index) => String(index));
    const taken: string[] = [];
    let refusedCount = 0;
    let isFull = true;
    const line = new TakerLine({
      id: 'stream s',
      remedy: '',
      clock,
      concerns: new Concerns(clock),
      send: ({ event }) => {
        if (!isFull) return Promise.resolve(taken.push(event.id));
        refusedCount += 1;
        return Promise.reject(full);
      },
    });
    for (const id of ids) {
      const event = { topic: '/in', value: 0, headers: {}, source: 'a', id };
      line.add({ event, key: undefined, untilMs: Infinity, done: () => undefined });
    }
    await clock.runAsync(1000);
    assert.ok(refusedCount <= 3 * ids.length, `${refusedCount} attempts`);
    isFull = false;
    await clock.runAsync(1000);
    assert.deepEqual(taken, ids);
  });
});
