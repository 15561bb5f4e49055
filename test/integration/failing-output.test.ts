import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  appendFileSync,
  closeSync,
  existsSync,
  openSync,
  readFileSync,
  rmSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { freePort } from '../../bench/harness/ports.ts';
import { initProject } from '../../src/cli/project/init-project.ts';
import { skipBecause, skipWithout } from '../servers/needs.ts';
import { buildTimeoutMs, builtCommand, createModuleFolder } from './built-package.ts';
import { drawLabel, eventually } from './process-fixture.ts';
import { OwnPorts } from './project/own-ports.ts';

/** The limit for the size of a file, which stands in for a full disk. A shell counts it in blocks of 512 or 1,024 bytes. */
const fileBlocksMax = 2 ** 18;

/** Prints in each period, and counts the periods in a file. So a test sees that the process runs while it has no output. */
const ticking = `
import { appendFileSync } from 'node:fs';
export function tick(print) {
  let count = 0;
  setInterval(() => {
    print('tick ' + (count += 1));
    appendFileSync('ticks', '.');
  }, 20).unref();
}
`;
const logging = `
import { tick } from './ticking.mjs';
export const start = (node) => tick((text) => node.parts.logger.error(text, {}));
`;

/** Prints 100 kB in each period, through the log and through `console`. */
const flooding = `
import { tick } from './ticking.mjs';
export const start = (node) => tick((text) => {
  for (let line = 0; line < 50; line += 1) console.log(text.padEnd(1999, '.'));
  node.parts.logger.error(text, {});
});
`;

function nodeWords(module: string, flags: readonly string[] = []): readonly string[] {
  const words = ['node', '--name', 'a', '--label', drawLabel(), '--listen', '127.0.0.1:0', '--load', `./${module}`];
  return [builtCommand(), ...words, ...flags];
}

describe('an output that fails', function suite() {
  this.timeout(buildTimeoutMs);
  let folder: string;
  let child: ChildProcess;
  let exit: Promise<unknown>;
  const inFolder = (name: string): string => join(folder, name);
  const read = (name: string): string => (existsSync(inFolder(name)) ? readFileSync(inFolder(name), 'utf8') : '');
  const isRunning = (): boolean => child.exitCode === null && child.signalCode === null;

  before(function needsShell() {
    if (process.platform === 'win32') skipBecause(this, 'Windows has no ulimit');
  });
  beforeEach(() => {
    folder = createModuleFolder();
    writeFileSync(inFolder('ticking.mjs'), ticking);
    writeFileSync(inFolder('logging.mjs'), logging);
    writeFileSync(inFolder('flooding.mjs'), flooding);
  });
  afterEach(async () => {
    child.kill('SIGTERM');
    await exit;
    rmSync(folder, { recursive: true });
  });

  /** Starts Node.js with both outputs at a file that takes no more bytes, or at pipes without a reader. */
  function start(fault: 'full disk' | 'closed pipe', args: readonly string[]): void {
    const log = openSync(inFolder('log'), 'a');
    // The file is sparse, so it takes no space.
    truncateSync(inFolder('log'), fileBlocksMax * 1024);
    const output = fault === 'full disk' ? log : 'pipe';
    const script = `ulimit -f ${fileBlocksMax} && exec "$@"`;
    child = spawn('sh', ['-c', script, 'sh', process.execPath, ...args], {
      cwd: folder,
      stdio: ['ignore', output, output],
    });
    exit = once(child, 'exit');
    closeSync(log);
    child.stdout?.destroy();
    child.stderr?.destroy();
  }

  async function assertSoon(what: string, condition: () => boolean): Promise<void> {
    await eventually(what, () => !isRunning() || condition(), 60_000);
    assert.ok(isRunning(), `the process has ended with ${child.exitCode} before ${what}`);
  }

  async function assertSurvives(fault: 'full disk' | 'closed pipe'): Promise<void> {
    await assertSoon('ten lost lines', () => read('ticks').length >= 10);
    if (fault === 'closed pipe') return;
    truncateSync(inFolder('log'));
    await assertSoon('a new line', () => /tick \d+/.test(read('log')));
    await assertSoon('a report of the loss', () => read('log').includes('lines were dropped'));
  }

  for (const fault of ['full disk', 'closed pipe'] as const) {
    for (const flags of [[], ['--processes', '2']]) {
      it(`does not end ${['scalebus node', ...flags].join(' ')}: ${fault}`, async () => {
        start(fault, nodeWords('logging.mjs', flags));
        await assertSurvives(fault);
        child.kill('SIGTERM');
        assert.deepEqual(await exit, [0, null]);
        if (fault === 'full disk') assert.match(read('log'), /^stopped a/m);
      });
    }

    for (const logger of ['undefined', 'new JsonLogger()']) {
      it(`does not end a program whose logger is ${logger}: ${fault}`, async () => {
        const program = `
          import { createNode, JsonLogger } from 'scalebus';
          import { start } from './logging.mjs';
          const node = createNode({ port: 0, seeds: [], logger: ${logger} });
          await node.start();
          start(node);`;
        writeFileSync(inFolder('program.mjs'), program);
        start(fault, ['program.mjs']);
        await assertSurvives(fault);
      });
    }
  }

  /** Starts a process whose outputs nobody reads until the test does. */
  function startUnread(command: string, args: readonly string[]): { readonly text: string } {
    const output = { text: '' };
    child = spawn(command, args, { cwd: folder, stdio: ['pipe', 'pipe', 'pipe'] });
    exit = once(child, 'exit');
    for (const pipe of [child.stdout, child.stderr]) {
      pipe?.pause().on('data', (chunk) => (output.text += String(chunk)));
    }
    return output;
  }

  /** Waits for several times as much output as the queue of a process and the buffers of the system hold. */
  const assertFloods = (): Promise<void> => assertSoon('6 MB of output', () => read('ticks').length >= 60);

  for (const flags of [[], ['--processes', '2']]) {
    const command = ['scalebus node', ...flags].join(' ');

    it(`does not block ${command} or its exit if the reader has stopped`, async () => {
      // Node.js makes a pipe blocking for all its users when it passes it to a child.
      const spawning = `(await import('node:child_process')).spawnSync('true', { stdio: 'inherit' });`;
      appendFileSync(inFolder('flooding.mjs'), spawning);
      startUnread(process.execPath, nodeWords('flooding.mjs', flags));
      await assertFloods();
      child.kill('SIGTERM');
      assert.deepEqual(await exit, [0, null]);
    });

    it(`ends ${command} with the reason if a module fails, even if it has left a timer`, async () => {
      writeFileSync(inFolder('bad.mjs'), `setInterval(() => undefined, 1000); throw new Error('no such table');`);
      const output = startUnread(process.execPath, nodeWords('bad.mjs', flags));
      for (const pipe of [child.stdout, child.stderr]) pipe?.resume();
      assert.deepEqual(await once(child, 'close'), [2, null]);
      assert.equal(output.text.match(/^scalebus: .*no such table/gm)?.length, 1, output.text);
    });
  }

  it('counts and reports the lines that a stopped reader has missed', async () => {
    const http = `127.0.0.1:${await freePort()}`;
    const output = startUnread(
      process.execPath,
      nodeWords('flooding.mjs', ['--http', http, '--http-user', 'anna=sailing']),
    );
    await assertFloods();
    for (const pipe of [child.stdout, child.stderr]) pipe?.resume();
    await assertSoon('a report of the loss', () => /lines were dropped.* lines=\d+/.test(output.text));
    const metrics = await (
      await fetch(`http://${http}/metrics`, { headers: { authorization: `Basic ${btoa('anna:sailing')}` } })
    ).text();
    assert.match(metrics, /^scalebus_output_dropped_lines_total [1-9]\d+$/m);
  });

  it('does not block scalebus node if its terminal has stopped', async function terminal() {
    // The terminal stops when its buffers are full, as it does with a stalled SSH connection.
    const inTerminal = `import os, pty, sys
for descriptor in pty.openpty(): os.set_inheritable(descriptor, True)
for output in (1, 2): os.dup2(descriptor, output)
os.execv(sys.argv[1], sys.argv[1:])`;
    skipWithout(this, ['python3', '--version']);
    startUnread('python3', ['-c', inTerminal, process.execPath, ...nodeWords('flooding.mjs')]);
    await assertFloods();
    child.kill('SIGTERM');
    assert.deepEqual(await exit, [0, null]);
  });

  it('does not end scalebus dev', async () => {
    initProject(folder, 1);
    (await OwnPorts.draw([7700, 7780, 1883])).inFile(inFolder('node.yaml'));
    // The command passes the lines of its nodes on, each to the same output.
    const talking = `(await import('../ticking.mjs')).tick((text) => (console.log(text), console.error(text)));\n`;
    appendFileSync(inFolder('services/boilers.mjs'), talking);
    start('full disk', [builtCommand(), 'dev']);
    await assertSurvives('full disk');
    await assertSoon('the end of the start', () => read('log').includes('Ctrl-C stops'));
  });

  it('ends a client command with exit code 1 if the disk is full', async () => {
    start('full disk', [builtCommand(), 'protocol', 'show', 'tasmota']);
    assert.deepEqual(await exit, [1, null]);
  });

  it('ends a client command with exit code 0, as in scalebus sub | head', async () => {
    const program = `
      import { spawn } from 'node:child_process';
      import { createNode } from 'scalebus';
      const node = createNode({ host: '127.0.0.1', port: 0, seeds: [] });
      await node.start();
      setInterval(() => node.bus.publish('/tick', 1), 20);
      const words = [process.argv[2], 'sub', '/tick', '--node', node.address];
      spawn(process.execPath, words, { stdio: ['ignore', 'inherit', 'ignore'] }).on('exit', (code) => process.exit(code ?? 1));`;
    writeFileSync(inFolder('program.mjs'), program);
    start('closed pipe', ['program.mjs', builtCommand()]);
    assert.deepEqual(await exit, [0, null]);
  });
});
