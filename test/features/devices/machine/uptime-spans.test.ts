import assert from 'node:assert/strict';
import { type Span, UptimeSpans } from '../../../../src/features/devices/machine/uptime-spans.js';

/** All in seconds. The node has started at 0. */
function findEnd(spans: readonly Span[], [since, due]: Span, now: number): number {
  const known = new UptimeSpans(0);
  for (const [from, to] of spans) known.add([[1000 * from, 1000 * to]]);
  return known.findEndMs(1000 * since, 1000 * due, 1000 * now) / 1000;
}

describe('a wait for a device', () => {
  const [first, second, third]: [Span, Span, Span] = [
    [0, 100],
    [500, 550],
    [600, 900],
  ];

  it('grows by each outage before its end, and by no other', () => {
    assert.equal(findEnd([first, second, third], [50, 250], 900), 700);
    assert.equal(findEnd([first, second, third], [10, 90], 900), 90);
    assert.equal(findEnd([first, second, third], [610, 620], 900), 620);
  });

  it('lasts for 30 s after an outage, also after one of unknown length', () => {
    assert.equal(findEnd([first, third], [95, 101], 900), 630);
    assert.equal(findEnd([first], [-500, -400], 100), 30);
  });

  it('does not end during an outage, unless the device was heard in it', () => {
    assert.equal(findEnd([first], [90, 110], 5000), 5030);
    assert.equal(findEnd([first], [200, 220], 5000), 220);
  });

  it('does not grow by a time in which another node has listened', () => {
    assert.equal(findEnd([third, first, [80, 610]], [50, 250], 900), 250);
  });
});
