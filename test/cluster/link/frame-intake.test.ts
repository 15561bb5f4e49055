import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { ClientScheduler } from '../../../src/cluster/link/client-scheduler.ts';
import { FrameIntake } from '../../../src/cluster/link/frame-intake.ts';
import { Simulator } from '../../../src/testing/simulator.ts';
import { fuzzRuns } from '../../fuzz-runs.ts';
import { SpentClock } from '../../spent-clock.ts';

function toFrames(lengths: readonly number[]): Uint8Array {
  return Uint8Array.from(lengths.flatMap((length, at) => [0, length >> 8, length, ...Array(length).fill(at)]));
}

function open(scheduler: ClientScheduler, login: string, onBytes?: () => void) {
  const side = { got: new Array<number>(), isPaused: false };
  const intake = new FrameIntake(scheduler, {
    connection: { pause: () => (side.isPaused = true), resume: () => (side.isPaused = false) },
    receive: (bytes) => {
      side.got.push(...bytes);
      onBytes?.();
    },
  });
  intake.throttle(login);
  return { side, intake };
}

describe('the intake of a link', () => {
  const flood = toFrames(Array(2000).fill(1));

  it('passes on all bytes in order, however they are chunked, although their buffer is reused @slow', async () => {
    const lengths = fc.array(fc.constantFrom(0, 1, 6, 6, 6, 6, 257), { minLength: 300, maxLength: 400 });
    const property = fc.property(lengths, fc.integer({ min: 1, max: 20_000 }), (all, chunkBytes) => {
      const clock = new Simulator({ seed: 1 });
      const { side, intake } = open(new ClientScheduler(clock), 'a');
      const bytes = toFrames(all);
      for (let at = 0; at < bytes.length; at += chunkBytes) {
        const chunk = bytes.slice(at, at + chunkBytes);
        intake.add(chunk);
        chunk.fill(255);
      }
      const wasPaused = side.isPaused;
      clock.run(1);
      assert.ok(wasPaused && !side.isPaused && Buffer.from(side.got).equals(bytes));
    });
    await fc.assert(property, fuzzRuns(10));
  });

  it('serves another login before all the links of a busy one have been served', () => {
    const clock = new Simulator({ seed: 1 });
    const scheduler = new ClientScheduler(clock);
    const order: string[] = [];
    for (let count = 0; count < 10; count += 1) open(scheduler, 'many', () => order.push('many')).intake.add(flood);
    order.length = 0;
    open(scheduler, 'one', () => order.push('one')).intake.add(toFrames([6]));
    clock.run(1);
    assert.equal(order.indexOf('one'), 1);
  });

  it('grants no second time slice in an event loop turn that had a long step', () => {
    const clock = new SpentClock();
    let steps = 0;
    const { side, intake } = open(new ClientScheduler(clock), 'a', () => clock.spend((steps += 1) === 1 ? 50 : 1));
    intake.add(flood);
    clock.endTurn();
    assert.equal(steps, 1);
    clock.countTurns(() => steps);
    assert.equal(side.got.length, flood.length);
  });

  it('reports the end of its connection after the queued frames', () => {
    const clock = new Simulator({ seed: 1 });
    const { side, intake } = open(new ClientScheduler(clock), 'a');
    let bytesAtEnd = 0;
    intake.add(flood);
    intake.afterWaiting(() => (bytesAtEnd = side.got.length));
    clock.run(1);
    assert.equal(bytesAtEnd, flood.length);
  });
});
