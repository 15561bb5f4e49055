import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { createProgram } from '../../src/cli/commands.ts';
import { ClusterError } from '../../src/base/errors.ts';
import { packageVersion } from '../../src/base/version.ts';
import { KeptTerminal, makeCommandLine } from './cli-fixture.ts';

const commands = ['node', 'sub', 'tap', 'pub', 'request', 'call', 'members', 'services', 'explain', 'top'];

describe('command line', () => {
  it('prints its version, and help for every command', async () => {
    const { run, terminal } = makeCommandLine();
    assert.equal(await run('--version'), 0);
    assert.equal(terminal.lines.at(-1), packageVersion);
    assert.ok(readFileSync('package.json', 'utf8').includes(`\n  "version": "${packageVersion}",`));
    assert.equal(await run('--help'), 0);
    const help = terminal.lines.join('\n');
    for (const command of commands) assert.match(help, new RegExp(`^ {2}${command} `, 'm'));
    for (const command of commands) {
      terminal.lines.length = 0;
      assert.equal(await run(command, '--help'), 0, command);
      const own = terminal.lines.join('\n');
      assert.match(own, new RegExp(`^Usage: scalebus ${command} `), command);
      assert.match(own, /--json/, command);
      assert.match(own, /Exit codes: 0 done/, command);
    }
    assert.deepEqual(terminal.notes, []);
  });

  it('lists every command and every flag of a node under a heading, followed by examples', async () => {
    const { run, terminal } = makeCommandLine();
    await run('--help');
    await run('node', '--help');
    const help = terminal.lines.join('\n');
    assert.match(help, /^Getting started:\n {2}node .+\n {2}init /m);
    assert.match(help, /^Other commands:\n {2}help .+\n+Examples:/m);
    assert.match(help, /^Node:\n {2}--name /m);
    assert.match(help, /^Options:\n {2}--json .+\n {2}-h, --help .+\n+Examples:/m);
  });

  it('never shows the secret in a wrong flag', async () => {
    for (const flag of ['--kye=topsecret', '--account=hall:topsecret', '--http-user=topsecret']) {
      const { run, terminal } = makeCommandLine();
      assert.equal(await run('node', flag), 2);
      assert.match(terminal.notes.join(), /unknown option '--kye'|number 1 .+ NAME=SECRET/);
      assert.doesNotMatch(terminal.notes.join(), /topsecret/);
    }
  });

  it('never shows a surplus argument, which may be the rest of a secret', async () => {
    const { run, terminal } = makeCommandLine();
    assert.equal(await run('pub', '/a', '1', '--key', 'two', 'topsecret\nand more'), 2);
    assert.match(terminal.notes.join(), /too many arguments.+but got 3\./);
    assert.doesNotMatch(terminal.notes.join(), /topsecret|and more/);
  });

  const wrong: readonly (readonly [string[], RegExp])[] = [
    [[], /Usage: scalebus/],
    [['nothing'], /unknown command 'nothing'/],
    [['pub'], /missing required argument 'topic'/],
    [['pub', '/a', '1', '2'], /too many arguments/],
    [['sub'], /missing required argument 'pattern'/],
    [['members', '--colour'], /unknown option '--colour'/],
    [['members', '--node'], /argument missing/],
    [['members', '--node', 'tcp://x'], /--node is "tcp:\/\/x"; expected HOST:PORT/],
    [['token', 'ls', '--node', '127.0.0.1:7700'], /use scalebus login, and leave --node and SCALEBUS_NODE unset/],
    [['sub', '/a', '--count', '0'], /--count is "0"; expected an integer above 0/],
    [['call', 's', 'm', '--timeout', 'soon'], /--timeout is "soon"/],
    [['tap', '/a', '--sample', '2'], /--sample is "2"; expected a number above 0, up to 1/],
    [['pub', '/a', '1', '--header', '=x'], /header "=x"; expected NAME=VALUE/],
    [['node', '--listen', 'nowhere'], /--listen: give host:port.+ not 'nowhere'/],
    [['node', '--config', '/no/such/file.yaml'], /config file \/no\/such\/file\.yaml cannot be read: ENOENT/],
    [['node', '--listen', '0.0.0.0:0'], /insecure-address.+ give key/],
    [['node', '--name', 'a b'], /--name: give 1 to 63 letters.+not 'a b'/],
    [['node', '--rule', '/no/such/rule.yaml'], /rule file \/no\/such\/rule\.yaml cannot be read/],
  ];
  for (const [args, message] of wrong) {
    it(`rejects ${JSON.stringify(args.join(' '))} with exit code 2 and a reason, without connecting`, async () => {
      const { run, terminal, connects } = makeCommandLine();
      assert.equal(await run(...args), 2);
      assert.match(terminal.notes.join('\n'), message);
      assert.deepEqual([connects, terminal.lines], [[], []]);
    });
  }

  const codes = [
    ['no-responders', 3],
    ['not-found', 3],
    ['deadline-exceeded', 4],
    ['unavailable', 5],
    ['link-lost', 5],
    ['unauthorized', 5],
    ['invalid-topic', 2],
    ['remote', 1],
    ['internal', 1],
  ] as const;
  for (const [code, exitCode] of codes) {
    it(`exits with ${exitCode} for ${code}, and prints the error as text and as JSON`, async () => {
      const { run, terminal, guest } = makeCommandLine();
      guest.error = new ClusterError(code, 'because', { details: { path: 'x' } });
      assert.equal(await run('call', 'store', 'read'), exitCode);
      assert.equal(await run('call', 'store', 'read', '--json'), exitCode);
      const json = { error: code, message: `[${code}] because`, details: { path: 'x' } };
      assert.deepEqual(terminal.notes, [`scalebus: [${code}] because`, JSON.stringify(json)]);
      assert.deepEqual([terminal.lines, guest.stops], [[], 2]);
    });
  }

  it('exits with 5 when no node can be reached', async () => {
    const terminal = new KeptTerminal();
    const refuse = () => Promise.reject(new ClusterError('unavailable', 'no node answers'));
    assert.equal(await createProgram(terminal, refuse).run(['members']), 5);
    assert.deepEqual(terminal.notes, ['scalebus: [unavailable] no node answers']);
  });

  it('waits for a named node until --timeout, and at least two seconds', async () => {
    const { run, connects } = makeCommandLine();
    for (const time of ['30s', '50ms']) await run('members', '--node', 'db', '--timeout', time);
    assert.deepEqual(
      connects.map(({ timeoutMs }) => timeoutMs),
      [30_000, 2000],
    );
  });

  it('exits from status with the code of the worst node state', async () => {
    const exits: number[] = [];
    for (const states of [['ready'], ['starting'], ['unreachable'], ['unreachable', 'failed']]) {
      const { run, guest } = makeCommandLine();
      const reports = ['ready', ...states].map((state, at) => ({
        node: `n${at}`,
        state,
        revision: 1,
        parts: [],
        resources: [],
      }));
      guest.invoke = () => Promise.resolve(reports);
      exits.push(await run('status'));
    }
    assert.deepEqual(exits, [0, 4, 4, 1]);
  });

  it('gives a lock a session of 5 s by default', async () => {
    const { run, terminal } = makeCommandLine();
    await run('registry', 'lock', '--help');
    assert.match(terminal.lines.join('\n'), /--session <TIME>[^-]*\b5s\b/);
  });

  it('connects to the node of the flag, or of the environment variable, with the key', async () => {
    const { run, terminal, connects } = makeCommandLine();
    await run('members');
    await run('members', '--node', 'db');
    Object.assign(terminal.env, { SCALEBUS_NODE: '10.0.0.1:1', SCALEBUS_KEY: 'from the environment' });
    await run('members');
    await run('members', '--node', '[::1]:9', '--key', 'from the flag ...');
    assert.deepEqual(connects, [
      {},
      { addresses: ['db:7700'], timeoutMs: 10_000 },
      { addresses: ['10.0.0.1:1'], timeoutMs: 10_000, key: 'from the environment' },
      { addresses: ['[::1]:9'], timeoutMs: 10_000, key: 'from the flag ...' },
    ]);
    await run('members', '--help');
    assert.ok(!terminal.lines.join('\n').includes('from the environment'), 'a key is not shown');
  });

  it('searches this machine for the label of the environment, unless it has an address', async () => {
    const { run, terminal, connects } = makeCommandLine();
    Object.assign(terminal.env, { SCALEBUS_LABEL: 'shop' });
    await run('members');
    await run('members', '--node', 'db');
    assert.deepEqual(connects, [{ label: 'shop' }, { addresses: ['db:7700'], timeoutMs: 10_000 }]);
  });

  it('ignores an empty variable', async () => {
    const { run, terminal, connects } = makeCommandLine();
    Object.assign(terminal.env, { SCALEBUS_NODE: '', SCALEBUS_KEY: '' });
    assert.equal(await run('members'), 0);
    assert.deepEqual(connects, [{}]);
  });

  it('names the flag or variable of a key that is too short, and does not show the key', async () => {
    const { run, terminal, connects } = makeCommandLine();
    assert.equal(await run('members', '--key', 'secret'), 2);
    terminal.env['SCALEBUS_KEY'] = 'secrets';
    assert.equal(await run('members'), 2);
    assert.equal(await run('node'), 2);
    assert.deepEqual(terminal.notes, [
      'scalebus: [invalid-options] --key has 6 characters; expected at least 16',
      'scalebus: [invalid-options] SCALEBUS_KEY has 7 characters; expected at least 16',
      'scalebus: [invalid-options] SCALEBUS_KEY: give 32 bytes, or a string of at least 16 characters, not 7 characters',
    ]);
    assert.deepEqual(connects, []);
  });

  it('aborts a pending call on Ctrl-C with exit code 130 and no error message', async () => {
    const { run, terminal, guest } = makeCommandLine();
    guest.isHanging = true;
    const running = run('call', 'store', 'read');
    // The command has attached and asked by the next turn of the loop.
    await new Promise(setImmediate);
    assert.deepEqual(guest.asked.length, 1);
    terminal.abort.abort();
    assert.equal(await running, 130);
    assert.deepEqual(terminal.notes, []);
  });
});
