/** The parsers on our ports that read one short unit. With any input they give a result within its bounds, or the fault that their callers expect. */
import assert from 'node:assert/strict';
import { isIP } from 'node:net';
import { generate as generateCoap, parse as parseCoap } from 'coap-packet';
import * as fc from 'fast-check';
import { generate } from 'mqtt-packet';
import { decodeHello, encodeHello, nonceBytes, splitProof } from '../../src/cluster/link/hello-message.ts';
import { readCompositeMetadata, writeCompositeMetadata } from '../../src/cluster/rpc/composite-metadata.ts';
import { SocketFrame } from '../../src/console/clients/socket-frame.ts';
import { isLoopbackHost } from '../../src/base/address.ts';
import { readField } from '../../src/base/errors.ts';
import { isNodeName } from '../../src/base/ids.ts';
import { exceedsStructureBytes } from '../../src/base/json-size.ts';
import { bytesToText, textToBytes } from '../../src/base/text.ts';
import { blockBytesMax, findBlock } from '../../src/features/devices/network/coap/coap-options.ts';
import { lineToMessage } from '../../src/features/devices/network/framing/topic-line.ts';
import { readConnect } from '../../src/io/mqtt/machine/read-connect.ts';
import { readPacket } from '../../src/io/mqtt/machine/read-packet.ts';
import { findForwardedHost } from '../../src/io/transport/forwarded-for.ts';
import { proxiesToRanges } from '../../src/io/transport/proxies-field.ts';
import { speak } from '../features/devices/protocols/speaker.ts';
import { fuzzRuns, mutated } from '../fuzz-runs.ts';

const runs = fuzzRuns();

/** Damaged samples, their beginnings, and any bytes. */
function damaged(...samples: readonly Uint8Array[]): fc.Arbitrary<Uint8Array> {
  const changed = mutated(fc.constantFrom(...samples));
  const cut = fc.tuple(changed, fc.nat()).map(([bytes, at]) => bytes.subarray(0, at % bytes.length));
  return fc.oneof(changed, changed, cut, fc.uint8Array());
}

describe(`the small network-facing parsers (seed ${runs.seed})`, () => {
  it('accept a hello only with a valid name and nonce, and with few capabilities', async () => {
    const who = { name: 'a', epoch: 1, role: 'peer', purpose: 'link', address: 'a:1', wireMin: 1, wireMax: 1 } as const;
    const rest = {
      nonce: new Uint8Array(nonceBytes),
      insists: true,
      expectedName: 'b',
      lastEpoch: 1,
      dialerFirst: true,
    };
    const samples = [1, 70].map((length) =>
      encodeHello('hello', { ...who, ...rest, capabilities: Array.from({ length }, () => 'c') }),
    );
    const property = fc.property(damaged(...samples), (bytes) => {
      assert.equal(splitProof(bytes)?.proof.length ?? 32, 32);
      const { kind, message } = decodeHello(bytes) ?? {};
      if (message === undefined) return;
      assert.ok(message.capabilities.length <= 64 && message.address.length <= bytes.length);
      if (kind === 'hello') assert.ok(isNodeName(message.name) && message.nonce.length === nonceBytes);
    });
    await fc.assert(property, runs);
  });

  it('create no more headers from composite metadata than the limit', async () => {
    const samples = [1, 30, 40].map((length) => {
      const headers = Object.fromEntries(Array.from({ length }, (_, at) => [at === 0 ? '__proto__' : `h${at}`, 'x']));
      return writeCompositeMetadata({ tag: 'shop/twice', dataType: 'application/json', headers });
    });
    const property = fc.property(damaged(...samples), (bytes) => {
      const { headers = {}, route } = readCompositeMetadata(bytes) ?? {};
      assert.ok(Object.keys(headers).length < 32 && Object.getPrototypeOf(headers) === Object.prototype);
      assert.ok(route === undefined || (route.service !== '' && route.service.length + route.method.length < 256));
    });
    await fc.assert(property, runs);
  });

  it('read the properties of MQTT 5 within their packet', async () => {
    const userProperties = { a: ['1', '2'], b: '3' };
    const properties = { userProperties, contentType: 't', correlationData: Buffer.of(1), responseTopic: 'r' };
    const will = { topic: 'w', payload: Buffer.of(1), properties };
    const packets = [
      { cmd: 'connect', protocolVersion: 5, clientId: 'c', username: 'u', will, properties: { userProperties } },
      { cmd: 'publish', topic: 'a', payload: 'x', qos: 1, messageId: 1, dup: false, retain: false, properties },
      { cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 'a', qos: 1 }], properties: { userProperties } },
      { cmd: 'disconnect', reasonCode: 4, properties: { userProperties, sessionExpiryInterval: 1 } },
    ] satisfies Parameters<typeof generate>[0][];
    const samples = packets.map((packet) => generate(packet, { protocolVersion: 5 }));
    const property = fc.property(mutated(fc.constantFrom(...samples)), fc.nat(255), (bytes, behind) => {
      // What lies behind a packet belongs to the next one, or to another client.
      const [one, other] = [behind, behind ^ 0xff].map((byte) => {
        const memory = new Uint8Array(bytes.length + 300).fill(byte);
        memory.set(bytes);
        const packet = memory.subarray(0, bytes.length);
        return [readPacket(packet, 5), readConnect(packet)];
      });
      assert.deepEqual(one, other);
    });
    await fc.assert(property, runs);
  });

  it('trust X-Forwarded-For only from a proxy, only its last hops, and no loopback address from another machine', async () => {
    const proxies = proxiesToRanges(['10.0.0.0/8']);
    const odd = fc.constantFrom(
      '10.0.0.2',
      '127.0.0.1',
      '::1',
      '::ffff:127.0.0.1',
      '[::1]:80',
      '1.2.3.4:5',
      '',
      'unknown',
    );
    const header = fc.array(fc.oneof(odd, fc.ipV4(), fc.ipV6(), fc.string())).map((hops) => hops.join(', '));
    const property = fc.property(header, (text) => {
      assert.equal(findForwardedHost('192.0.2.1', text, proxies), '192.0.2.1');
      assert.equal(findForwardedHost('10.0.0.1', `${text}, 192.0.2.7`, proxies), '192.0.2.7');
      const host = findForwardedHost('10.0.0.1', text, proxies);
      assert.ok(isIP(host) !== 0 && !isLoopbackHost(host), host);
    });
    await fc.assert(property, runs);
  });

  it('split a device line into a short topic and the payload', async () => {
    const samples = ['p/d/report {}', 'p/d/event/x\r\n', 'x'.repeat(2000)].map(textToBytes);
    const property = fc.property(damaged(...samples), (line) => {
      const { topic, payload } = lineToMessage(line);
      assert.ok(topic.length <= 1024 && !/[ \r\n]/.test(topic));
      assert.ok(topic.length + payload.length <= line.length && payload.length >= line.length - 1026);
    });
    await fc.assert(property, runs);
  });

  it('give a CoAP block a valid size, whatever its option contains', async () => {
    const property = fc.property(fc.uint8Array({ maxLength: 9 }), (value) => {
      const packet = parseCoap(
        generateCoap({ messageId: 1, options: [{ name: 'Block1', value: Buffer.from(value) }] }),
      );
      const { index = -1, size = 0 } = findBlock(packet, 'Block1') ?? {};
      assert.ok(Number.isSafeInteger(index) && index >= 0 && size >= 16 && size <= blockBytesMax);
    });
    await fc.assert(property, runs);
  });

  it('accept a browser message only with a type and an id', async () => {
    const sample = textToBytes('{"type":"publish","id":1,"topic":"/a","headers":{"a":"b"},"value":[{}]}');
    const property = fc.property(fc.oneof(damaged(sample).map(bytesToText), fc.json()), (text) => {
      let frame: SocketFrame;
      try {
        frame = new SocketFrame(text);
      } catch (error) {
        assert.equal(readField(error, 'code'), 'protocol');
        return;
      }
      assert.ok(typeof frame.type === 'string' && Number.isSafeInteger(frame.id));
    });
    await fc.assert(property, runs);
  });

  it('never underestimate the number of objects in JSON', async () => {
    const count = (value: unknown): number =>
      typeof value === 'object' && value !== null
        ? Object.values(value).reduce<number>((sum, part) => sum + count(part), 1)
        : 0;
    const property = fc.property(fc.json(), (text) => {
      assert.ok(exceedsStructureBytes(text, 64 * count(JSON.parse(text)) - 1));
    });
    await fc.assert(property, runs);
  });

  it('turn each payload of the json and jetlinks protocols into messages or an error', async () => {
    const speakers = [await speak('json'), await speak('jetlinks')];
    const ends = ['report', 'reply', 'event/e', 'properties/report', 'properties/read/reply', 'function/invoke/reply'];
    const more = [
      'register',
      'online',
      'time-sync',
      'direct',
      'child/c/register',
      'child-reply/c/properties/write/reply',
    ];
    const topic = fc.tuple(fc.constantFrom('p/d/', '/p/d/', '//', ''), fc.constantFrom(...ends, ...more));
    const name = fc.constantFrom('id', 'messageId', 'properties', 'headers', 'timestamp', 'success', 'data', 'output');
    const payload = fc.oneof(
      fc.dictionary(name, fc.jsonValue()).map((value) => JSON.stringify(value)),
      fc.json(),
      fc.string(),
    );
    const property = fc.property(topic, payload, (levels, text) => {
      for (const { hear } of speakers) {
        const items = hear(levels.join(''), text);
        assert.ok(items.length <= 3 && items.every(([kind]) => typeof kind === 'string'));
      }
    });
    await fc.assert(property, runs);
  });
});
