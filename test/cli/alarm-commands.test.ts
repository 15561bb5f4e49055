import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir, userInfo } from 'node:os';
import { join } from 'node:path';
import { createProgram } from '../../src/cli/commands.ts';
import { createNode } from '../../src/node/create-node.ts';
import { startRules } from '../../src/features/rules/node-rules.ts';
import { KeptTerminal } from './cli-fixture.ts';

const rule = 'name: r\nfrom: /in/{id}\neach: id\nwith: { row: { table: t.csv, key: id } }\nalarm: { silent: 50ms }';

describe('scalebus alarm', () => {
  it('lists, acknowledges, mutes and clears the alarm of a device that was added to a table', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'scalebus-alarm-'));
    const node = createNode({ name: 'n', port: 0, seeds: [], logger: false });
    await node.start();
    const run = async (code: number, ...args: string[]): Promise<string> => {
      const terminal = new KeptTerminal();
      assert.equal(await createProgram(terminal).run(['alarm', ...args, '--node', node.address]), code);
      return [...terminal.lines, ...terminal.notes].join('\n');
    };
    try {
      writeFileSync(join(folder, 'r.yaml'), rule);
      assert.match(await run(3, 'ls'), /no node runs a rule with an alarm/);
      await assert.rejects(startRules(node, [join(folder, 'r.yaml')]), { code: 'invalid-options', message: /t\.csv/ });
      writeFileSync(join(folder, 't.csv'), 'id\n');
      await startRules(node, [join(folder, 'r.yaml')]);
      writeFileSync(join(folder, 't.csv'), 'id\nküche\n');
      await new Promise((resolve) => void node.bus.subscribe('/alarm/r/*', resolve));
      assert.match(await run(0, 'ls'), /küche {2}warning .*unseen/);
      assert.match(await run(0, 'ls', '--rule', 'r'), /küche/);
      assert.equal(await run(0, 'ls', '--rule', 'other'), 'no alarm is active');
      assert.match(await run(2, 'ls', 'r', '--rule', 'other'), /name one rule/);
      assert.match(await run(0, 'ack', 'r', 'küche', '--by', 'ann'), /seen by ann/);
      assert.match(await run(3, 'ack', 'r', 'hall'), /no alarm for the key hall/);
      const [id = ''] = /[\da-f]{12}/.exec(await run(0, 'mute', '--rule', 'r', '--for', '2h', '--note', 'pipes')) ?? [];
      assert.match(await run(0, 'mutes'), /rule r {2}from .* until .* pipes/);
      assert.match(await run(0, 'ls'), /muted until/);
      assert.match(await run(2, 'mute', '--rule', 'r', '--until', '5'), /--until needs a date/);
      await run(0, 'unmute', id);
      assert.equal(await run(0, 'mutes'), 'no alarm is muted');
      const cleared = await run(0, 'clear', 'r', 'küche', '--note', 'sold', '--json');
      assert.match(cleared, /"active":false.*"note":"sold"/);
      // The terminal has no variable USER.
      assert.ok(cleared.includes(`"by":${JSON.stringify(userInfo().username)}`), cleared);
      assert.equal(await run(0, 'ls', 'r'), 'no alarm is active');
    } finally {
      await node.stop();
      rmSync(folder, { recursive: true });
    }
  }).timeout(60_000);
});
