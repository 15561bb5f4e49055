import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { withPatientJoin } from '../docs/run-snippets.ts';
import { readNamedBlock } from '../docs/snippets.ts';
import { drawLabel, type Program, Programs, rootFolder } from './process-fixture.ts';

const readBlock = (name: string): string => readNamedBlock('docs/guide/devices.md', name);
const readLines = (name: string): string[] => readBlock(name).split('\n');

/** Does what the guide says, in its order: every command line, the device, the rule, and what they print. */
describe('the guide to connecting devices, word for word', function guide() {
  this.timeout(120_000);
  const env: Record<string, string> = { SCALEBUS_LABEL: drawLabel() };
  const folder = mkdtempSync(join(rootFolder, 'test', 'programs-'));
  const programs = new Programs();
  const commands = new Set(['start', 'look', 'wrong-command', 'run-rule'].flatMap(readLines));

  after(async () => {
    await programs.stop();
    rmSync(folder, { recursive: true });
  });

  it('shows an alarm, a reply and a fan that is on', async () => {
    writeFileSync(join(folder, 'boiler.yaml'), readBlock('product'));
    const gateway = run(readBlock('start'), '127.0.0.1:0');
    const [, node = ''] = await gateway.until(/^node gateway (\S+)$/m);
    const [, address = ''] = await gateway.until(/^mqtt (\S+)$/m);
    Object.assign(env, { SCALEBUS_NODE: node, SCALEBUS_SEEDS: node });
    const code = readBlock('device');
    // Faster than in the guide.
    const boiler = programs.run('boiler', code.replace('127.0.0.1:1883', address).replace(', 1000)', ', 100)'));
    const [first = '', second = ''] = readLines('seen');
    const reports = run("npx scalebus sub '/device/**' --count 2");
    assert.equal(await reports.exit(), 0, reports.errors);
    assert.match(reports.out, toPattern(second));
    const request = run(`npx scalebus request /device/boiler/b1/command/fan '{"on":false}'`);
    assert.equal(await request.exit(), 0, request.errors);
    assert.match(request.out, toPattern(first));
    const control = programs.run(
      'control',
      withPatientJoin(readBlock('control'), 1).replace(
        "name: 'control'",
        `$&, port: 0, label: '${env['SCALEBUS_LABEL']}', seeds: ['${node}']`,
      ),
    );
    await control.until(/^\{ fan: true \}$/m);
    control.kill('SIGINT');
    await control.exit();
    const wrong = run(readBlock('wrong-command'));
    assert.notEqual(await wrong.exit(), 0);
    assert.match(wrong.errors, /maybe/);
    const watch = run("npx scalebus sub '/alarm/*' '/answer/*'");
    writeFileSync(join(folder, 'cool.yaml'), readBlock('rule'));
    run('npx scalebus node --name rules --rule cool.yaml');
    for (const line of readLines('alarms')) {
      await watch.until(toPattern(line.replace(/"temperature":\d+/, '"temperature":...')));
    }
    await boiler.until(/^fan on$[^]*^fan on$/m);
    assert.equal(gateway.errors, '');
  });

  /** Runs a command line of the guide, in a cluster of its own. */
  function run(line: string, mqtt?: string): Program {
    assert.ok(commands.has(line), `the guide has no line ${line}`);
    const words = Array.from(line.matchAll(/'([^']*)'|\S+/g), ([word, quoted]) => quoted ?? word);
    const args = words.slice(2).map((word) => {
      if (word === '127.0.0.1:1883') return mqtt ?? word;
      return word.endsWith('.yaml') ? join(folder, word) : word;
    });
    return programs.runCommand(line, args, env);
  }
});

/** A line of the guide, in which `...` stands for anything. */
function toPattern(line: string): RegExp {
  const parts = line.split('...').map((part) => part.replaceAll(/[\\^$.*+?()[\]{}|]/g, String.raw`\$&`));
  return new RegExp(`^${parts.join('.*')}$`, 'm');
}
