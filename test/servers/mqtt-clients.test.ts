/** MQTT clients of other projects against our gateway: Mosquitto's commands and Paho for Python. */
import assert from 'node:assert/strict';
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { promisify } from 'node:util';
import { type ClusterNode, createMqttGateway, createNode } from '../../src/index.ts';
import { readField } from '../../src/base/errors.ts';
import { eventually } from '../integration/process-fixture.ts';
import { skipWithout } from './needs.ts';

const run = promisify(execFile);
/** Debian installs Paho for its own Python. */
const python = '/usr/bin/python3';

describe('an MQTT gateway', function gateway() {
  this.timeout(60_000);
  let node: ClusterNode;
  let port: string;
  let device: ChildProcess | undefined;

  beforeEach(async () => {
    node = createNode({ port: 0, seeds: [] });
    await node.start();
    const opened = createMqttGateway(node, { listen: '127.0.0.1:0' });
    await opened.start();
    port = opened.address.split(':')[1] ?? '';
  });
  afterEach(async () => {
    device?.kill('SIGKILL');
    await node.stop();
  });

  /** Resolves with the properties of the next reports. */
  const takeReports = (count: number): Promise<unknown[]> =>
    new Promise((resolve) => {
      const reports: unknown[] = [];
      node.bus.subscribe('/device/*/*/message/property/report', ({ value }) => {
        assert.ok(typeof value === 'object' && value !== null && 'properties' in value);
        reports.push(value.properties);
        if (reports.length === count) resolve(reports);
      });
    });

  for (const version of ['mqttv311', 'mqttv5']) {
    it(`accepts reports from mosquitto_pub and responds to mosquitto_sub: ${version}`, async function mosquitto() {
      skipWithout(this, ['sh', '-c', 'command -v mosquitto_pub mosquitto_sub']);
      const reports = takeReports(3);
      for (const qos of ['0', '1', '2']) {
        const words = ['-V', version, '-p', port, '-q', qos, '-t', 'boiler/b1/report', '-m', `{"qos":${qos}}`];
        await run('mosquitto_pub', words);
      }
      assert.deepEqual(await reports, [{ qos: 0 }, { qos: 1 }, { qos: 2 }]);

      device = spawn('mosquitto_sub', ['-V', version, '-p', port, '-q', '1', '-t', 'boiler/b1/command/+']);
      device.stdout?.once('data', (message: Buffer) => {
        const { id } = JSON.parse(message.toString()) as { readonly id: string };
        const reply = JSON.stringify({ id, output: { on: true } });
        void run('mosquitto_pub', ['-V', version, '-p', port, '-t', 'boiler/b1/reply', '-m', reply]);
      });
      await eventually('the device subscribes and answers', async () => {
        try {
          assert.deepEqual((await node.bus.request('/device/boiler/b1/command/fan', { on: true })).value, { on: true });
          return true;
        } catch (error) {
          if (readField(error, 'code') === 'no-responders') return false;
          throw error;
        }
      });
    });
  }

  for (const [version, protocol] of [
    ['3.1.1', '4'],
    ['5', '5'],
  ] as const) {
    it(`talks to a device that uses Paho with MQTT ${version}`, async function paho() {
      skipWithout(this, [python, '-c', 'import paho.mqtt.client']);
      const reports = takeReports(3);
      device = spawn(python, ['test/servers/paho_device.py', port, protocol], { stdio: 'inherit' });
      assert.deepEqual(await reports, [{ qos: 0 }, { qos: 1 }, { qos: 2 }]);
      const answer = await node.bus.request('/device/thermostat/t1/command/target', { celsius: 21 });
      assert.deepEqual(answer.value, { set: { celsius: 21 }, topic: 'thermostat/t1/command/target' });
    });
  }
});
