/** MQTT clients of other projects against our broker: Mosquitto's commands and Paho for Python. */
import assert from 'node:assert/strict';
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { promisify } from 'node:util';
import { type ClusterNode, createMqttBroker, createNode, type MqttBroker } from '../../src/index.ts';
import { eventually } from '../integration/process-fixture.ts';
import { skipWithout } from './needs.ts';

const run = promisify(execFile);
/** Debian installs Paho for its own Python. */
const python = '/usr/bin/python3';

describe('an MQTT broker, used by other clients', function broker() {
  this.timeout(60_000);
  let node: ClusterNode;
  let opened: MqttBroker;
  let port: string;
  const readers: ChildProcess[] = [];

  beforeEach(async () => {
    node = createNode({ port: 0, seeds: [] });
    await node.start();
    opened = createMqttBroker(node, { listen: '127.0.0.1:0' });
    await opened.start();
    port = opened.address.split(':')[1] ?? '';
  });
  afterEach(async () => {
    for (const reader of readers.splice(0)) reader.kill('SIGKILL');
    await node.stop();
  });

  for (const version of ['mqttv31', 'mqttv311', 'mqttv5']) {
    describe(version, () => {
      const publish = (...words: readonly string[]): Promise<unknown> =>
        run('mosquitto_pub', ['-V', version, '-p', port, ...words]);

      /** Starts mosquitto_sub, and returns the lines that it prints. */
      const read = async (id: string, ...words: readonly string[]): Promise<string[]> => {
        const lines: string[] = [];
        const { subscriptions } = opened.stats();
        const reader = spawn('mosquitto_sub', ['-V', version, '-p', port, '-i', id, '-v', ...words]);
        readers.push(reader);
        reader.stdout.on('data', (text: Buffer) => lines.push(...text.toString().trim().split('\n')));
        await eventually(`${id} subscribes`, () => opened.stats().subscriptions > subscriptions);
        return lines;
      };

      before(function mosquitto() {
        skipWithout(this, ['sh', '-c', 'command -v mosquitto_pub mosquitto_sub']);
      });

      it('delivers at QoS 0, 1 and 2, retained messages and wills', async () => {
        const lines = await read('reader', '-q', '2', '-t', 'room/#');
        for (const qos of ['0', '1', '2']) await publish('-q', qos, '-t', 'room/a', '-m', `m${qos}`);
        await publish('-r', '-t', 'room/last', '-m', 'kept');
        const leaver = ['-t', 'other', '--will-topic', 'room/gone', '--will-payload', 'bye'];
        await read('leaver', ...leaver);
        readers.at(-1)?.kill('SIGKILL');
        await eventually('all messages come', () => lines.length === 5);
        assert.deepEqual(lines, ['room/a m0', 'room/a m1', 'room/a m2', 'room/last kept', 'room/gone bye']);
        const late = await run('mosquitto_sub', ['-V', version, '-p', port, '-C', '1', '-v', '-t', 'room/+']);
        assert.equal(late.stdout, 'room/last kept\n');
      });

      it('keeps the session of a client that was killed', async () => {
        const kept = ['-c', '-q', '1', '-t', 'job', ...(version === 'mqttv5' ? ['-x', '60'] : [])];
        const before = await read('worker', ...kept);
        await publish('-q', '1', '-t', 'job', '-m', '1');
        await eventually('it gets the first', () => before.length === 1);
        readers.at(-1)?.kill('SIGKILL');
        await eventually('it has gone', () => opened.stats().clients === 0);
        for (const job of ['2', '3']) await publish('-q', '1', '-t', 'job', '-m', job);
        const words = ['-V', version, '-p', port, '-i', 'worker', '-C', '2', ...kept];
        const { stdout } = await run('mosquitto_sub', words);
        assert.equal(stdout, '2\n3\n');
      });
    });
  }

  for (const [version, protocol] of [
    ['3.1.1', '4'],
    ['5', '5'],
  ] as const) {
    it(`serves Paho for Python with MQTT ${version}`, async function paho() {
      skipWithout(this, [python, '-c', 'import paho.mqtt.client']);
      const { stdout } = await run(python, ['test/servers/paho_broker.py', port, protocol]);
      assert.equal(stdout, 'done\n');
    });
  }
});
