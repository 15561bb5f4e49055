import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { mock } from 'node:test';
import { createProgram } from '../../src/cli/commands.ts';
import { terminalLogger } from '../../src/cli/terminal-logger.ts';
import { timeToText } from '../../src/base/date-text.ts';
import { auditOf } from '../../src/host/node-audit.ts';
import { createNode, JsonLogger } from '../../src/index.ts';
import { KeptTerminal } from '../cli/cli-fixture.ts';
import { readNamedBlock } from '../docs/snippets.ts';
import { Consoles } from './console/console-fixture.ts';
import { eventually } from './process-fixture.ts';

describe('the log of a node', function suite() {
  this.timeout(120_000);
  const consoles = new Consoles();
  afterEach(() => consoles.stop());

  /** Runs `scalebus node` with a broker, lets another node join, and stops it. */
  async function runNode(flags: readonly string[], env: Record<string, string> = {}): Promise<KeptTerminal> {
    const terminal = new KeptTerminal();
    Object.assign(terminal.env, env);
    const module = join(consoles.folder(), 'say.mjs');
    const calls = ['error', 'warn', 'info', 'debug'].map((level) => `node.parts.logger.${level}('mine', { n: 1 });`);
    writeFileSync(module, `export function start(node) { ${calls.join(' ')} }`);
    const words = ['node', '--name', 'a', '--listen', '127.0.0.1:0', '--mqtt', '127.0.0.1:0', '--load', module];
    const ended = createProgram(terminal).run([...words, ...flags]);
    try {
      await eventually('the broker', () => terminal.lines.some((line) => /^(?:\{"kind":")?mqtt/.test(line)));
      await consoles.startNode({ name: 'b', seeds: [/127\.0\.0\.1:\d+/.exec(terminal.lines[0] ?? '')?.[0] ?? ''] });
      await eventually('the other node', () => terminal.lines.some((line) => line.includes('joined')));
    } finally {
      terminal.abort.abort();
    }
    assert.equal(await ended, 0);
    return terminal;
  }
  const withoutPorts = (lines: readonly string[]): string[] =>
    lines.filter((line) => !line.includes('updated')).map((line) => line.replace(/127\.0\.0\.1:\d+/, 'ADDRESS'));
  const mine = ({ notes }: KeptTerminal): string[] => notes.filter((line) => line.includes('mine'));

  it('with --json has the lines and fields of earlier releases, followed by the time', async () => {
    const terminal = await runNode(['--json']);
    const time = `"time":"${timeToText(terminal.clock.wallMs())}"`;
    assert.deepEqual(withoutPorts(terminal.lines), [
      `{"kind":"node","name":"a","address":"ADDRESS",${time}}`,
      `{"kind":"members","names":["a"],${time}}`,
      `{"kind":"mqtt","address":"ADDRESS",${time}}`,
      `{"kind":"joined","name":"b","address":"ADDRESS",${time}}`,
      `{"kind":"stopped","name":"a",${time}}`,
    ]);
    assert.deepEqual(mine(terminal), [
      `{"kind":"error","text":"mine","n":1,"nodeName":"a",${time},"level":"error"}`,
      `{"kind":"warning","text":"mine","n":1,"nodeName":"a",${time},"level":"warn"}`,
    ]);
  });

  it('in text format has the lines that scripts wait for at every level, and a flag overrides a variable', async () => {
    const terminal = await runNode(['--log-level', 'error'], { SCALEBUS_LOG_LEVEL: 'debug' });
    const time = timeToText(terminal.clock.wallMs());
    const lines = ['node a ADDRESS', 'members a', 'mqtt ADDRESS', 'joined b ADDRESS', 'stopped a'];
    assert.deepEqual(withoutPorts(terminal.lines), lines);
    assert.deepEqual(terminal.notes, [`${time} error  mine  n=1`]);
  });

  it('omits audit entries, which go to standard output', () => {
    const terminal = new KeptTerminal();
    const logger = terminalLogger(terminal, false, 'info');
    for (const text of ['audit', 'mine']) logger.info(text, {});
    assert.deepEqual(terminal.notes, mine(terminal));
    assert.equal(terminal.notes.length, 1);
  });

  it('takes level and format from the config file', async () => {
    const file = join(consoles.folder(), 'node.yaml');
    writeFileSync(file, readNamedBlock('docs/guide/logs.md', 'logs.yaml'));
    const levels = mine(await runNode(['--config', file])).map((line) => JSON.parse(line).level);
    assert.deepEqual(levels, ['error', 'warn', 'info']);
  });

  it('ends with the exit code of the error, in the format that an environment variable sets', async () => {
    const { address } = await consoles.startNode();
    const terminal = new KeptTerminal();
    assert.equal(await createProgram(terminal).run(['node', '--log-level', 'loud']), 2);
    terminal.env['SCALEBUS_LOG_FORMAT'] = 'json';
    assert.equal(await createProgram(terminal).run(['node', '--listen', address]), 5);
    assert.equal(terminal.notes.length, 2);
    assert.match(terminal.notes[0] ?? '', /^scalebus: .*--log-level.*debug/);
    assert.match(terminal.notes[1] ?? '', /^\{"error":"[a-z-]+","message":/);
  });

  it('takes level and format from the options of a program, unless that has its own logger', () => {
    const { logger } = createNode({ name: 'a', logLevel: 'info', logFormat: 'json' }).parts;
    const write = mock.method(process.stderr, 'write', () => true);
    logger.info('a change');
    logger.debug('a detail');
    write.mock.restore();
    const lines = write.mock.calls.map((call) => String(call.arguments[0]).replace(/\d{4}-[^"]+Z/, 'TIME'));
    assert.deepEqual(lines, ['{"kind":"info","text":"a change","nodeName":"a","time":"TIME","level":"info"}\n']);
    assert.throws(() => createNode({ logLevel: 'info', logger: new JsonLogger() }), /set them in your logger/);
  });

  it('changes its level at runtime, for one node or all, and the audit log records who did it', async () => {
    const [one, two] = [new KeptTerminal(), new KeptTerminal()];
    const { node, client } = await consoles.start({ name: 'core', logger: terminalLogger(one, true) });
    const gateway = await consoles.startNode({ name: 'gateway', logger: terminalLogger(two, false, 'error') });
    await consoles.startNode({ name: 'shop' });
    await eventually('the nodes are known', () => node.rpc.instances('scalebus.node').length === 3);
    const run = async (line = ''): Promise<string> => {
      const terminal = new KeptTerminal();
      const words = line.replace(/^scalebus | +#.*/g, '').split(' ');
      const code = await createProgram(terminal).run([...words, '--node', node.address]);
      return [code, ...terminal.lines, ...terminal.notes].join('\n');
    };
    const [setOne, setAll, show, reset] = readNamedBlock('docs/guide/logs.md', 'level').split('\n');
    const defaults = '0\ncore  warn\ngateway  error\nshop  has a logger of its program';

    assert.equal(await run(setOne), '0\ngateway  debug for 15 min, then error');
    for (const { parts } of [node, gateway]) parts.logger.debug('mine');
    assert.deepEqual([mine(one).length, mine(two).length], [0, 1]);
    assert.match(await run(setAll), /^0\ncore {2}info for 120 min, then warn\ngateway {2}info for 120 min/);
    assert.match(await run(show), /^0\ncore {2}info /);
    assert.equal(await run(reset), defaults);

    await client.text('log/level', { level: 'debug', node: 'core', durationMs: 5000 });
    const { rows } = await client.json<{ rows: unknown }>('log/levels?node=core');
    assert.deepEqual(rows, [{ node: 'core', level: 'debug', defaultLevel: 'warn', leftMs: 5000 }]);
    await one.clock.runUntil(() => false, 6000);
    const aboutLevel = one.notes.filter((line) => line.includes('the log level'));
    assert.deepEqual(new Set(aboutLevel.map((line) => JSON.parse(line).nodeName)), new Set(['core']));
    assert.match(await run('log level debug --at shop'), /^1\n.*has a logger of its program/);
    assert.match(await run('log level debug --at none'), /^[1-9]\n.*there is no node none/);
    assert.match(await run('log level loud'), /^2\n.*debug/);
    assert.match(await run('log level debug --for 2d'), /^2\n.*--for/);
    assert.match(await run('call scalebus.node setLogLevel {"level":"loud"}'), /^2\n/);
    assert.equal(await run(show), defaults);
    assert.deepEqual(
      auditOf(node)
        .read('log/level', 20)
        .map(({ subject, result }) => `${subject}: ${result}`)
        .toReversed(),
      [
        'debug gateway: done',
        'info: done',
        'default: done',
        'debug core: done',
        'debug shop: conflict',
        'debug none: not-found',
        'loud: invalid-options',
      ],
    );
    assert.match(await run('log level debug --for 90s'), /^0\ncore {2}debug for \d+ s, then warn\n/);
  });
});
