import assert from 'node:assert/strict';
import { drainNode } from '../../../src/features/operations/commands/drain-node.ts';
import type { GuestCommandRuntime } from '../../../src/host/commands/command.ts';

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
  return { seen, work: { guest, pause, print: () => undefined, timeoutMs: 2000 } as unknown as GuestCommandRuntime };
}

describe('the drain command', () => {
  it('waits for the services of a member that has just joined', async () => {
    const { seen, work } = createWork(500);
    await drainNode(work, 'b', 0);
    assert.ok(seen.isDrained);
  });

  it('rejects a member without those services after its timeout', async () => {
    const { seen, work } = createWork(Infinity);
    await assert.rejects(drainNode(work, 'b', 0), /cannot be reached; send it SIGTERM/);
    assert.deepEqual(seen, { pausedMs: 2000, isDrained: false });
  });
});

/** Drains `c`, and returns the notes. Of the nodes that stay, `a` copies slots for `copyingMs`. */
async function drainWhileCopying(staying: readonly string[], copyingMs: number): Promise<readonly string[]> {
  const notes: string[] = [];
  let names = [...staying, 'c'];
  let pausedMs = 0;
  const guest = {
    host: { name: 'a' },
    members: async () => names.map((name) => ({ name })),
    instances: async () => names.map((node) => ({ node })),
    async invoke(_service: string, method: string, _input: unknown, { node }: { node: string }): Promise<unknown> {
      if (method === 'drain') names = [...staying];
      const unsettled = node === 'a' && pausedMs < copyingMs ? ['slots of devices are being copied'] : [];
      return { storage: 'folder', unsettled };
    },
  };
  const pause = async (durationMs: number): Promise<void> => void (pausedMs += durationMs);
  const terminal = { note: (text: string) => notes.push(text) };
  await drainNode(
    { guest, terminal, pause, print: () => undefined, timeoutMs: 2000 } as unknown as GuestCommandRuntime,
    'c',
    0,
  );
  return notes;
}

describe('the drain command, after the node has stopped,', () => {
  it('reports what the other nodes are still missing', async () => {
    const notes = await drainWhileCopying(['a', 'b'], Infinity);
    assert.match(notes.join(), /^c has stopped, but on a slots of devices are being copied: keep its data directory/);
  });

  it('reports nothing if they catch up soon, or if only one is left', async () => {
    assert.deepEqual(await drainWhileCopying(['a', 'b'], 2000), []);
    assert.deepEqual(await drainWhileCopying(['a'], Infinity), []);
  });
});
