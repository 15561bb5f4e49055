/** The first example of the guide, with real processes. */
import assert from 'node:assert/strict';
import { stripVTControlCharacters } from 'node:util';
import { createProgram } from '../../src/cli/commands.ts';
import { KeptTerminal } from '../cli/cli-fixture.ts';
import { lineToPattern } from '../docs/run-snippets.ts';
import { readNamedBlock } from '../docs/snippets.ts';
import { joinTimeoutMs } from '../patient-join.ts';
import { eventually, Programs } from './process-fixture.ts';

const [code = '', first = '', printed = '', second = ''] = ['orders', 'pay', 'paid', 'pay-again'].map((name) =>
  readNamedBlock('docs/guide/objects.md', name),
);

/** Runs the commands at one node, and returns what they print. */
async function type(commands: string, address: string): Promise<string> {
  const terminal = new KeptTerminal();
  for (const line of commands.split('\n')) {
    await createProgram(terminal).run([...line.split(' ').slice(2), '--node', address, '--timeout', '60000']);
  }
  return stripVTControlCharacters([...terminal.lines, ...terminal.notes].join('\n'));
}

describe('the guide to keyed objects', function () {
  this.timeout(240_000);
  let programs: Programs;
  before(() => void (programs = new Programs()));
  after(() => programs.stop());

  async function start(name: string, seeds: readonly string[]) {
    const options = `port: 0, seeds: ${JSON.stringify(seeds)}, joinTimeoutMs: ${joinTimeoutMs}`;
    const own = code.replace("process.argv[2] ?? 'a'", `'${name}', ${options}`);
    const program = programs.run(name, `${own}\nconsole.log('at', node.address);`);
    const [, address = ''] = await program.until(/^at (\S+)\n/m, 0, 90_000);
    return { program, address };
  }

  it('continues an order with its state after its owner was killed', async () => {
    const a = await start('a', []);
    const b = await start('b', [a.address]);
    const calm = /^(order on [ab]: 0 stored, 0 loaded; owns 1\d\d of 256 slots; copies 1\d\d\n?){2}$/;
    await eventually(
      'both nodes have their slots',
      async () => calm.test(await type('npx scalebus objects ls', a.address)),
      90_000,
    );
    const shown = await type(first, a.address);
    for (const line of printed.split('\n')) assert.match(shown, lineToPattern(line));
    assert.match(await type('npx scalebus objects info oder', a.address), /no node defines the object type oder/);
    const [owner, other, name] = /^owner +a\ncopy +b$/m.test(shown) ? [a, b, 'b'] : [b, a, 'a'];
    owner.program.kill('SIGKILL');
    await owner.program.exit();
    assert.equal(await type(second, other.address), `{"paid":42,"node":"${name}"}`);
  });
});
