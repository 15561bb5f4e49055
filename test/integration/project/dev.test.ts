/** What `scalebus dev` does beside the way of the tutorial, which test/package follows. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { initProject } from '../../../src/cli/project/init-project.ts';
import { buildTimeoutMs, builtCommand, createModuleFolder } from '../built-package.ts';
import { eventually, Program } from '../process-fixture.ts';
import { OwnPorts } from './own-ports.ts';

describe('scalebus dev', function dev() {
  this.timeout(buildTimeoutMs);
  let folder: string;
  let ports: OwnPorts;
  let program: Program;
  const start = (): Program => (program = new Program('dev', [builtCommand(), 'dev'], { cwd: folder }));
  const read = (path: string): string => readFileSync(join(folder, path), 'utf8');

  /** As editors do that write a new file and rename it. Resolves when the output that follows has the pattern. */
  async function save(path: string, text: string | undefined, pattern: RegExp): Promise<void> {
    const [out, errors] = [program.out.length, program.errors.length];
    if (text === undefined) rmSync(join(folder, path));
    else {
      writeFileSync(join(folder, 'draft'), text);
      renameSync(join(folder, 'draft'), join(folder, path));
    }
    const printed = (): string => program.out.slice(out) + program.errors.slice(errors);
    await eventually(String(pattern), () => pattern.test(printed()), 60_000).catch((cause: unknown) => {
      throw new Error(printed(), { cause });
    });
  }

  async function ask(path: string): Promise<string> {
    const authorization = `Basic ${btoa(`admin:${read('secrets/admin-password').trim()}`)}`;
    const answer = await fetch(ports.inText(`http://127.0.0.1:7780/api/${path}`), { headers: { authorization } });
    assert.equal(answer.status, 200);
    return answer.text();
  }

  const nodePids = (): number[] => Array.from(program.out.matchAll(/runs as process (\d+)/g), ([, pid]) => Number(pid));

  before(async () => {
    folder = createModuleFolder();
    ports = await OwnPorts.draw([7700, 7780, 1883]);
  });
  after(async () => {
    if (program.isRunning) program.kill('SIGTERM');
    await program.exit(60_000);
    rmSync(folder, { recursive: true });
  });

  it('suggests init in a directory without a project', async () => {
    assert.equal(await start().exit(), 2);
    assert.match(program.errors, /run scalebus init first/);
    initProject(folder, 1);
    ports.inFile(join(folder, 'node.yaml'));
  });

  it('reports a port in use and the file that sets it, and starts nothing', async () => {
    const port = Number(ports.inText(':1883').slice(1));
    const other = createServer().listen(port, '127.0.0.1');
    await once(other, 'listening');
    try {
      assert.equal(await start().exit(), 5);
    } finally {
      other.close();
    }
    assert.ok(program.errors.includes(`127.0.0.1:${port} (mqtt in node.yaml) is taken`), program.errors);
    assert.equal(program.out, '');
  });

  it('starts without a warning, and prints no secret', async () => {
    await start().until(/Ctrl-C stops/, 0, 120_000);
    assert.equal(program.errors, '');
    assert.doesNotMatch(program.out, /[\da-f]{24}/);
  });

  it('shows an error in a resource, keeps the old one running, and applies the fix', async () => {
    const rule = read('resources/too-hot.yaml');
    await save('resources/too-hot.yaml', rule.replace('severity', 'severty'), /too-hot\.yaml:12:3: [^]*run on/);
    assert.match(await ask('resources?filter=rule'), /severity: major/);
    await save('resources/too-hot.yaml', rule.replace('major', 'minor'), /revision 2\n/);
    assert.match(await ask('resources?filter=rule'), /severity: minor/);
  });

  it('keeps the resource of a deleted file, and says how to delete it', async () => {
    await save('resources/too-hot.yaml', undefined, /in no file.* scalebus delete rule\/too-hot/);
    assert.match(await ask('resources?filter=rule'), /too-hot/);
  });

  it('reloads the simulation when its file changes', async () => {
    const simulation = read('simulation.mjs');
    await save('simulation.mjs', simulation.replace("'boiler'", "'pump'"), /has no product pump/);
    await save('simulation.mjs', simulation.replace('count: 5', 'count: 6'), /6 simulated devices of boiler/);
  });

  it('keeps the node running after an error in its config or service, and restarts it after the fix', async () => {
    const [config, service] = [read('node.yaml'), read('services/boilers.mjs')];
    await save('services/boilers.mjs', `${service}oops(`, /boilers\.mjs cannot be loaded[^]*run on/);
    await save('node.yaml', `${config}nmae: x\n`, /node\.yaml:\d+:1: [^]*run on/);
    // The timer would keep a process alive whose node has stopped.
    const talking = `${service}console.log('new code');\nsetInterval(() => undefined, 1000);\n`;
    await save('services/boilers.mjs', talking, /node\.yaml:\d+:1: [^]*run on/);
    assert.equal(nodePids().length, 1);
    await ask('members');
    await save('node.yaml', `${config}tags: { hall: north }\n`, /\[main\] new code[^]*runs as process/);
    assert.match(await ask('members'), /north/);
  });

  it('reports that no node runs if a service passes the check but fails at startup', async () => {
    const service = read('services/boilers.mjs');
    const broken = `${service}if (process.argv[2] === 'node') throw new Error('oops');\n`;
    await save('services/boilers.mjs', broken, /has not started.*\nNo node runs\. Save/);
    await save('services/boilers.mjs', service, /runs as process/);
    assert.doesNotMatch(program.errors, /waiting for the cluster: no node runs/);
  });

  it('leaves no node behind when it is killed', async () => {
    const pid = nodePids().at(-1) ?? 0;
    assert.ok(isRunning(pid));
    program.kill('SIGKILL');
    await eventually('the end of the node', () => !nodePids().some(isRunning), 60_000);
  });

  it('ignores the variables of another cluster, and names them', async () => {
    const env = {
      SCALEBUS_NAME: 'other',
      SCALEBUS_DATA_KEY: 'ab'.repeat(32),
      SCALEBUS_KEY: 'the key of another cluster',
    };
    program = new Program('dev', [builtCommand(), 'dev'], { cwd: folder, env });
    await program.until(/node main runs[^]*Ctrl-C stops/, 0, 120_000);
    assert.match(program.errors, /ignores SCALEBUS_DATA_KEY, SCALEBUS_KEY, SCALEBUS_NAME\n/);
    program.kill('SIGINT');
    assert.equal(await program.exit(60_000), 0, program.errors);
  });

  it('shuts down gracefully when its parent process exits, as npx does on SIGTERM', async () => {
    const parent = `require('node:child_process').spawn(process.execPath, process.argv.slice(1), { stdio: 'inherit' })`;
    program = new Program('parent', ['-e', parent, builtCommand(), 'dev'], { cwd: folder });
    await program.until(/Ctrl-C stops/, 0, 120_000);
    program.kill('SIGTERM');
    await program.exit(60_000);
    assert.match(program.out, /has started this command has ended[^]*\nstopped\n/);
    assert.ok(!nodePids().some(isRunning));
  });
});

/** A process without a parent can stay in the list as a zombie. */
function isRunning(pid: number): boolean {
  return /^\s*[^Z\s]/.test(spawnSync('ps', ['-o', 'stat=', '-p', String(pid)], { encoding: 'utf8' }).stdout);
}
