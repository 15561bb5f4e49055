import assert from 'node:assert/strict';
import { connectAsync, type IConnackPacket } from 'mqtt';
import { createMqttBroker, createMqttGateway, createNode } from '../../../../src/index.ts';

describe('the MQTT server for devices only', () => {
  it('has no TLS, no WebSocket and no list of logins', async () => {
    const node = createNode({ port: 0, seeds: [], logger: false });
    await node.start();
    try {
      for (const more of [{ tls: {} }, { listen: 'ws://127.0.0.1:0' }, { logins: [] }]) {
        assert.throws(() => createMqttGateway(node, { listen: '127.0.0.1:0', ...more }), { code: 'invalid-options' });
      }
    } finally {
      await node.stop();
    }
  });

  it('passes no message to another client, and stores no session', async () => {
    const node = createNode({ port: 0, seeds: [], logger: false });
    await node.start();
    const gateway = createMqttGateway(node, { listen: '127.0.0.1:0' });
    await gateway.start();
    const connect = (clientId: string) =>
      connectAsync(`mqtt://${gateway.address}`, { clientId, clean: false, reconnectPeriod: 0 });
    const [reader, writer] = [await connect('reader'), await connect('writer')];
    try {
      const topics: string[] = [];
      reader.on('message', (topic) => topics.push(topic));
      await Promise.allSettled([reader.subscribeAsync('p/a/report', { qos: 1 })]);
      await writer.publishAsync('p/a/report', '{}', { qos: 1 });
      // The answer comes behind all that the server has sent to this client before.
      await reader.publishAsync('p/b/report', '{}', { qos: 1 });
      await reader.endAsync();
      const connack = await new Promise<IConnackPacket>((resolve) => reader.reconnect().once('connect', resolve));
      assert.deepEqual([topics, connack.sessionPresent], [[], false]);
    } finally {
      await Promise.all([reader.endAsync(true), writer.endAsync(true)]);
      await node.stop();
    }
  });

  it('shares neither messages nor client ids with a broker on the same node', async () => {
    const node = createNode({ port: 0, seeds: [], logger: false });
    await node.start();
    await using broker = createMqttBroker(node, { listen: '127.0.0.1:0' });
    await using gateway = createMqttGateway(node, { listen: '127.0.0.1:0' });
    await Promise.all([broker.start(), gateway.start()]);
    const options = { clientId: 'same', reconnectPeriod: 0 };
    const atBroker = await connectAsync(`mqtt://${broker.address}`, options);
    const atGateway = await connectAsync(`mqtt://${gateway.address}`, options);
    try {
      const topics: string[] = [];
      for (const client of [atBroker, atGateway]) client.on('message', (topic) => topics.push(topic));
      node.bus.subscribe('/mqtt/p/a/report', ({ topic }) => void topics.push(topic));
      await atGateway.subscribeAsync('p/a/command/+', { qos: 1 });
      await atBroker.publishAsync('p/a/command/open', '{}', { qos: 1 });
      await atBroker.subscribeAsync('p/+/report', { qos: 1 });
      await atGateway.publishAsync('p/a/report', '{}', { qos: 1, retain: true });
      await atBroker.publishAsync('other', '', { qos: 1 });
      assert.deepEqual([topics, broker.stats().retained, broker.stats().clients], [[], 0, 1]);
      assert.deepEqual([gateway.stats().network['clients'], gateway.stats().counters.published], [1, 1]);
    } finally {
      await Promise.all([atBroker.endAsync(true), atGateway.endAsync(true)]);
      await node.stop();
    }
  });
});
