import assert from 'node:assert/strict';
import type { ChildProcess } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { freePort } from '../../bench/harness/ports.ts';
import { readNamedBlock } from '../docs/snippets.ts';
import { buildTimeoutMs } from '../integration/built-package.ts';
import { drawLabel, rootFolder } from '../integration/process-fixture.ts';
import { GuideShell } from './guide-shell.ts';
import { skipWithout } from './needs.ts';
import { dataKey } from '../fixtures/data-key.ts';

/** It has the packages of thingsboard/requirements.txt. */
const python = process.env['THINGSBOARD_PYTHON'] ?? 'python3';
const program = (name: string): string => `'${python}' -B -u '${join(rootFolder, 'test/servers/thingsboard', name)}'`;
const readBlock = (name: string): string => readNamedBlock('docs/guide/opc-ua.md', name);
const firmware = randomBytes(5500);

describe('the clients of ThingsBoard', function clients() {
  this.timeout(buildTimeoutMs);
  let folder: string;
  let shell: GuideShell;
  let port: string;
  let httpPort: number;

  beforeEach(async function prepare() {
    folder = mkdtempSync(join(tmpdir(), 'thingsboard-'));
    shell = new GuideShell(folder);
    shell.env['SCALEBUS_LABEL'] = drawLabel();
    const names = "map(version, ['tb-mqtt-client', 'thingsboard-gateway', 'asyncua'])";
    skipWithout(this, [python, '-c', `from importlib.metadata import version; list(${names})`]);
    [port, httpPort] = [String(await freePort()), await freePort()];
  });

  afterEach(async () => {
    await shell.stop();
    rmSync(folder, { recursive: true });
  });

  it('get a token, report, read and subscribe to attributes, and reply to calls', async () => {
    await startNode();
    await apply(
      '{ kind: product, name: lamp, provisioning: { key: lamps, secret: from-the-factory-2030, devices: any } }',
    );
    await shell.type(`scalebus device put lamp/new --setting limit=high`);
    shell.start(`${program('device.py')} ${port} lamps:from-the-factory-2030`);
    await shell.prints('read {"shared":{"limit":"high"}}');
    await shell.shows('scalebus device info lamp/new --json', /"serial":"A-1".*"temperature":1767607200000/);
    await shell.type(`scalebus device command lamp/new dim '{"to":3}' --json`);
    assert.match(shell.output, /"output":\{"got":\{"method":"dim","params":\{"to":3\}\}\}/);
    await shell.type(`scalebus device want lamp/new '{"level":80}'`);
    await shell.prints('written {"level":80}');
  });

  it('finish a firmware update that overlaps with a desired value, and then receive the value', async () => {
    await beginUpdate();
    await shell.type(`scalebus device want lamp/l1 '{"level":80}'`);
    const login = '-H "authorization: Bearer $(cat data/console-token)"';
    await shell.shows(`curl --silent ${login} 127.0.0.1:${httpPort}/metrics`, /wanted-written".*\} [1-9]/);
    await finishUpdate();
    await shell.prints('written {"level":80}');
  });

  it('finish a firmware update after the node was killed during the download', async () => {
    const node = await beginUpdate();
    node.kill('SIGKILL');
    await once(node, 'close');
    await startNode();
    await finishUpdate();
  });

  it('connect an OPC UA server through the gateway, as the guide describes', async () => {
    const opcPort = String(await freePort());
    const withPorts = (text: string): string => text.replace('1883', port).replace('4840', opcPort);
    shell.start(`${program('opcua_server.py')} ${opcPort}`);
    const [node = '', ...puts] = withPorts(readBlock('node')).split('\n');
    await shell.startNode(node);
    for (const line of puts) await shell.type(line);
    mkdirSync(join(folder, 'config'));
    for (const name of ['tb_gateway.json', 'opcua.json']) {
      writeFileSync(join(folder, 'config', name), withPorts(readBlock(name)));
    }
    await shell.prints('OPC UA is ready');
    shell.start(readBlock('gateway').replace('thingsboard-gateway', program('gateway.py')));
    const [info = '', want = '', command = ''] = readBlock('use').split('\n');
    await shell.shows(`${info} --json`, /"state":"online".*"pressure":4.5/);
    await shell.type(want);
    await shell.shows(`${info} --json`, /"state":"in-sync".*"speed":25/);
    await shell.type(`${command} --json`);
    assert.match(shell.output, /"output":\{"result":\{"result":true\}\}/);
    await shell.shows(`${info} --json`, /"pressure":0.5/);
  });

  function startNode(): Promise<ChildProcess> {
    shell.env['SCALEBUS_DATA_KEY'] = dataKey;
    return shell.startNode(
      `scalebus node --name a --data data --registry --mqtt 127.0.0.1:${port} --http 127.0.0.1:${httpPort} --devices thingsboard`,
    );
  }

  async function apply(text: string): Promise<void> {
    writeFileSync(join(folder, 'document.yaml'), text);
    await shell.type('scalebus apply -f document.yaml');
  }

  /** Resolves with the node when the device holds its first chunk. */
  async function beginUpdate(): Promise<ChildProcess> {
    const node = await startNode();
    writeFileSync(join(folder, 'hold'), '');
    writeFileSync(join(folder, 'new.bin'), firmware);
    await shell.type('scalebus device put lamp/l1 --secret accessToken=A1_TEST_TOKEN');
    await shell.type('scalebus file put new.bin');
    shell.start(`${program('device.py')} ${port} A1_TEST_TOKEN`);
    await shell.shows('scalebus device info lamp/l1 --json', /"fw_state":"IDLE"/);
    const update = "file: new.bin, title: installed.bin, version: '2.0'";
    await apply(`{ kind: rollout, name: lamps, product: lamp, protocol: thingsboard, ${update} }`);
    await shell.prints('held');
    return node;
  }

  async function finishUpdate(): Promise<void> {
    rmSync(join(folder, 'hold'));
    await shell.shows('scalebus rollout devices lamps --json', /"state":"(?:done|failed)"/);
    assert.doesNotMatch(shell.output, /"state":"failed"/);
    assert.ok(readFileSync(join(folder, 'installed.bin')).equals(firmware));
  }
});
