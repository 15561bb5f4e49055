import assert from 'node:assert/strict';
import { keyPrefixes } from '../../../../src/features/broker/machine/slot/records.ts';
import { createSlot, startMs } from './slot-fixture.ts';

describe('the stamps of a busy slot', () => {
  it('are stored ten times a second, and the next owner starts above all of them', () => {
    const slot = createSlot();
    const stored: Uint8Array[] = [];
    for (let passedMs = 0; passedMs < 1000; passedMs += 5) {
      slot.setTime(startMs + passedMs);
      const stamp = slot.journal.nextStamp();
      const value = slot.journal.take()?.changes.get(keyPrefixes.stamp);
      if (value !== undefined) stored.push(value);
      // Its clock is still at the start.
      const next = createSlot(stored.slice(-1).map((bytes) => [keyPrefixes.stamp, bytes]));
      assert.ok(next.journal.nextStamp() > stamp);
    }
    assert.equal(stored.length, 10);
  });
});
