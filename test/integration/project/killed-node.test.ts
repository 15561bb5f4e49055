import assert from 'node:assert/strict';
import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import mqtt from 'mqtt';
import { initProject } from '../../../src/cli/project/init-project.ts';
import { buildTimeoutMs, builtCommand, createModuleFolder } from '../built-package.ts';
import { eventually, Program } from '../process-fixture.ts';
import { OwnPorts } from './own-ports.ts';

describe('the node of scalebus init', function killedNode() {
  this.timeout(buildTimeoutMs);
  let folder: string;
  let ports: OwnPorts;
  let program: Program;

  async function ask(path: string, body?: object): Promise<string> {
    const password = readFileSync(join(folder, 'secrets/admin-password'), 'utf8').trim();
    const headers = { authorization: `Basic ${btoa(`admin:${password}`)}`, 'content-type': 'application/json' };
    const post = body && { method: 'POST', body: JSON.stringify(body) };
    const answer = await fetch(ports.inText(`http://127.0.0.1:7780/api/${path}`), { headers, ...post });
    const text = await answer.text();
    assert.equal(answer.status, 200, text);
    return text;
  }

  /** Returns the process id of the node. */
  async function start(): Promise<number> {
    program = new Program('dev', [builtCommand(), 'dev'], { cwd: folder });
    const [, pid] = await program.until(/runs as process (\d+)[^]*Ctrl-C stops/, 0, 120_000);
    return Number(pid);
  }

  async function stop(): Promise<void> {
    if (program.isRunning) program.kill('SIGTERM');
    await program.exit(60_000);
  }

  before(async () => {
    folder = createModuleFolder();
    ports = await OwnPorts.draw([7700, 7780, 1883]);
    initProject(folder, 1);
    ports.inFile(join(folder, 'node.yaml'));
  });
  after(async () => {
    await stop();
    rmSync(folder, { recursive: true });
  });

  it('retains the latest value, reading and alarm of a report acknowledged right before kill -9', async () => {
    const pid = await start();
    const [device, password] = ['boiler/b1', 'the password of b1'];
    await ask('devices/put', { device, entry: { secrets: { password } } });
    const login = { clientId: device, username: device, password, reconnectPeriod: 0 };
    const client = await mqtt.connectAsync(ports.inText('mqtt://127.0.0.1:1883'), login);
    // The kill resets the connection.
    client.on('error', () => undefined);
    for (const temperature of [21.5, 97.25]) {
      await client.publishAsync(`${device}/report`, JSON.stringify({ temperature }), { qos: 1 });
    }
    process.kill(pid, 'SIGKILL');
    await client.endAsync(true);
    await stop();
    await start();
    assert.match(await ask(`devices/read?device=${device}`), /"temperature":97\.25/);
    assert.match(await ask('alarms'), /"key":"b1"/);
    await eventually('both readings', async () => /21\.5.*97\.25/.test(await ask(`readings?device=${device}`)));
  });
});
