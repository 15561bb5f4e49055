import assert from 'node:assert/strict';
import { cpSync, existsSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { freePort } from '../../../bench/harness/ports.ts';
import { createProgram } from '../../../src/cli/commands.ts';
import { KeptTerminal } from '../../cli/cli-fixture.ts';
import { eventually, Programs } from '../process-fixture.ts';
import { readNamedBlock } from '../../docs/snippets.ts';
import { RealBrokers } from '../real-brokers.ts';

describe('several processes', function processes() {
  this.timeout(240_000);
  const real = new RealBrokers();
  let programs: Programs;
  beforeEach(() => {
    programs = new Programs();
    real.onEnd(() => programs.stop());
  });
  const command = (...words: readonly string[]): ReturnType<Programs['runFile']> => {
    const config = real.file('node.yaml', 'name: a\nlisten: 127.0.0.1:0\nseeds: []\nprocesses: 2');
    return programs.runCommand('node', ['node', '--config', config, ...words]);
  };

  it('share their ports, survive a kill, and are replaced on SIGHUP without losing a message', async () => {
    const [mqtt, http] = [`127.0.0.1:${await freePort()}`, `127.0.0.1:${await freePort()}`];
    const load = real.file('pid.mjs', 'export const start = (node) => console.log("pid", node.name, process.pid);');
    const node = command('--mqtt', mqtt, '--http', http, '--data', real.file('data'), '--load', load);
    const starts = (count: number): Promise<unknown> =>
      eventually(`${count} starts`, () => node.out.split('\nmqtt ').length > count, 120_000);
    await starts(2);
    assert.deepEqual(readdirSync(real.file('data')), ['1', '2']);
    const readToken = (number: string): string =>
      readFileSync(join(real.file('data'), number, 'console-token'), 'utf8');
    await eventually('a link', () => node.errors.includes('#token='));
    await eventually('the second token', () => existsSync(join(real.file('data'), '2', 'console-token')));
    const token = readToken('1').trim();
    assert.deepEqual([readToken('2').trim(), node.errors.match(/(?<=#token=)\w+/g)], [token, [token]]);
    if (existsSync('/proc/net/unix')) {
      const ports = Array.from(node.out.matchAll(/^node .*:(\d+)$/gm), ([, port]) => port).join('|');
      assert.match(readFileSync('/proc/net/unix', 'utf8'), new RegExp(` 03 +\\d+ .*scalebus-.*/(${ports})$`, 'm'));
    }
    const kept = { clean: false, protocolVersion: 4, reconnectPeriod: 50, reconnectOnConnackError: true } as const;
    const reader = await real.connect(`mqtt://${mqtt}`, { ...kept, clientId: 'reader' });
    const writer = await real.connect(`mqtt://${mqtt}`, { ...kept, clientId: 'writer' });
    const seen = new Set<string>();
    // Connections of a killed process end with a reset, and the clients connect again.
    for (const client of [reader, writer]) client.on('error', () => undefined);
    await reader.on('message', (_topic, payload) => seen.add(payload.toString())).subscribeAsync('n', { qos: 1 });
    await eventually(
      'each process has a client and complete copies',
      async () => {
        const text = await (
          await fetch(`http://${http}/metrics`, { headers: { authorization: `Bearer ${token}` } })
        ).text();
        assert.ok(text.split('# TYPE scalebus_members ').length <= 2);
        return [
          /^scalebus_mqtt_clients\{process="[12]"\} 1$/gm,
          /_owned\{.*"mqtt"\} [1-9]/g,
          /_incomplete\{.*"mqtt"\} 0/g,
        ].every((line) => text.match(line)?.length === 2);
      },
      60_000,
    );
    let sent = 0;
    // MQTT.js gives new messages back unsent, if its connection ends while it repeats older ones.
    const publish = (text: string): void => {
      writer.publish('n', text, { qos: 1 }, (error) => {
        if (error instanceof Error && !writer.disconnecting) setImmediate(publish, text);
      });
    };
    const timer = setInterval(() => {
      if (sent - seen.size < 50) publish(String((sent += 1)));
    }, 20);
    real.onEnd(() => clearInterval(timer));
    process.kill(Number((await node.until(/pid a\.2 (\d+)/))[1]), 'SIGKILL');
    await starts(3);
    const from = node.out.length;
    node.kill('SIGHUP');
    await starts(5);
    clearInterval(timer);
    assert.deepEqual(node.out.slice(from).match(/^(?:stopped \S+|mqtt)/gm), [
      'stopped a',
      'mqtt',
      'stopped a.2',
      'mqtt',
    ]);
    await eventually('every message has arrived', () => seen.size === sent, 60_000);
    node.kill('SIGTERM');
    assert.equal(await node.exit(100_000), 0, node.errors);
  });

  it('are restored from a backup, each into the directory with its number', async () => {
    const [data, backup] = [real.file('data'), real.file('backup')];
    let address = '';
    const start = async (): Promise<ReturnType<typeof command>> => {
      const node = command('--data', data);
      [, address = ''] = await node.until(/^node a (\S+)$/m, 0, 120_000);
      await node.until(/^node a\.2 /m, 0, 120_000);
      await eventually('both are members', async () => /^a\.2 .* alive/m.test(await type('members')), 120_000);
      return node;
    };
    const type = async (...words: string[]): Promise<string> => {
      const terminal = new KeptTerminal();
      await createProgram(terminal).run([...words, '--node', address, '--timeout', '60000']);
      return [...terminal.lines, ...terminal.notes].join('\n');
    };
    const first = await start();
    await type('stream', 'define', 'orders');
    await type('stream', 'append', 'orders', 'before');
    let output = '';
    // A node holds its writes back for 3 s at most, which may be too short on a busy machine. It then asks to try again.
    await eventually(
      'a backup',
      async () => !(output = await type('backup', backup)).includes('took too long'),
      120_000,
    );
    assert.match(output, /^copied a: \d+ bytes\ncopied a\.2: \d+ bytes$/m);
    await type('stream', 'append', 'orders', 'after');
    first.kill('SIGTERM');
    assert.equal(await first.exit(100_000), 0, first.errors);
    rmSync(data, { recursive: true });
    for (const [at, name] of ['a', 'a.2'].entries()) {
      cpSync(join(backup, name), join(data, `${at + 1}`), { recursive: true });
    }
    await start();
    const read = (): Promise<string> => type('stream', 'read', 'orders', '--from', 'start', '--until-now');
    await eventually('the record of the backup', async () => /^(?!.*after).*before/s.test(await read()), 120_000);
  });

  it('exit with the reason if a port is in use', async () => {
    const node = command('--mqtt', (await real.start()).broker.address);
    assert.equal(await node.exit(120_000), 5);
    assert.match(node.errors, /\[address-in-use\] process [12]: /);
  });

  it('run the program of the guide', async () => {
    const code = readNamedBlock('docs/guide/production.md', 'processes');
    const own = code
      .replace("'auto'", '2, port: 0, seeds: []')
      .replace(':1883', ':0')
      .replace("'data'", JSON.stringify(real.file('data')));
    const program = programs.run('plant', own);
    await program.until(/serves (\S+)\n.* serves \1\n/, 0, 120_000);
    program.kill('SIGINT');
    assert.equal(await program.exit(100_000), 0, program.errors);
  });
});
