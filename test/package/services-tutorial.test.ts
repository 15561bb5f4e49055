/** The tutorial with the installed package: its files, its commands, and all that it says they print. */
import assert from 'node:assert/strict';
import { guestContract } from '../../src/node/guests/guest-contract.ts';
import { withLabel } from '../docs/run-snippets.ts';
import { findAllBlocks, readNamedBlock } from '../docs/snippets.ts';
import { drawLabel, type Program } from '../integration/process-fixture.ts';
import { joinTimeoutMs } from '../patient-join.ts';
import { installedFolder, installTimeoutMs, type UserFolder } from './user-folder.ts';

const page = 'docs/tutorials/services-and-events.md';
const startTimeoutMs = 60_000;
/** `start()` waits only a short time for the tables of the other nodes, which is too little on a busy machine. */
const untilTablesAreKnown = `
while (node.rpc.instances('${guestContract.name}').length < node.members().length) {
  await new Promise((resolve) => setTimeout(resolve, 20));
}`;

describe('the tutorial "Services and events"', function tutorial() {
  this.timeout(installTimeoutMs);
  let folder: UserFolder;

  before(async () => {
    folder = await installedFolder();
    await folder.isolate();
    const label = drawLabel();
    for (const { name, text } of findAllBlocks(page)) {
      if (name?.endsWith('.mts') !== true) continue;
      // Only the first node has nobody to wait for.
      const patience = name === 'warehouse.mts' ? '' : ` joinTimeoutMs: ${joinTimeoutMs},`;
      const code = withLabel(text, label).replace('createNode({', `$&${patience}`);
      folder.write(name, code.replace('await node.start();', `$&${untilTablesAreKnown}`));
    }
  });
  after(() => folder.stop());

  const commandOf = (step: string): string => readNamedBlock(page, step).replace(/^node /m, 'exec node ');

  async function start(step: string): Promise<Program> {
    const program = folder.start(commandOf(step));
    await program.until(/\n/, 0, startTimeoutMs);
    assert.equal(program.out, `${readNamedBlock(page, `${step}-output`)}\n`);
    return program;
  }

  async function order(step: string): Promise<void> {
    assert.equal(await folder.type(commandOf(step)), `${readNamedBlock(page, `${step}-output`)}\n`);
  }

  async function interrupt(program: Program): Promise<void> {
    program.kill('SIGINT');
    assert.equal(await program.exit(), 0, program.errors);
    assert.equal(program.errors, '');
  }

  it('works step by step', async () => {
    const warehouse = await start('warehouse');
    await order('first-order');
    await order('large-order');

    const screen = await start('screen');
    await order('shown-order');
    const [, shown] = await screen.until(/\n(.+)\n/);
    assert.equal(shown, readNamedBlock(page, 'screen-shows'));
    await interrupt(screen);

    const ledger = await start('ledger');
    await order('recorded-order');
    await interrupt(await start('billing'));
    await order('missed-order');
    const billing = await start('billing-again');
    for (const program of [billing, ledger, warehouse]) await interrupt(program);
  });

  it('finds the double charge, and nothing after the fix', async () => {
    const command = `${commandOf('explore')} 2>&1`;
    const story = readNamedBlock(page, 'explore-output');
    const [title = '', replay = ''] = [story.split('\n')[0], story.split('\n').at(-1)];
    // The times and the numbers of seeds and steps move with each change of the protocols.
    const printed = await folder.type(`(${command}) || true`);
    assert.ok(printed.includes(title), printed);
    assert.match(printed, /bank\.charge\('\/order\/\d\/placed'\) is done.* {2}\(charging\.mts:11\)/);
    assert.match(replay, /^ {2}replay: 'seed /);

    const mended = readNamedBlock(page, 'charging.mts').replace(/^.*await bank.*$/m, readNamedBlock(page, 'mended'));
    folder.write('charging.mts', mended);
    assert.match(await folder.type(command), /pass 1\n. fail 0/);
  });
});
