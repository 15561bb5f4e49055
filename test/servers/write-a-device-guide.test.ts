import assert from 'node:assert/strict';
import type { ChildProcess } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { freePort } from '../../bench/harness/ports.ts';
import { readNamedBlock } from '../docs/snippets.ts';
import { buildTimeoutMs } from '../integration/built-package.ts';
import { drawLabel } from '../integration/process-fixture.ts';
import { GuideShell } from './guide-shell.ts';
import { skipWithout } from './needs.ts';
import { dataKey } from '../fixtures/data-key.ts';

/** Debian installs Paho for its own Python. */
const python = '/usr/bin/python3';
const readBlock = (name: string): string => readNamedBlock('docs/guide/write-a-device.md', name);
const [device, product, config] = [readBlock('device'), readBlock('product'), readBlock('config')];
const [rollout, starting, using] = [readBlock('rollout'), readBlock('start'), readBlock('use')];
const firmware = randomBytes(300_000);

interface Device {
  readonly running: ChildProcess;
  /** The command that has started it. */
  readonly line: string;
}

/** Runs the page as it stands. Only the ports differ. */
describe('the Python device of the guide', function guide() {
  this.timeout(buildTimeoutMs);
  let folder: string;
  let shell: GuideShell;

  beforeEach(function prepare() {
    folder = mkdtempSync(join(tmpdir(), 'device-'));
    shell = new GuideShell(folder);
    shell.env['SCALEBUS_LABEL'] = drawLabel();
    skipWithout(this, [python, '-c', 'import paho.mqtt.client']);
  });

  afterEach(async () => {
    await shell.stop();
    rmSync(folder, { recursive: true });
  });

  it('is provisioned, configured and updated by HTTP, refuses a wrong value, and needs the secret only once', async () => {
    const { running, line } = await followGuide(config);
    await shell.type(`scalebus device want boiler/b1 '{"target":99}'`);
    await shows(/"state":"refused".*only target can be set/);
    running.kill();
    await once(running, 'close');
    await shows(/"state":"offline"/);
    shell.start(line.replace('from-the-factory-2030', 'forgotten'));
    await shows(/"state":"online"/);
    await shell.type('scalebus device command boiler/b1 read firmware --json');
    assert.match(shell.output, /"output":\{"firmware":"2.0"\}/);
  });

  it('fetches the firmware in chunks if no node serves files by HTTP, and is provisioned again after a reset', async () => {
    await followGuide(config.replace(/^files:.*\n/m, ''));
    const readState = (): string => readFileSync(join(folder, 'state.json'), 'utf8');
    const before = readState();
    await shell.type('scalebus device put boiler/b1 --secret password=');
    await shell.waitFor('another password', () => readState() !== before);
    await shows(/"state":"online"/);
  });

  it('finishes its update after a reboot during the download', async () => {
    await followGuide(config, async ({ running, line }) => {
      await shell.shows('scalebus rollout devices boilers --json', /downloading/);
      running.kill('SIGKILL');
      await once(running, 'close');
      rmSync(join(folder, 'firmware.new'));
      shell.start(line);
    });
  });

  /** With `interrupt`, the first download never ends. */
  async function followGuide(nodeConfig: string, interrupt?: (device: Device) => Promise<void>): Promise<Device> {
    const [mqttPort, filesPort] = [String(await freePort()), String(await freePort())];
    const withPorts = (text: string): string => text.replace('1883', mqttPort).replace('8090', filesPort);
    const files = {
      'data.key': dataKey,
      'device.py': device,
      'boiler.yaml': product,
      'node.yaml': withPorts(nodeConfig),
      'rollout.yaml': rollout,
    };
    for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), `${text}\n`);
    writeFileSync(join(folder, 'boiler-2.0.bin'), firmware);
    const [node = '', apply = '', start = ''] = withPorts(starting).split('\n');
    await shell.startNode(node);
    await shell.type(apply);
    const line = start.replace('python3', `exec ${python}`);
    const running = shell.start(line);
    await shows(/"state":"online"/);
    // The device waits at a pipe that nobody reads.
    if (interrupt !== undefined) await shell.run('mkfifo firmware.new');
    for (const one of using.split('\n')) {
      if (one.includes('rollout watch')) await interrupt?.({ running, line });
      await shell.type(one);
    }
    await shows(/"secretNames":\["password"\].*"state":"in-sync".*"target":70.*"firmware":"2.0"/);
    assert.ok(readFileSync(join(folder, 'firmware.bin')).equals(firmware));
    assert.doesNotMatch(readFileSync(join(folder, 'state.json'), 'utf8'), /from-the-factory|null/);
    assert.doesNotMatch(shell.output, /Traceback|DeprecationWarning/);
    return { running, line };
  }

  function shows(pattern: RegExp): Promise<void> {
    return shell.shows('scalebus device info boiler/b1 --json', pattern);
  }
});
