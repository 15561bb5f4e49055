import assert from 'node:assert/strict';
import { type ClockReading, HubClock } from '../../../../src/features/edge/outbox/hub-clock.ts';

/** An exchange with a hub whose clock is `offsetMs` ahead. Each way takes 10 ms, unless it is given. */
function exchange(sentMs: number, offsetMs: number, { thereMs = 10, backMs = 10 } = {}): [ClockReading, number] {
  return [{ kind: 'clock', sentMs, hubMs: sentMs + thereMs + offsetMs }, sentMs + thereMs + backMs];
}

function assertOffset(clock: HubClock, offsetMs: number): void {
  const errorMs = clock.toHubMs(100_000) - 100_000 - offsetMs;
  assert.ok(Math.abs(errorMs) <= 10, `the estimate is off by ${errorMs} ms`);
}

describe("an edge's estimate of the clock of its hub", () => {
  for (const way of ['thereMs', 'backMs']) {
    it(`is not moved by an exchange with a long ${way}`, () => {
      const clock = new HubClock(exchange(0, 5000)[0]);
      clock.add(...exchange(60_000, 5000, { [way]: 20_000 }));
      assertOffset(clock, 5000);
    });

    it(`is not behind after a first exchange with a long ${way}, and is accurate after a quick one`, () => {
      const clock = new HubClock(exchange(0, 5000, { [way]: 20_000 })[0]);
      assert.ok(clock.toHubMs(21_000) >= 26_000);
      clock.add(...exchange(60_000, 5000));
      assertOffset(clock, 5000);
    });
  }

  it('follows with one exchange when either clock has stood still', () => {
    for (const offsetMs of [-15_000, 25_000]) {
      const clock = new HubClock(exchange(0, 5000)[0]);
      clock.add(...exchange(60_000, offsetMs));
      assertOffset(clock, offsetMs);
    }
  });
});
