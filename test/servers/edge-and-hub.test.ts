/** Types the commands of examples/edge-and-hub. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { cpSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { readNamedBlock } from '../docs/snippets.ts';
import { buildTimeoutMs, builtCommand, createModuleFolder } from '../integration/built-package.ts';
import { eventually, Program } from '../integration/process-fixture.ts';
import { OwnPorts } from '../integration/project/own-ports.ts';
import { skipWithout } from './needs.ts';

const example = 'examples/edge-and-hub';

describe('the example of an edge and its hub', function edgeAndHub() {
  this.timeout(buildTimeoutMs);
  const programs: Program[] = [];
  let folder: string | undefined;

  after(async () => {
    for (const program of programs) if (program.isRunning) program.kill('SIGKILL');
    await Promise.all(programs.map((program) => program.exit()));
    if (folder !== undefined) rmSync(folder, { recursive: true });
  });

  it('sends a command to an edge device, and receives what was reported while the hub was down', async function run() {
    skipWithout(this, ['which', 'mosquitto_pub']);
    const cwd = (folder = createModuleFolder());
    cpSync(example, cwd, { recursive: true });
    const ports = await OwnPorts.draw([7700, 7800, 1883]);
    for (const file of ['hub.yaml', 'edge.yaml']) ports.inFile(join(cwd, file));
    const block = (name: string): string => ports.inText(readNamedBlock(`${example}/README.md`, name));
    const variables = execFileSync('sh', ['-c', `${block('secrets')}\nenv`], { encoding: 'utf8' });
    const env = Object.fromEntries(
      Array.from(variables.matchAll(/^(HUB_\w+|HALL1_\w+)=(.*)$/gm), ([, name = '', value = '']) => [name, value]),
    );
    const start = (name: string): Program => {
      const line = block(name).replace('npx scalebus', `node '${builtCommand()}'`).replace(/ &$/, '');
      const program = new Program(name, [line], { cwd, env, terminal: true });
      programs.push(program);
      return program;
    };
    const prints = async (name: string, pattern: RegExp): Promise<boolean> => {
      const program = start(name);
      return (await program.exit()) === 0 && pattern.test(program.out);
    };

    const [hub, edge] = [start('hub'), start('edge')];
    await Promise.all([hub.until(/^node hub/m), edge.until(/^mqtt /m)]);
    start('devices');
    await eventually('a reply of the device', () => prints('command', /^(true|false)$/m), 60_000);
    hub.kill('SIGTERM');
    await hub.exit();
    assert.equal(await start('report').exit(), 0);
    await start('hub').until(/^node hub/m);
    await eventually('the reading at the hub', () => prints('readings', /71\.5/), 60_000);
  });
});
