/** A move from a real mosquitto. */
import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import type { MqttClient } from 'mqtt';
import { freePort } from '../../bench/harness/ports.ts';
import { createNode, loadDeviceProtocol, startListener } from '../../src/index.ts';
import { makeCommandLine } from '../cli/cli-fixture.ts';
import { eventually } from '../integration/process-fixture.ts';
import { RealBrokers } from '../integration/real-brokers.ts';
import { skipWithout } from './needs.ts';

describe('a migration from mosquitto', function move() {
  this.timeout(120_000);
  const real = new RealBrokers();

  before(function mosquitto() {
    skipWithout(this, ['sh', '-c', 'command -v mosquitto']);
  });

  async function startMosquitto(lines: string): Promise<{ server: ChildProcess; client: MqttClient; url: string }> {
    const port = await freePort();
    const config = real.file('mosquitto.conf', `listener ${port} 127.0.0.1\nallow_anonymous true\n${lines}\n`);
    const server = spawn('mosquitto', ['-c', config]);
    real.onEnd(() => server.kill('SIGKILL'));
    let log = '';
    server.stderr.on('data', (text) => (log += String(text)));
    await eventually('mosquitto runs', () => log.includes('running'));
    const url = `mqtt://127.0.0.1:${port}`;
    return { server, client: await real.connect(url), url };
  }

  it('lets the bridge of a site connect, with its state and its will', async () => {
    const { broker, url } = await real.start();
    const watcher = await real.connect(url);
    const seen: string[] = [];
    watcher.on('message', (topic, payload) => seen.push(`${topic} ${String(payload)}`));
    await watcher.subscribeAsync(['$SYS/broker/connection/#', 'site/#']);
    const { server, client } = await startMosquitto(
      `connection up\naddress ${broker.address}\nremote_clientid site\ntopic # out 1`,
    );
    await eventually('the bridge connects', () => seen.includes('$SYS/broker/connection/site/state 1'));
    await client.publishAsync('site/a', '21', { qos: 1 });
    await eventually('its message comes', () => seen.at(-1) === 'site/a 21');
    server.kill('SIGKILL');
    await eventually('its will comes', () => seen.at(-1) === '$SYS/broker/connection/site/state 0');
  });

  it('copies more retained messages than a queue of mosquitto holds', async () => {
    const { client, url: from } = await startMosquitto('sys_interval 1');
    const topics = Array.from({ length: 3000 }, (_, number) => `room/${number}`);
    for (const topic of topics) await client.publishAsync(topic, topic, { qos: 1, retain: true });
    const { broker, url } = await real.start();
    const { run, terminal } = makeCommandLine();
    assert.equal(await run('retained', 'copy', from, url), 0);
    assert.deepEqual(
      [terminal.lines, terminal.notes, broker.stats().retained],
      [['retained messages copied: 3000'], [], 3000],
    );
  });

  it('reads 5,000 entities of Home Assistant from a mosquitto with its default limits', async () => {
    const { client, url } = await startMosquitto('');
    const devices = Array.from({ length: 250 }, (_, number) => `d${number}`);
    const entities = Array.from({ length: 20 }, (_, number) => `e${number}`);
    const stateOf = (device: string): object => Object.fromEntries(entities.map((name) => [name, device + name]));
    // Zigbee2MQTT announces with QoS 1, and only such messages count against the queue of a subscriber.
    const retain = (topic: string, value: object): Promise<unknown> =>
      client.publishAsync(topic, JSON.stringify(value), { qos: 1, retain: true });
    for (const device of devices) {
      // Messages as long as the real ones fill the socket and the queue, and mosquitto then drops those of QoS 0 too.
      const common = {
        state_topic: `z/${device}`,
        device: { identifiers: [device] },
        origin: { name: 'x'.repeat(1600) },
      };
      for (const name of entities) {
        const config = { ...common, value_template: `{{ value_json.${name} }}` };
        await retain(`homeassistant/sensor/${device}/${name}/config`, config);
      }
      await retain(`z/${device}`, stateOf(device));
    }
    const node = createNode({ port: 0, seeds: [], logger: false });
    real.onEnd(() => node.stop());
    await node.start();
    await startListener(node, { connect: url, protocol: await loadDeviceProtocol(['homeassistant']) });
    for (const device of devices) {
      const read = async (): Promise<object> => (await node.devices.read(`homeassistant/${device}`)).properties;
      await eventually(
        `${device} has all entities`,
        async () => Object.keys(await read()).length === entities.length,
        90_000,
      );
      assert.deepEqual(await read(), stateOf(device));
    }
  }).timeout(150_000);
});
