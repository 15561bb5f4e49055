import assert from 'node:assert/strict';
import { drainNode } from '../../../src/features/operations/commands/drain-node.js';
import type { GuestWork } from '../../../src/host/commands/command.js';

/** The member `b` is listed at once, and its services after `knownAfterMs`. */
function createWork(knownAfterMs: number) {
  const seen = { pausedMs: 0, isDrained: false };
  const guest = {
    host: { name: 'a' },
    members: async () => (seen.isDrained ? [] : [{ name: 'b', epoch: 1 }]),
    instances: async () => (seen.pausedMs >= knownAfterMs ? [{ node: 'b' }] : []),
    invoke: async () => void (seen.isDrained = true),
  };
  const pause = async (durationMs: number): Promise<void> => void (seen.pausedMs += durationMs);
  return { seen, work: { guest, pause, print: () => undefined, timeoutMs: 2000 } as unknown as GuestWork };
}

describe('the command drain', () => {
  it('waits for the services of a member that has just joined', async () => {
    const { seen, work } = createWork(500);
    await drainNode(work, 'b', 0);
    assert.ok(seen.isDrained);
  });

  it('refuses a member without them after its timeout', async () => {
    const { seen, work } = createWork(Infinity);
    await assert.rejects(drainNode(work, 'b', 0), /cannot be reached, or its release has no drain/);
    assert.deepEqual(seen, { pausedMs: 2000, isDrained: false });
  });
});
