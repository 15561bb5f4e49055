import assert from 'node:assert/strict';
import { type Span, UptimeSpans } from '../../../../src/features/devices/machine/uptime-spans.ts';

/** All in seconds. The node has started at 0. */
function findEnd(spans: readonly Span[], [since, due]: Span, now: number): number {
  const known = new UptimeSpans(0);
  for (const [from, to] of spans) known.add([[1000 * from, 1000 * to]]);
  return known.findEndMs(1000 * since, 1000 * due, 1000 * now) / 1000;
}

describe('the timeout for a device', () => {
  const [first, second, third]: [Span, Span, Span] = [
    [0, 100],
    [500, 550],
    [600, 900],
  ];

  it('is extended by each outage before it expires, and by no other', () => {
    assert.equal(findEnd([first, second, third], [50, 250], 900), 700);
    assert.equal(findEnd([first, second, third], [10, 90], 900), 90);
    assert.equal(findEnd([first, second, third], [610, 620], 900), 620);
  });

  it('lasts for 30 s after an outage, even one of unknown length', () => {
    assert.equal(findEnd([first, third], [95, 101], 900), 630);
    assert.equal(findEnd([first], [-500, -400], 100), 30);
  });

  it('lasts for 30 s after the previous outage if a will may have started it', () => {
    const known = new UptimeSpans(0);
    known.add([[0, 100_000]]);
    // An outage that still lasts postpones no new timeout.
    assert.equal(known.findGraceEndMs(150_000), -Infinity);
    known.add([[500_000, 600_000]]);
    assert.equal(known.findGraceEndMs(90_000), -Infinity);
    assert.equal(known.findGraceEndMs(506_000), 530_000);
  });

  it('does not expire during an outage, unless the device was seen during it', () => {
    assert.equal(findEnd([first], [90, 110], 5000), 5030);
    assert.equal(findEnd([first], [200, 220], 5000), 220);
  });

  it('is not extended by a period in which another node was listening', () => {
    assert.equal(findEnd([third, first, [80, 610]], [50, 250], 900), 250);
  });

  it('expires even if short outages keep recurring', () => {
    const spans = Array.from({ length: 90 }, (_, at): Span => [20 * at, 20 * at + 19]);
    assert.equal(findEnd(spans, [0, 60], 1799), 60 + 300 + 18);
  });

  it('is extended while logins are queued, by up to five minutes, but not for a connected device', () => {
    const known = new UptimeSpans(0);
    known.add([[0, 900_000]]);
    const ends = (): number[] => [true, false].map((needsLogin) => known.findEndMs(0, 50_000, 900_000, needsLogin));
    for (let atMs = 0; atMs < 900_000; atMs += 20_000) known.addLoginBacklog([atMs, atMs + 2000]);
    assert.deepEqual(ends(), [56_000, 50_000]);
    known.addLoginBacklog([0, 900_000]);
    assert.deepEqual(ends(), [350_000, 50_000]);
  });

  it('is extended by the login queue after an outage, which has closed all connections', () => {
    const known = new UptimeSpans(0);
    known.add([
      [0, 40_000],
      [100_000, 900_000],
    ]);
    known.addLoginBacklog([100_000, 160_000]);
    assert.equal(known.findEndMs(0, 50_000, 900_000), 190_000);
  });
});
