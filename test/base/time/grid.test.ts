import assert from 'node:assert/strict';
import { after } from '../../../src/base/clock.ts';
import { atGrid, atGridBefore, onGrid } from '../../../src/base/time/grid.ts';
import { SimHost } from '../../../src/testing/simulator-host.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

describe('a task on the time grid', () => {
  it('shares one timer per tick with other tasks, regardless of when it started', () => {
    const clock = new Simulator({ seed: 1 });
    const runs: string[] = [];
    clock.run(30.5);
    onGrid(clock, 250, () => runs.push(`quick ${clock.now()}`));
    clock.run(100);
    const cancel = onGrid(clock, 500, () => runs.push(`slow ${clock.now()}`));
    assert.equal(clock.run(400), 2);
    cancel();
    clock.run(500);
    assert.deepEqual(runs, ['quick 250', 'slow 500', 'quick 500', 'quick 750', 'quick 1000']);
  });

  it('runs at the same moments on machines whose wall clocks agree', () => {
    const simulator = new Simulator({ seed: 1 });
    const times: number[] = [];
    for (const clockOriginMs of [17, 90_123]) {
      atGrid(new SimHost('host', simulator, { clockOriginMs }).clock, 100, () => times.push(simulator.now()));
    }
    simulator.run(1000);
    assert.deepEqual(times, [100, 100]);
  });

  it('follows a wall clock step without a long pause, and skips the ticks that a blocked process missed', () => {
    const simulator = new Simulator({ seed: 1 });
    const host = new SimHost('host', simulator);
    const times: number[] = [];
    onGrid(host.clock, 100, () => times.push(simulator.now()));
    host.setWallClock(-3_599_970);
    simulator.run(300);
    host.pause(260);
    simulator.run(500);
    assert.deepEqual(times, [100, 170, 270, 560, 670, 770]);
  });

  it('runs after another task throws, but not after an earlier task cancels it', () => {
    const clock = new Simulator({ seed: 1 });
    const runs: string[] = [];
    atGrid(clock, 100, () => {
      cancel();
      throw new Error('a mistake');
    });
    const cancel = atGrid(clock, 100, () => runs.push('cancelled'));
    atGrid(clock, 100, () => runs.push('last'));
    assert.throws(() => clock.run(100), /a mistake/);
    clock.run(0);
    assert.deepEqual(runs, ['last']);
  });

  it('runs at the last tick before a given time, unless that tick has passed', () => {
    const clock = new Simulator({ seed: 1 });
    const times: number[] = [];
    const plan = (inMs: number): unknown =>
      atGridBefore(clock, 250, after(clock.now(), inMs), () => times.push(clock.now()));
    assert.equal(plan(250), undefined);
    for (const inMs of [251, 1000, 1249.5]) plan(inMs);
    clock.run(2000);
    assert.deepEqual(times, [250, 750, 1000]);
  });
});
