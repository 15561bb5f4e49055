import assert from 'node:assert/strict';
import { connect } from 'node:net';
import { generate } from 'mqtt-packet';
import { encodeSetup } from '../../../src/cluster/link/machine/setup.ts';
import { must } from '../../../src/base/assert.ts';
import { emptyBytes } from '../../../src/base/bytes.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import {
  call,
  type ClusterNode,
  createConsole,
  createMqttBroker,
  createNode,
  defineService,
} from '../../../src/index.ts';
import { readHeapLimit } from '../../../src/io/nodejs/read-heap.ts';
import { SlowReader, type UnreadBytes } from '../../../src/io/transport/unread-bytes.ts';
import { eventually } from '../process-fixture.ts';
import { everybody } from '../../console/everybody.ts';

/** The address of a port, and what a client says there to get long answers, or the events on `/mqtt/a`. */
type Way = (node: ClusterNode) => Promise<readonly [address: string, ...packets: (string | Uint8Array)[]]>;

const subscriber = [
  generate({ cmd: 'connect', clientId: 'slow', keepalive: 0 }),
  generate({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 'a', qos: 0 }] }),
];
const text = 'x'.repeat(200_000);

async function startBroker(node: ClusterNode, proxyProtocol?: string[]): Promise<string> {
  const listen = [{ url: 'mqtt://127.0.0.1:0', ...(proxyProtocol && { proxyProtocol }) }];
  const broker = createMqttBroker(node, { listen, slots: 1, insecure: true });
  await broker.start();
  return new URL(must(broker.urls[0], 'a listener')).host;
}

const ways: Record<string, Way> = {
  'an MQTT client': async (node) => [await startBroker(node), ...subscriber],
  'an MQTT client behind a proxy': async (node) => [
    await startBroker(node, ['127.0.0.1']),
    'PROXY TCP4 10.0.0.1 10.0.0.2 1000 1883\r\n',
    ...subscriber,
  ],
  'a client of the HTTP API': async (node) => {
    const opened = createConsole(node, { listen: '127.0.0.1:0', ...everybody });
    await opened.start();
    const { host } = new URL(opened.url);
    // The second answer waits behind the first, so the system takes none of it.
    return [host, `GET /api/live?topic=/mqtt/a HTTP/1.1\r\nhost: ${host}\r\n\r\n`.repeat(2)];
  },
  'an RSocket client': async (node) => {
    const mimes = { metadataMime: 'message/x.rsocket.composite-metadata.v0', dataMime: 'application/json' };
    const setup = encodeSetup({
      keepAliveMs: 1000,
      lifetimeMs: 600_000,
      ...mimes,
      metadata: emptyBytes,
      data: emptyBytes,
    });
    const contract = defineService('large', { version: '1.0.0', methods: { get: call<unknown, string>() } });
    node.rpc.register(contract, { get: () => text.repeat(60) });
    // A request for one answer on stream 1, with the route as its only metadata.
    const route = [0xfe, 0, 0, 10, 9, ...Buffer.from('large.get')];
    const request = [0, 0, 0, 1, 0x11, 0, 0, 0, route.length, ...route, ...Buffer.from('1')];
    return [node.address, setup, Uint8Array.from([0, 0, request.length, ...request])];
  },
};

describe('the bytes buffered for the clients of a real node', () => {
  let node: ClusterNode;
  let unread: UnreadBytes;
  let warnings: string[];

  beforeEach(async () => {
    warnings = [];
    const logger = { ...silentLogger, warn: (message: string) => void warnings.push(message) };
    node = createNode({ port: 0, seeds: [], logger, authenticate: () => Promise.resolve('slow') });
    await node.start();
    unread = must(node.parts.unread, 'the count of a real node');
  });
  afterEach(() => node.stop());

  it('may take half of the heap limit, and a client that is closed for them is logged and counted', () => {
    const bytesMax = Math.max(readHeapLimit() / 2, 128 * 2 ** 20);
    let closed = 0;
    const reader = new SlowReader(unread, () => (closed += 1));
    reader.count(bytesMax);
    assert.equal(closed, 0);
    reader.count(bytesMax + 1);
    assert.deepEqual([closed, unread.bytes], [1, 0]);
    assert.match(node.metricsText(), /^scalebus_slow_clients_closed_total\S* 1$/m);
    assert.match(warnings.join(), /reads slowly was closed/);
  });

  for (const [name, open] of Object.entries(ways)) {
    it(`include those of ${name}, until it leaves`, async () => {
      const [address, ...packets] = await open(node);
      const client = connect(Number(address.split(':')[1]), '127.0.0.1').pause();
      client.on('error', () => client.destroy());
      try {
        for (const packet of packets) client.write(packet);
        await eventually('bytes wait', () => {
          for (let count = 0; count < 4; count += 1) node.bus.publish('/mqtt/a', text);
          return unread.bytes > 0;
        });
      } finally {
        client.destroy();
      }
      await eventually('nothing waits', () => unread.bytes === 0);
    });
  }
});
