import assert from 'node:assert/strict';
import { join } from 'node:path';
import { createCommandRuntime } from '../../../src/cli/command-work.ts';
import { ClusterError } from '../../../src/base/errors.ts';
import { sleep } from '../../../src/base/time/waiting.ts';
import { backUp } from '../../../src/features/operations/commands/back-up.ts';
import { type NodeCondition, operationsContract } from '../../../src/host/operations-service/operations-contract.ts';
import type { GuestNode, MemberView } from '../../../src/host/commands/guest-node.ts';
import { FakeGuest, KeptTerminal } from '../../cli/cli-fixture.ts';
import { makeFolder } from '../../io/storage/real-folder.ts';

/** What the node `a` knows of `b`. `starting`: only gossip names it. `unlinked`: its services are still known. */
type Stage = 'starting' | 'suspect' | 'unlinked' | 'stopping' | 'withdrawn' | 'frozen' | 'gone' | 'refusing' | 'ready';

const errors: Partial<Record<Stage, ClusterError>> = {
  unlinked: new ClusterError('unavailable', 'no link'),
  stopping: new ClusterError('not-executed', 'the node is stopping'),
  withdrawn: new ClusterError('not-found', 'no such service'),
  frozen: new ClusterError('deadline-exceeded', 'no answer in time'),
  refusing: new ClusterError('unauthorized', 'no right'),
};

const timeoutMs = 5000;

function toMember(name: string, status: string): MemberView {
  return { name, epoch: 1, address: `${name}:7700`, status, self: name === 'a' };
}

function makeGuest(
  readStage: () => Stage,
  wait: (durationMs: number) => Promise<void>,
  condition: Partial<NodeCondition>,
): GuestNode {
  const answers: Pick<GuestNode, 'members' | 'instances' | 'invoke'> = {
    members: async () => {
      const other = toMember('b', readStage() === 'suspect' ? 'suspect' : 'alive');
      return [toMember('a', 'alive'), ...(readStage() === 'gone' ? [] : [other])];
    },
    instances: async () => {
      const nodes = readStage() === 'starting' || readStage() === 'gone' ? ['a'] : ['a', 'b'];
      return nodes.map((node) => ({ service: operationsContract.description, node, epoch: 1, id: 'node', tags: {} }));
    },
    invoke: async (_service, method, _input, options) => {
      const error = options?.node === 'b' ? errors[readStage()] : undefined;
      if (error === errors.frozen) await wait(Number(options?.timeoutMs));
      if (error !== undefined) throw error;
      return method === 'condition' ? { storage: 'folder', slots: 0, ...condition } : [];
    },
  };
  return Object.assign(new FakeGuest(), answers);
}

/** Each pause of the command begins the next stage, and the last one stays. */
async function runBackup(
  terminal: KeptTerminal,
  stages: readonly Stage[],
  condition: Partial<NodeCondition> = {},
): Promise<void> {
  let pauses = 0;
  const wait = (durationMs: number): Promise<void> =>
    terminal.clock.settle(sleep(terminal.clock, durationMs), 2 * timeoutMs);
  const pause = (durationMs: number): Promise<void> => {
    pauses += 1;
    return wait(durationMs);
  };
  const guest = makeGuest(() => stages[pauses] ?? stages.at(-1) ?? 'ready', wait, condition);
  const work = createCommandRuntime(
    { terminal, connect: () => Promise.resolve(guest) },
    { timeoutMs, json: false },
    [],
  );
  const { path, remove } = makeFolder();
  try {
    await work.connect((connected) => backUp({ ...connected, pause }, join(path, 'monday')));
  } finally {
    remove();
  }
}

describe('the backup command', () => {
  for (const stage of ['starting', 'suspect', 'unlinked', 'stopping', 'withdrawn'] as const) {
    it(`waits for a member that is ${stage}`, async () => {
      const terminal = new KeptTerminal();
      await runBackup(terminal, [stage, stage, 'ready']);
      assert.deepEqual(terminal.lines, ['copied a: 0 bytes', 'copied b: 0 bytes']);
    });
  }

  for (const [stage, message] of [
    ['starting', /would be missing b: it is still starting/],
    ['suspect', /would be missing b: it is suspect/],
    ['unlinked', /would be missing b: it does not respond: no link/],
    ['frozen', /would be missing b: it does not respond: no answer in time/],
    ['gone', /would be missing b: it has left the cluster or failed/],
  ] as const) {
    it(`fails with the reason after its timeout if a member stays ${stage}`, async () => {
      const terminal = new KeptTerminal();
      const startedAt = terminal.clock.now();
      await assert.rejects(runBackup(terminal, ['suspect', stage]), { code: 'unavailable', message });
      assert.deepEqual([terminal.clock.now() - startedAt, terminal.lines], [timeoutMs, []]);
    });
  }

  it('reports a voter that is down, and fails without a majority', async () => {
    const [terminal, voters] = [new KeptTerminal(), ['a:7700', 'b:7700', 'c:7700']];
    await assert.rejects(runBackup(terminal, ['gone'], { voters }), /but is missing 2 of 3 voters \(b:7700, c:7700\)/);
    await assert.rejects(runBackup(terminal, ['gone'], { voters: [], needsVoters: true }), /is missing all voters/);
    await runBackup(terminal, ['ready'], { voters });
    assert.match(terminal.notes.join(), /is missing 1 of 3 voters \(c:7700\)/);
  });

  it('counts voters whose disks are full, because it copies them', async () => {
    const terminal = new KeptTerminal();
    await runBackup(terminal, ['ready'], { voters: [], votersOnFullDisk: ['a:7700', 'b:7700'], needsVoters: true });
    assert.deepEqual([terminal.lines.length, terminal.notes], [2, []]);
  });

  it('copies the rest and fails if a stream has no leader after its timeout', async () => {
    const terminal = new KeptTerminal();
    await assert.rejects(
      runBackup(terminal, ['gone'], { unserved: ['stream s (on b)'] }),
      /is written, but is missing stream s \(on b\)/,
    );
    assert.deepEqual(terminal.lines, ['copied a: 0 bytes']);
  });

  it('does not retry after a permanent error', async () => {
    await assert.rejects(runBackup(new KeptTerminal(), ['refusing', 'ready']), { code: 'unauthorized' });
  });
});
