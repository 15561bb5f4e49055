import assert from 'node:assert/strict';
import { throttleDatagrams } from '../../../src/io/transport/throttled-datagrams.ts';
import { ReadTimeSlice } from '../../../src/io/transport/read-time-slice.ts';
import { TurnClock } from './turn-clock.ts';

describe('datagrams that arrive in a burst', () => {
  it('are handled in order over several turns, and each one dropped over capacity is reported', () => {
    const clock = new TurnClock();
    const handled: number[] = [];
    const dropped: number[] = [];
    const receive = throttleDatagrams(
      new ReadTimeSlice(clock, 2),
      (_from, [number = -1]) => {
        handled.push(number);
        clock.pass(1);
      },
      (from) => dropped.push(Number(from)),
    );
    const numbers = Array.from({ length: 100 }, (_, at) => at);
    // A socket uses its buffer again.
    const bytes = new Uint8Array(60_000);
    for (const number of numbers) receive(String(number), bytes.fill(number));
    assert.deepEqual(handled, [0, 1]);
    clock.turn(0);
    assert.deepEqual(handled, [0, 1, 2, 3]);
    clock.turnsUntilAsleep(0);
    assert.deepEqual([handled, dropped], [numbers.slice(0, 71), numbers.slice(71)]);
    receive('100', bytes.fill(100));
    assert.equal(handled.at(-1), 100);
  });
});
