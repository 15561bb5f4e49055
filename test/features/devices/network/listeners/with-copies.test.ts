import assert from 'node:assert/strict';
import { generate, parse } from 'coap-packet';
import { readField } from '../../../../../src/base/errors.ts';
import { createMqttBroker } from '../../../../../src/features/broker/mqtt-broker.ts';
import { createMqttGateway } from '../../../../../src/features/broker/mqtt-gateway.ts';
import { SimMqttClient } from '../../../../testing/scenarios/broker/sim-mqtt-client.ts';
import { loadDevices } from '../../../../../src/features/devices/api/directory.ts';
import { Site } from './site.ts';

const options = { copies: 3, data: '/data', logger: false } as const;
const topics = ['/device/*/*/message/property/report', '/mqtt/raw'];

/** The only copy of the stream is on node c, so that no other node can take it over. */
async function openStream(site: Site): Promise<void> {
  await site.load(site.node('c').streams.define('reports', { topics, copies: 1 }));
}

async function withSinkAway(open: (site: Site) => Promise<unknown>): Promise<Site> {
  const site = await Site.openWith(options, 'b', 'c');
  await site.load(loadDevices(site.node('b')));
  await open(site);
  await openStream(site);
  await site.pass(8000);
  await site.settle(site.stop('c'));
  return site;
}

async function bringBack(site: Site): Promise<void> {
  await site.add('c', options);
  await openStream(site);
  await site.pass(5000);
}

async function readStream(site: Site): Promise<unknown[]> {
  const found: unknown[] = [];
  const read = async (): Promise<void> => {
    const stream = await site.node('c').streams.open('reports');
    for await (const { topic, value } of stream.read({ untilNow: true })) {
      found.push(readField(readField(value, 'properties'), 'n') ?? topic);
    }
  };
  await site.settle(read());
  return found;
}

describe('a report whose stream is unavailable, with replication @slow', function suite() {
  this.timeout(120_000);

  it('gets 503 over HTTP', async () => {
    const site = await withSinkAway((one) => one.listen({ listen: 'http://a:7000' }));
    const post = 'POST /p/d/report HTTP/1.1\r\nContent-Length: 7\r\n\r\n{"n":1}';
    const first = await (await site.dial()).say(post);
    await site.pass(21_000);
    assert.match(first.take(), /^HTTP\/1.1 503.*retry-after/s);
    await bringBack(site);
    const second = await (await site.dial()).say(post, '', '');
    assert.match(second.take(), /^HTTP\/1.1 204/);
    assert.ok((await readStream(site)).includes(1));
  });

  it('gets no ACK over CoAP until its retransmission is stored', async () => {
    const site = await withSinkAway((one) => one.listen({ listen: 'coap://a:7000' }));
    const path = ['p', 'd', 'report'].map((level) => ({ name: 'Uri-Path', value: Buffer.from(level) }) as const);
    const payload = Buffer.from('{"n":1}');
    const request = generate({ code: 'POST', confirmable: true, messageId: 1, options: path, payload });
    const socket = await site.bind();
    await socket.say(request);
    await site.pass(21_000);
    await bringBack(site);
    assert.equal(socket.got.length, 0);
    await socket.say(request);
    await site.until(() => socket.got.length > 0);
    assert.deepEqual([socket.got.map((bytes) => parse(bytes).code), (await readStream(site)).at(-1)], [['2.04'], 1]);
  });

  const ways = {
    gateway: (site: Site) => site.load(createMqttGateway(site.node('a'), { listen: 'a:1883', insecure: true }).start()),
    broker: (site: Site) =>
      site.load(
        Promise.all(
          ['a', 'b'].map((name) =>
            createMqttBroker(site.node(name), {
              listen: `${name}:1883`,
              insecure: true,
              devices: true,
              slots: 4,
            }).start(),
          ),
        ),
      ),
  };

  for (const [way, topic, qos] of [
    ['gateway', 'p/d/report', 2],
    ['broker', 'p/d/report', 1],
    ['broker', 'raw', 1],
    ['broker', 'raw', 2],
  ] as const) {
    it(`on ${topic} is acknowledged by the MQTT ${way} at QoS ${qos} when it is stored, once and in order`, async () => {
      const site = await withSinkAway(ways[way]);
      const client = new SimMqttClient(site, { clientId: 'd' });
      client.connect('a');
      await site.until(() => client.state === 'connected');
      for (const n of [1, 2, 3]) client.publish(topic, JSON.stringify({ n }), qos);
      await site.pass(3000);
      assert.equal(client.acknowledged.size, 0);
      await bringBack(site);
      assert.equal(client.acknowledged.size, 3);
      assert.deepEqual(
        await readStream(site),
        topic === 'raw' ? Array.from({ length: 3 }, () => '/mqtt/raw') : [1, 2, 3],
      );
    });
  }
});
