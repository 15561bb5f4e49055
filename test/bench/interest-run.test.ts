import assert from 'node:assert/strict';
import { measureInterest } from '../../bench/suite/interest-run.ts';

describe('bench/interest-run', function interestRun() {
  this.timeout(120_000);

  it('propagates 20,000 device topics to ten nodes within a second and 6 bytes per topic', async () => {
    const cost = await measureInterest(10, 20_000, 'each');
    assert.ok(cost.convergedMs <= 1000, JSON.stringify(cost));
    assert.ok(cost.bytesPerPeer > 20_000 && cost.bytesPerPeer < 120_000, JSON.stringify(cost));
    assert.ok(cost.unwanted < 10, JSON.stringify(cost));
  });

  it('propagates a set of 50,000 devices to ten nodes within a second and 6 bytes per device @slow', async () => {
    const cost = await measureInterest(10, 50_000, 'set');
    assert.ok(cost.convergedMs <= 1000, JSON.stringify(cost));
    assert.ok(cost.bytesPerPeer > 50_000 && cost.bytesPerPeer < 300_000, JSON.stringify(cost));
    assert.ok(cost.unwanted < 10, JSON.stringify(cost));
  });
});
