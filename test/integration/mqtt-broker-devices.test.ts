import assert from 'node:assert/strict';
import { on } from 'node:events';
import { connect } from 'node:net';
import type { MqttClient } from 'mqtt';
import { generate, type Packet, parser } from 'mqtt-packet';
import { type LogFields, silentLogger } from '../../src/base/logger.ts';
import { loadProducts } from '../../src/index.ts';
import { eventually } from './process-fixture.ts';
import { codeOf, nextDisconnect, nextMessage, RealBrokers } from './real-brokers.ts';

/** Answers commands as a device does. Returns the topics of all that it gets. */
function obey(device: MqttClient): string[] {
  const topics: string[] = [];
  device.on('message', (topic, payload) => {
    topics.push(topic);
    const { id, input } = JSON.parse(payload.toString()) as { id: string; input: unknown };
    device.publish('room/r1/reply', JSON.stringify({ id, output: input }), { qos: 1 });
  });
  return topics;
}

describe('devices on the port of an MQTT broker', function devices() {
  this.timeout(60_000);
  const real = new RealBrokers();
  const fan = '/device/room/r1/command/fan';

  it('are decoded once in a cluster, and subscribers get the original message', async () => {
    const one = await real.start({ devices: true });
    const two = await real.start({ devices: true }, { seeds: [one.node.address] });
    const events: string[] = [];
    await two.node.bus
      .subscribe('/device/**', ({ topic }) => events.push(topic.split('/').at(-1) ?? ''))
      .ready({ scope: 'cluster' });
    const watcher = await real.connect(two.url);
    await watcher.subscribeAsync('room/#');
    const original = nextMessage(watcher);
    const device = await real.connect(one.url, { will: { topic: 'room/r1/event/gone', payload: Buffer.of() } });
    await device.publishAsync('room/r1/report', '{"t": 1}', { qos: 2 });
    assert.equal(await original, 'room/r1/report {"t": 1}');
    const will = nextMessage(watcher);
    device.stream.destroy();
    assert.equal(await will, 'room/r1/event/gone ');
    await eventually('the device is offline', () => events.includes('offline'));
    assert.deepEqual(events, ['online', 'report', 'gone', 'offline']);
  });

  for (const filter of ['room/r1/command/+', 'room/r1/#']) {
    it(`receive only their commands through ${filter}, even beside an observer and in a resumed session`, async () => {
      const { node, url } = await real.start({ devices: true });
      const kept = { clientId: 'r1', clean: false, protocolVersion: 4 } as const;
      const first = await real.connect(url, kept);
      await first.subscribeAsync(filter, { qos: 1 });
      await first.publishAsync('room/r1/report', '{"t":1}', { qos: 1 });
      await first.endAsync();
      const topics = obey(await real.connect(url, kept));
      await (await real.connect(url)).subscribeAsync('+/r1/#');
      for (const speed of [1, 2, 3]) assert.equal((await node.bus.request(fan, speed)).value, speed);
      assert.deepEqual(
        topics,
        [1, 2, 3].map(() => 'room/r1/command/fan'),
      );
    });
  }

  for (const clean of [true, false]) {
    it(`share the Receive Maximum between commands and other messages (clean: ${clean})`, async () => {
      const { node, url } = await real.start({ devices: true });
      const socket = connect(Number(new URL(url).port), '127.0.0.1');
      real.onEnd(() => socket.destroy());
      const reader = parser({ protocolVersion: 5 });
      const packets = on(reader, 'packet');
      socket.on('data', (bytes: Buffer) => reader.parse(bytes));
      const answerTo = async (packet?: Packet): Promise<Packet> => {
        if (packet !== undefined) socket.write(generate(packet, { protocolVersion: 5 }));
        return ((await packets.next()).value as [Packet])[0];
      };
      const properties = { receiveMaximum: 1, sessionExpiryInterval: clean ? 0 : 60 };
      await answerTo({ cmd: 'connect', protocolVersion: 5, clientId: 'r1', clean, properties });
      const subscriptions = ['news', 'room/r1/command/+'].map((topic) => ({ topic, qos: 1 as const }));
      await answerTo({ cmd: 'subscribe', messageId: 1, subscriptions });
      for (const text of ['1', '2']) node.bus.publish('/mqtt/news', text, { headers: { 'mqtt-qos': '1' } });
      let open = await answerTo();
      // A command whose caller has given up is never sent.
      await assert.rejects(node.devices.command('room/r1', 'late', 1, { timeoutMs: 20 }), /was not sent/);
      const command = codeOf(node.bus.request(fan, 1));
      const topics: string[] = [];
      while (topics.length < 2) {
        assert.equal((await answerTo({ cmd: 'pingreq' })).cmd, 'pingresp');
        open = await answerTo({ cmd: 'puback', messageId: open.messageId ?? 0 });
        topics.push(open.cmd === 'publish' ? open.topic : open.cmd);
      }
      assert.deepEqual(topics.toSorted(), ['news', 'room/r1/command/fan']);
      socket.destroy();
      await command;
    });
  }

  it('are decoded by the mqtt-broker resource only with devices: true', async () => {
    const { node, broker } = await real.start({}, { registry: true });
    await broker.stop();
    const reported: string[] = [];
    node.bus.subscribe('/device/room/*/message/**', ({ topic }) => void reported.push(topic.split('/')[3] ?? ''));
    for (const [id, more] of Object.entries({ usual: {}, off: { devices: false }, on: { devices: true } })) {
      const path = real.file(id);
      const text = JSON.stringify({ kind: 'mqtt-broker', name: 'b', slots: 4, listen: `unix:${path}`, ...more });
      await node.resources.wait((await node.resources.apply([{ file: 'b.yaml', text }])).revision);
      await (await real.connect(`mqtt+unix://${path}`)).publishAsync(`room/${id}/report`, '{"t":1}', { qos: 1 });
    }
    await eventually('a report', () => reported.includes('on'));
    assert.deepEqual(reported, ['on']);
  });

  it('receive what another client publishes on their command topic, even if it violates the model', async () => {
    const { node, url } = await real.start({ devices: true });
    const model = 'name: room\ncommands: { fan: { input: { on: boolean } } }';
    await loadProducts(node, [{ file: 'room.yaml', text: model }]);
    const [device, backEnd] = [await real.connect(url), await real.connect(url)];
    await device.subscribeAsync('room/r1/command/+');
    await assert.rejects(node.bus.request(fan, { on: 'maybe' }), { code: 'invalid-value' });
    const got = nextMessage(device);
    const text = '{"id":"1","input":{"on":"maybe"}}';
    await backEnd.publishAsync('room/r1/command/fan', text, { qos: 1 });
    assert.equal(await got, `room/r1/command/fan ${text}`);
  });

  it('are taken over by a newer subscriber of their commands', async () => {
    const { node, url } = await real.start({ devices: true });
    const [older, newer] = [await real.connect(url), await real.connect(url)];
    await node.devices.put('room/r1');
    const end = nextDisconnect(older);
    for (const client of [older, newer]) await client.subscribeAsync('room/r1/command/+');
    assert.equal((await end).reasonCode, 0x8e);
    obey(newer);
    assert.equal((await node.bus.request(fan, 1)).value, 1);
  });

  it('receive commands after their first report if they reconnect with # while the old connection is open', async () => {
    const { node, url } = await real.start({ devices: true });
    const [older, newer] = [await real.connect(url), await real.connect(url)];
    for (const client of [older, newer]) await client.subscribeAsync('room/r1/#');
    // Both may be plain subscribers of a topic that only looks like a device.
    const messages = Promise.all([older, newer].map((client) => nextMessage(client)));
    await newer.publishAsync('room/r1/light', 'on');
    assert.deepEqual(await messages, ['room/r1/light on', 'room/r1/light on']);
    await newer.publishAsync('room/r1/report', '{}', { qos: 1 });
    obey(newer);
    assert.equal((await node.bus.request(fan, 1)).value, 1);
  });

  for (const qos of [0, 1] as const) {
    it(`cause one warning when they publish to a topic without subscribers, at QoS ${qos}`, async () => {
      const topics: unknown[] = [];
      const logger = {
        ...silentLogger,
        warn: (_text: string, fields?: LogFields) => void topics.push(fields?.['topic']),
      };
      const client = await real.connect((await real.start({ devices: true }, { logger })).url);
      await client.publishAsync('room/r1/reprot', '{}', { qos });
      await client.publishAsync('tele/plug/SENSOR', '{}', { qos: 1 });
      assert.deepEqual(topics, ['room/r1/reprot']);
    });
  }

  it("get a reason code for an invalid report and for another device's topic, and may use other topics", async () => {
    const { url } = await real.start({
      devices: true,
      authenticate: () => ({ kind: 'admitted', allows: ({ id }) => id === 'r1' }),
    });
    const client = await real.connect(url);
    const send = (topic: string, text: string): Promise<unknown> =>
      codeOf(client.publishAsync(topic, text, { qos: 1 }));
    await send('room/r1/report', '{}');
    assert.deepEqual(
      [await send('room/r1/report', 'x'), await send('room/r2/report', '{}'), await send('any', 'x')],
      [0x99, 0x87, 0],
    );
  });

  it('reach subscribers only if the directory admits them, and in order', async () => {
    const { node, url } = await real.start({ devices: true });
    await loadProducts(node, [{ file: 'room.yaml', text: 'name: room\nifUnknown: refuse' }]);
    await node.devices.put('room/r1');
    const watcher = await real.connect(url);
    const seen: string[] = [];
    watcher.on('message', (topic) => void seen.push(topic));
    await watcher.subscribeAsync('#');
    const device = await real.connect(url);
    const topics = ['room/stranger/report', 'room/r1/report', 'news', 'room/r1/event/last'];
    await Promise.allSettled(topics.map((topic) => device.publishAsync(topic, '{}', { qos: 1 })));
    await eventually('the last message has arrived', () => seen.includes('room/r1/event/last'));
    assert.deepEqual(seen, topics.slice(1));
  });
});
