import assert from 'node:assert/strict';
import { beatMs } from '../../../src/state/sinks/beat.ts';
import { Linger } from '../../../src/state/sinks/linger.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

/** A node whose batches take `costMs` of CPU time. */
function createNode({ limitMs = 200, costMs = 5 } = {}) {
  let busyMs = 0;
  const clock = Object.assign(new Simulator({ seed: 1 }), { busyMs: () => busyMs });
  const linger = new Linger(clock, limitMs);
  const state = { batches: 0, devices: 0 };
  const store = (): void => {
    state.batches += 1;
    busyMs += costMs;
    linger.recordOutcome();
  };
  const send = (sender: string): boolean => {
    const lingers = linger.mayLinger(sender);
    if (lingers) linger.withNextBatch(store);
    return lingers;
  };
  /** Each report comes from another device. Returns the number of batches. */
  const runFleet = (durationMs: number, gapMs = 10): number => {
    const before = state.batches;
    for (let atMs = 0; atMs < durationMs; atMs += gapMs) {
      send(`device ${(state.devices += 1)}`);
      clock.run(gapMs);
    }
    return state.batches - before;
  };
  runFleet(4000);
  return { clock, linger, state, send, runFleet };
}

describe('the linger of reports', () => {
  it('chooses its interval from the cost of a batch, up to the limit', () => {
    const batches = [50, 5, 0.8, 0.4, 0.01].map((costMs) => createNode({ costMs }).runFleet(1000));
    assert.deepEqual(batches, [5, 5, 10, 20, 40]);
    assert.deepEqual(
      [50, 0].map((limitMs) => createNode({ limitMs }).runFleet(1000)),
      [20, 0],
    );
  });

  it('does not delay reports that are too infrequent to share a batch', () => {
    const { clock, runFleet } = createNode();
    clock.run(1000);
    assert.equal(runFleet(10_000, 250), 0);
  });

  it('delays a sender again only after it has been idle', () => {
    const { send, runFleet } = createNode();
    const lingers = [210, 30, 700, 700, 800, 0].map((pauseMs) => {
      const result = send('gateway');
      runFleet(pauseMs);
      return result;
    });
    assert.deepEqual(lingers, [true, false, false, false, false, true]);
  });

  it('batches a short burst, and flushes a long one immediately', () => {
    const { send, state } = createNode();
    const before = state.batches;
    const held = Array.from({ length: 100 }, () => send('gateway')).filter(Boolean);
    assert.deepEqual([held.length, state.batches - before], [16, 1]);
  });

  it('flushes its batch early only for a sender that has a report in it', () => {
    const { linger, send, state } = createNode();
    const before = state.batches;
    send('valve');
    linger.hurry('lamp');
    assert.deepEqual([send('lamp'), state.batches], [false, before]);
    linger.hurry('valve');
    assert.equal(state.batches, before + 1);
  });

  it('falls back to the beat while every sender flushes the batch early', () => {
    const { clock, linger, send, state, runFleet } = createNode();
    const before = state.batches;
    for (let at = 0; at < 500; at += 1) {
      send(`meter ${at}`);
      linger.hurry(`meter ${at}`);
      clock.run(1);
    }
    assert.equal(state.batches - before, 2);
    runFleet(1000);
    assert.equal(runFleet(1000), 5);
  });

  it('limits the size of a batch', () => {
    const { send, state } = createNode();
    const before = state.batches;
    for (let at = 0; at < 1000; at += 1) send(`meter ${at}`);
    assert.equal(state.batches - before, 3);
  });

  it('serves live subscribers within a beat, and before the sinks', () => {
    const { clock, linger } = createNode();
    const order: string[] = [];
    linger.withNextBatch(() => order.push('sink'));
    linger.live?.(() => order.push('first'));
    clock.run(beatMs);
    assert.deepEqual([...order], ['first']);
    linger.live?.(() => order.push('second'));
    linger.flush();
    assert.deepEqual(order, ['first', 'second', 'sink']);
  });
});
