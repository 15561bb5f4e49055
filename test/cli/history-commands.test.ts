import assert from 'node:assert/strict';
import { createProgram } from '../../src/cli/commands.js';
import { concernsOf } from '../../src/host/concerns.js';
import { createNode } from '../../src/node/create-node.js';
import { KeptTerminal, makeCommandLine } from './cli-fixture.js';

describe('the commands for a history', () => {
  it('wait long for a compaction, unless --timeout says less', async () => {
    const { guest, run } = makeCommandLine();
    const timeoutsMs: unknown[] = [];
    guest.invoke = async (_service, _method, _input, options) => {
      timeoutsMs.push(options?.timeoutMs);
      return [];
    };
    assert.deepEqual([await run('readings', 'compact'), await run('readings', 'compact', '--timeout', '5s')], [0, 0]);
    assert.deepEqual(timeoutsMs, [600_000, 5000]);
  });

  it('name a concern in status, also without a registry @slow', async () => {
    const node = createNode({ name: 'hall', port: 0, seeds: [], logger: false });
    await node.start();
    try {
      concernsOf(node).raise({ kind: 'at-risk', subject: 'the inbox', message: 'It is full.', remedy: 'Raise it.' });
      const terminal = new KeptTerminal();
      assert.equal(await createProgram(terminal).run(['status', '--node', node.address]), 3);
      assert.match(
        terminal.notes.join('\n'),
        /^hall:\n {2}the inbox at-risk: It is full.\n {4}Raise it.\n.*a registry/,
      );
    } finally {
      await node.stop();
    }
  }).timeout(60_000);
});
