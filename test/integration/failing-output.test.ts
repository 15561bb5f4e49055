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
import { initProject } from '../../src/cli/project/init-project.js';
import { skipBecause } from '../servers/needs.js';
import { buildTimeoutMs, builtCommand, createModuleFolder } from './built-package.js';
import { drawLabel, eventually } from './process-fixture.js';
import { OwnPorts } from './project/own-ports.js';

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
  }

  for (const fault of ['full disk', 'closed pipe'] as const) {
    for (const flags of [[], ['--processes', '2']]) {
      it(`does not end ${['scalebus node', ...flags].join(' ')}: ${fault}`, async () => {
        const words = [
          'node',
          '--name',
          'a',
          '--label',
          drawLabel(),
          '--listen',
          '127.0.0.1:0',
          '--load',
          './logging.mjs',
        ];
        start(fault, [builtCommand(), ...words, ...flags]);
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
