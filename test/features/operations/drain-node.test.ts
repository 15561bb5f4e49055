import assert from 'node:assert/strict';
import { setImmediate } from 'node:timers/promises';
import { ClusterError, type ErrorCode } from '../../../src/base/errors.ts';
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
    await assert.rejects(drainNode(work, 'b', 0), /cannot be reached, or its release has no drain/);
    assert.deepEqual(seen, { pausedMs: 2000, isDrained: false });
  });
});

/** Answers as the nodes `a` and `b` of 0.2.0 do. Each leads a partition of the stream `s`, and that of `b` has the given follower. */
function createOldCluster(follower: string | undefined, failures: ErrorCode[] = []) {
  const requests: unknown[] = [];
  const definition = { copies: 2 };
  const partitions = [
    { name: 's.part-0', home: 'a', copy: 'b', definition },
    { name: 's.part-1', home: 'b', copy: follower, definition },
  ];
  const guest = {
    host: { name: 'a' },
    members: async () => (requests.length > 0 ? ['a'] : ['a', 'b']).map((name) => ({ name, status: 'alive' })),
    instances: async () => [{ node: 'a' }, { node: 'b' }],
    async invoke(_service: string, method: string, input: unknown, { node }: { node: string }): Promise<unknown> {
      const failure = failures.shift();
      if (failure !== undefined) throw new ClusterError(failure, 'as planned');
      if (method === 'list') return [{ name: 's', home: 'a', definition, partitions }];
      if (method === 'drain') return requests.push(input);
      return { storage: 'folder', unsettled: node === 'a' ? ['stream s lacks an in-sync replica'] : [] };
    },
  };
  const work = {
    guest,
    terminal: { note: () => undefined },
    pause: setImmediate,
    print: () => undefined,
    timeoutMs: 2000,
  } as unknown as GuestCommandRuntime;
  return { requests, work };
}

describe('the drain command, for a 0.2.0 node in a cluster with partitions,', () => {
  it('checks the replicas itself, and lets the node skip its check', async () => {
    const { requests, work } = createOldCluster('a');
    await drainNode(work, 'b', 60_000);
    assert.deepEqual(requests, [{ waitMs: 0 }]);
  });

  it('retries a busy node, and leaves the checks to the node if its login is not authorized for them', async () => {
    for (const [failure, waitMs] of [
      ['deadline-exceeded', 0],
      ['unauthorized', 60_000],
    ] as const) {
      const { requests, work } = createOldCluster('a', [failure]);
      await drainNode(work, 'b', 60_000);
      assert.deepEqual(requests, [{ waitMs }]);
    }
  });

  it('keeps the node running while a partition is missing a replica that no node reports', async () => {
    const { requests, work } = createOldCluster(undefined);
    await assert.rejects(
      drainNode(work, 'b', 1),
      /b keeps running, because on b stream s\.part-1 lacks an in-sync replica$/,
    );
    assert.deepEqual(requests, []);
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
      return { storage: 'folder', checksPartitions: true, unsettled };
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
