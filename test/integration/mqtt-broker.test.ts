import assert from 'node:assert/strict';
import mqtt, { type IClientOptions, type MqttClient } from 'mqtt';
import { type ClusterNode, createMqttBroker, createNode, type MqttBrokerOptions } from '../../src/index.ts';
import { joinTimeoutMs } from '../patient-join.ts';
import { eventually } from './process-fixture.ts';

describe('an MQTT broker over TCP', () => {
  const nodes: ClusterNode[] = [];
  const clients: MqttClient[] = [];

  afterEach(async () => {
    await Promise.all(clients.splice(0).map((client) => client.endAsync(true)));
    await Promise.all(nodes.splice(0).map((node) => node.stop()));
  });

  const openBroker = async (
    options: MqttBrokerOptions = {},
    seeds: readonly string[] = [],
  ): Promise<{ readonly node: ClusterNode; readonly url: string }> => {
    const node = createNode({ port: 0, seeds, joinTimeoutMs, logger: false });
    nodes.push(node);
    await node.start();
    const broker = createMqttBroker(node, { listen: '127.0.0.1:0', ...options });
    await broker.start();
    return { node, url: `mqtt://${broker.address}` };
  };

  const connect = async (url: string, options: IClientOptions): Promise<MqttClient> => {
    const client = await mqtt.connectAsync(url, { reconnectPeriod: 0, ...options });
    clients.push(client);
    return client;
  };

  for (const protocolVersion of [3, 4, 5] as const) {
    it(`serves MQTT.js at protocol level ${protocolVersion}`, async () => {
      const { url } = await openBroker();
      const old = protocolVersion === 3 ? { protocolId: 'MQIsdp' as const } : {};
      const kept = { ...old, protocolVersion, clean: false, properties: { sessionExpiryInterval: 60 } };
      const got: string[] = [];
      const take = (topic: string, payload: Buffer): void => void got.push(`${topic} ${payload.toString()}`);
      const first = await connect(url, { ...kept, clientId: 'reader' });
      await first.subscribeAsync('a/#', { qos: 2 });
      await first.endAsync();
      const writer = await connect(url, { ...old, protocolVersion, clientId: 'writer' });
      for (const qos of [1, 2] as const) await writer.publishAsync('a/b', `m${qos}`, { qos });
      await writer.publishAsync('a/last', 'kept', { qos: 1, retain: true });
      // The messages may come with the CONNACK, so the listener is there before.
      const reader = mqtt.connect(url, { ...kept, clientId: 'reader', reconnectPeriod: 0 });
      clients.push(reader);
      reader.on('message', take);
      await eventually('the session continues', () => got.length === 3);
      assert.deepEqual(got.toSorted(), ['a/b m1', 'a/b m2', 'a/last kept']);
      const late = await connect(url, { ...old, protocolVersion, clientId: 'late' });
      late.on('message', take);
      await late.subscribeAsync('a/last');
      await eventually('the retained message comes', () => got.length === 4);
    });
  }

  it('reaches clients and programs on other nodes', async () => {
    const one = await openBroker();
    const two = await openBroker({}, [one.node.address]);
    await eventually(
      'the nodes know each other',
      () => one.node.members().length === 2 && two.node.members().length === 2,
    );
    const got: string[] = [];
    const workers = await Promise.all([one, two].map(({ url }, index) => connect(url, { clientId: `w${index}` })));
    for (const [index, worker] of workers.entries()) {
      worker.on('message', (topic, payload, packet) =>
        got.push(`w${index} ${topic} ${payload.toString()} ${packet.qos}`),
      );
      // SUBACK says that messages of every node arrive.
      await worker.subscribeAsync('all/+', { qos: 1 });
    }
    const writer = await connect(one.url, { clientId: 'writer', protocolVersion: 5 });
    await writer.publishAsync('all/x', 'hi', { qos: 1 });
    await eventually('both get it', () => got.length === 2);
    assert.deepEqual(got.toSorted(), ['w0 all/x hi 1', 'w1 all/x hi 1']);
    got.splice(0);
    for (const worker of workers) await worker.subscribeAsync('$share/g/job', { qos: 1 });
    for (let index = 0; index < 20; index += 1) await writer.publishAsync('job', String(index), { qos: 1 });
    await eventually('each job has one worker', () => got.length >= 20);
    assert.equal(new Set(got.map((text) => text.split(' ')[2])).size, 20);
    assert.equal(got.length, 20);
  });
});
