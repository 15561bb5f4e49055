import assert from 'node:assert/strict';
import { must } from '../../../../../src/base/assert.ts';
import {
  beginWrite,
  endWrite,
  type SyncInput,
  reviewSync,
  type Sync,
} from '../../../../../src/features/devices/desired/machine/device-sync.ts';

const random = { below: () => 0 };
const nowMs = 1_000_000_000;
const facts: SyncInput = {
  goal: { values: { on: true }, digest: 7 },
  reported: new Map(),
  session: 1,
  isOnline: true,
  nowMs,
};
const tried: Sync = {
  version: 5,
  digest: 7,
  state: 'in-sync',
  tries: 8,
  triedMs: nowMs - 1000,
  session: 1,
  dueMs: nowMs + 900_000,
};

describe('the sync of a device to its desired state', () => {
  it('keeps its backoff after a quick drift, and resets it after a stable period or for new desired values', () => {
    assert.equal(reviewSync(tried, facts).write?.dueMs, tried.dueMs);
    assert.equal(reviewSync(tried, { ...facts, nowMs: nowMs + 600_000 }).write?.dueMs, 0);
    const { sync, write } = reviewSync({ ...tried, digest: 8 }, facts);
    assert.deepEqual([sync, write?.dueMs], [{ version: 1_000_000, digest: 7, state: 'pending' }, 0]);
    assert.equal(reviewSync(sync, facts).sync, sync);
  });

  it('does not wait for a due time that was set by a wrong clock', () => {
    assert.equal(reviewSync({ ...tried, state: 'pending', dueMs: 2 * nowMs }, facts).write?.dueMs, 0);
  });

  it('backs off while nothing can be sent, without counting attempts', () => {
    let sync = must(reviewSync(undefined, facts).sync, 'a state');
    const pauses = [1, 2, 3].map(() => {
      const begun = beginWrite(sync, 1, nowMs, random);
      sync = endWrite(begun, begun, { kind: 'unsent' }, { nowMs, random });
      return (sync.dueMs ?? 0) - nowMs;
    });
    assert.deepEqual([pauses, sync.tries], [[250, 500, 1000], 0]);
  });
});
