import assert from 'node:assert/strict';
import { Ticker } from '../../../src/base/time/ticker.ts';
import { SimHost } from '../../../src/testing/simulator-host.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

describe('a ticker', () => {
  let simulator: Simulator;
  let host: SimHost;
  let ticker: Ticker;
  let hasWork: boolean;
  let times: number[];

  function ticksIn(durationMs: number): readonly number[] {
    times = [];
    simulator.run(durationMs);
    return times;
  }

  beforeEach(() => {
    simulator = new Simulator({ seed: 1 });
    host = new SimHost('host', simulator);
    hasWork = false;
    const rest = (): number | undefined => (hasWork ? undefined : 500);
    ticker = new Ticker(host.clock, { tickMs: 100, tick: () => times.push(simulator.now()), idlePeriodMs: rest });
    ticker.start();
    ticksIn(3000);
  });

  it('idles until it is woken, and idles again two seconds later', () => {
    assert.deepEqual(ticksIn(1020), [3500, 4000]);
    ticker.wake();
    assert.deepEqual(ticksIn(200), [4100, 4200]);
    assert.deepEqual(ticksIn(2800).slice(-4), [6000, 6100, 6500, 7000]);
    ticker.stop();
    ticker.wake();
    assert.deepEqual(ticksIn(1000), []);
  });

  it('does not idle while there is work', () => {
    hasWork = true;
    assert.equal(ticksIn(5500).length, 51);
  });

  it('does not idle in a process whose timers are late', () => {
    host.pause(560);
    assert.deepEqual(ticksIn(700), [3560, 3600, 3700]);
  });
});
