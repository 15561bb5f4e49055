import assert from 'node:assert/strict';
import mqtt, { type IClientOptions, type MqttClient } from 'mqtt';
import { createProgram } from '../../src/cli/commands.ts';
import { type ClusterNode, createMqttBroker, createNode } from '../../src/index.ts';
import { KeptTerminal } from '../cli/cli-fixture.ts';

describe('the commands for an MQTT broker', function commands() {
  this.timeout(60_000);
  let node: ClusterNode;
  let client: MqttClient | undefined;

  beforeEach(async () => {
    node = createNode({ name: 'a', port: 0, seeds: [] });
    await node.start();
  });
  afterEach(async () => {
    await client?.endAsync(true);
    await node.stop();
  });

  async function scalebus(...words: readonly string[]): Promise<string> {
    const terminal = new KeptTerminal();
    await createProgram(terminal).run([...words, '--node', node.address]);
    return [...terminal.lines, ...terminal.notes].join('\n');
  }

  async function connect(clean: boolean, more: IClientOptions = {}): Promise<MqttClient> {
    const broker = createMqttBroker(node, { listen: '127.0.0.1:0' });
    await broker.start();
    const options = { clientId: 'me', clean, reconnectPeriod: 0, ...more };
    client = await mqtt.connectAsync(`mqtt://${broker.address}`, options);
    await client.subscribeAsync('room/#', { qos: 1 });
    return client;
  }

  it('list, show and disconnect a client, and end its session', async () => {
    const me = await connect(false);
    assert.match(
      await scalebus('client', 'info', 'me'),
      /^me {2}on a {2}persistent.*MQTT 3.1.1\n {2}subscribed to room\/#$/s,
    );
    const closed = new Promise<void>((resolve) => void me.once('close', resolve));
    await scalebus('client', 'kick', 'me');
    await closed;
    node.bus.publish('/mqtt/room/1', 'x', { headers: { 'mqtt-qos': '1' } });
    assert.equal(await scalebus('client', 'ls'), 'me  away  persistent  subscriptions 1  queued 1  in flight 0');
    await scalebus('client', 'kick', 'me', '--end-session');
    assert.match(await scalebus('client', 'info', 'me'), /client me has no session/);
  });

  it('publish the will of a client that they disconnect', async () => {
    const published = new Promise<string>((resolve) => {
      node.bus.subscribe('/mqtt/gone/*', ({ topic }) => resolve(topic));
    });
    await connect(true, { will: { topic: 'gone/me', payload: Buffer.from('x'), qos: 1, retain: false } });
    await scalebus('client', 'kick', 'me');
    assert.equal(await published, '/mqtt/gone/me');
  });

  it('list and delete retained messages, and show a clean session', async () => {
    const me = await connect(true);
    for (const topic of ['a/1', 'a/2', 'b']) await me.publishAsync(topic, 'x\n', { qos: 1, retain: true });
    assert.equal(await scalebus('retained', 'rm', 'a/+'), 'retained messages deleted: 2');
    assert.equal(await scalebus('retained', 'ls'), 'b  QoS 1  2 B  x\\n');
    assert.match(await scalebus('retained', 'ls', 'a#'), /not an MQTT topic filter/);
    assert.match(await scalebus('client', 'ls', '--json'), /"subscriptions":\["room\/#"\]/);
  });

  it('report the result of a rebalance', async () => {
    await connect(true);
    assert.equal(await scalebus('client', 'rebalance'), 'a  1 -> 1 clients\ndisconnected 0\nbalanced');
  });

  it('report that no broker is running', async () => {
    assert.match(await scalebus('client', 'ls'), /no node runs an MQTT broker/);
  });
});
