import assert from 'node:assert/strict';
import { createProgram } from '../../src/cli/commands.ts';
import { hostOf } from '../../src/host/host-of.ts';
import { healthOf } from '../../src/host/node-health.ts';
import { createNode } from '../../src/node/create-node.ts';
import { eventually } from '../integration/process-fixture.ts';
import { KeptTerminal } from './cli-fixture.ts';

describe('scalebus status without a registry', () => {
  it('shows each member with its warnings and notices, and what is still starting @slow', async function status() {
    this.timeout(30_000);
    const hall = createNode({ name: 'hall', port: 0, seeds: [], logger: false });
    await hall.start();
    const shop = createNode({ name: 'shop', port: 0, seeds: [hall.address], logger: false });
    const run = async (...flags: string[]) => {
      const terminal = new KeptTerminal();
      const exitCode = await createProgram(terminal).run(['status', '--node', hall.address, ...flags]);
      return { exitCode, text: [...terminal.lines, ...terminal.notes].join('\n') };
    };
    try {
      await shop.start();
      await eventually('the second member', () => hall.members().length === 2);
      healthOf(shop).addCheck(() => [
        { kind: 'notice', subject: 'the till', message: 'It is old.', remedy: 'Replace it.' },
      ]);
      healthOf(shop).raise({ kind: 'at-risk', subject: 'the inbox', message: 'It is full.', remedy: 'Raise it.' });
      const [plain, checked] = await Promise.all([run(), run('--check')]);
      assert.deepEqual([plain.exitCode, checked.exitCode], [0, 1]);
      assert.match(plain.text, /^hall: .*\nshop: .*\n {2}the inbox at-risk: It is full.\n {4}Raise it.$/m);
      assert.match(plain.text, /shop: the till/);

      hostOf(shop).startup.add('resources', new Promise(() => undefined));
      const starting = await run();
      assert.equal(starting.exitCode, 4);
      assert.match(starting.text, /^shop: starting.*\n.*resources is starting/m);
    } finally {
      await Promise.all([shop.stop(), hall.stop()]);
    }
  });
});
