import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { generate, type IConnectPacket, type Packet, parser } from 'mqtt-packet';
import { Message } from '../../../../src/io/mqtt/machine/message.ts';
import type { Properties } from '../../../../src/io/mqtt/machine/packets.ts';
import { readConnect } from '../../../../src/io/mqtt/machine/read-connect.ts';
import { readPacket } from '../../../../src/io/mqtt/machine/read-packet.ts';
import { writeConnack, writeReason, writeSuback } from '../../../../src/io/mqtt/machine/write-packet.ts';
import { writePublish } from '../../../../src/io/mqtt/machine/write-publish.ts';
import { fuzzRuns } from '../../../fuzz-runs.ts';

const connect: IConnectPacket = {
  cmd: 'connect',
  protocolId: 'MQTT',
  protocolVersion: 5,
  clientId: 'c',
  clean: true,
  keepalive: 60,
};

describe('MQTT packets', () => {
  it('are refused when they break a rule: CONNECT', () => {
    const valid = generate(connect);
    const faults: Readonly<Record<string, [readonly number[], string]>> = {
      'a byte behind the last field': [[...resized(valid, 1), 0], 'malformed'],
      'the reserved flag': [changed(valid, 9, 3), 'malformed'],
      'will flags without a will': [changed(valid, 9, 0x0a), 'malformed'],
      'a user name that is missing': [changed(valid, 9, 0x82), 'malformed'],
      'MQTT 6': [changed(valid, 8, 6), 'version'],
    };
    for (const [name, [bytes, fault]] of Object.entries(faults)) {
      const result = readConnect(Uint8Array.from(bytes));
      assert.equal(result.kind === 'refused' && result.fault, fault, name);
    }
    // Session Expiry Interval twice; Topic Alias, which is for PUBLISH; Request Problem Information 7; data without a method.
    const properties: readonly [readonly number[], string][] = [
      [[0x11, 0, 0, 0, 1, 0x11, 0, 0, 0, 1], 'protocol-error'],
      [[0x23, 0, 1], 'malformed'],
      [[0x17, 7], 'protocol-error'],
      [[0x16, 0, 1, 1], 'protocol-error'],
      [[0x21, 0, 0], 'protocol-error'],
    ];
    for (const [fields, fault] of properties) {
      const rest = [0, 4, 0x4d, 0x51, 0x54, 0x54, 5, 2, 0, 60, fields.length, ...fields, 0, 1, 0x63];
      const result = readConnect(Uint8Array.of(0x10, rest.length, ...rest));
      assert.equal(result.kind === 'refused' && result.fault, fault, fields.join());
    }
  });

  it('are refused when they break a rule: all others', () => {
    const faults: readonly [string, readonly number[], string][] = [
      ['a length with more bytes than it needs', [0x30, 0x84, 0, 0, 1, 0x61, 0], 'malformed'],
      ['QoS 3', [0x36, 6, 0, 1, 0x61, 0, 1, 0], 'malformed'],
      ['a repetition at QoS 0', [0x38, 4, 0, 1, 0x61, 0], 'malformed'],
      ['packet identifier 0', [0x32, 6, 0, 1, 0x61, 0, 0, 0], 'protocol-error'],
      ['NUL in a topic', [0x30, 4, 0, 1, 0, 0], 'malformed'],
      ['half of a surrogate pair', [0x30, 6, 0, 3, 0xed, 0xa0, 0x80, 0], 'malformed'],
      ['a subscription identifier of a client', [0x30, 6, 0, 1, 0x61, 2, 0x0b, 1], 'protocol-error'],
      ['Receive Maximum in PUBLISH', [0x30, 7, 0, 1, 0x61, 3, 0x21, 0, 1], 'malformed'],
      ['properties that are cut', [0x30, 5, 0, 1, 0x61, 9, 0x26], 'malformed'],
      ['flags of SUBSCRIBE', [0x80, 7, 0, 1, 0, 0, 1, 0x61, 0], 'malformed'],
      ['SUBSCRIBE without a filter', [0x82, 3, 0, 1, 0], 'protocol-error'],
      ['reserved bits of a filter', [0x82, 7, 0, 1, 0, 0, 1, 0x61, 0x40], 'malformed'],
      ['Retain Handling 3', [0x82, 7, 0, 1, 0, 0, 1, 0x61, 0x30], 'protocol-error'],
      ['UNSUBSCRIBE without a filter', [0xa2, 3, 0, 1, 0], 'protocol-error'],
      ['flags of PUBREL', [0x60, 2, 0, 1], 'malformed'],
      ['PINGREQ with a payload', [0xc0, 1, 0], 'malformed'],
      ['a packet of a server', [0x20, 3, 0, 0, 0], 'protocol-error'],
      ['a second CONNECT', [...generate(connect)], 'protocol-error'],
      ['packet type 0', [0, 0], 'malformed'],
    ];
    for (const [name, bytes, fault] of faults) assert.equal(readPacket(Uint8Array.from(bytes), 5), fault, name);
    // MQTT 3.1.1 knows no other options than the quality of service.
    assert.equal(readPacket(Uint8Array.of(0x82, 6, 0, 1, 0, 1, 0x61, 4), 4), 'malformed');
  });

  it('are never read beyond their end, and never throw', async () => {
    const bytes = fc.uint8Array({ maxLength: 60 });
    await fc.assert(
      fc.property(fc.integer({ min: 0, max: 255 }), bytes, fc.constantFrom(3, 4, 5), (head, body, level) => {
        const packet = Uint8Array.of(head, body.length, ...body);
        const result = readPacket(packet, level);
        assert.ok(typeof result === 'string' || result.kind.length > 0);
        assert.ok(readConnect(packet).kind.length > 0);
      }),
      fuzzRuns(300),
    );
  });

  it('agree with those of mqtt-packet', async () => {
    const word = fc
      .string({ unit: 'grapheme', minLength: 1, maxLength: 20 })
      .filter((text) => !/[\0+#\ufffd]/.test(text));
    const fields = fc.record({
      topic: word,
      payload: fc.uint8Array({ maxLength: 300 }),
      qos: fc.constantFrom(0, 1, 2),
      contentType: word,
      messageExpiry: fc.integer({ min: 0, max: 0xffff_ffff }),
      level: fc.constantFrom(4, 5),
    });
    await fc.assert(
      fc.property(fields, ({ topic, payload, qos, contentType, messageExpiry, level }) => {
        const message = new Message({ topic, payload, qos, retain: false, properties: { contentType } });
        const packetId = qos === 0 ? 0 : 77;
        const shared = { qos, packetId, dup: false, retain: true, omitTopic: false };
        const bytes = writePublish(level, message, {
          ...shared,
          subscriberProperties: level === 5 ? { messageExpiry } : undefined,
        });
        const theirs = parsed(bytes, level);
        assert.ok(theirs.cmd === 'publish');
        assert.deepEqual([theirs.topic, theirs.qos, theirs.retain], [topic, qos, true]);
        assert.deepEqual(new Uint8Array(theirs.payload as Buffer), payload);
        const ours = readPacket(bytes, level);
        assert.ok(typeof ours !== 'string' && ours.kind === 'publish');
        assert.deepEqual([ours.topic, ours.packetId, ours.retain], [topic, packetId, true]);
        assert.deepEqual(ours.properties, level === 5 ? { contentType, messageExpiry } : {});
        // A template for many subscribers gives the same bytes.
        message.templates = [];
        const plain = { ...shared, subscriberProperties: undefined };
        const first = writePublish(level, message, { ...plain, packetId: qos === 0 ? 0 : 5 });
        const second = writePublish(level, message, plain);
        message.templates = undefined;
        assert.deepEqual(second, writePublish(level, message, plain));
        assert.equal(first.length, second.length);
      }),
      fuzzRuns(200),
    );
  });

  it('of a server are what mqtt-packet expects', () => {
    const properties: Properties = {
      receiveMax: 5,
      assignedClientId: 'x',
      topicAliasMax: 3,
      userProperties: [['a', 'b']],
    };
    const connack = parsed(writeConnack(5, { sessionPresent: true, code: 0, properties }) ?? new Uint8Array(), 5);
    assert.ok(connack.cmd === 'connack');
    const { userProperties, ...known } = connack.properties ?? {};
    assert.deepEqual(known, { receiveMaximum: 5, assignedClientIdentifier: 'x', topicAliasMaximum: 3 });
    assert.deepEqual({ ...userProperties }, { a: 'b' });
    const suback = parsed(writeSuback(5, 9, [0, 2, 0x87]), 5);
    assert.deepEqual(suback.cmd === 'suback' && [...suback.granted], [0, 2, 0x87]);
    const reason = parsed(writeReason('disconnect', 0x8e, { reasonString: 'why' }), 5);
    assert.equal(reason.cmd === 'disconnect' && reason.properties?.reasonString, 'why');
    // Level 4 has one code for all refusals of a filter, and none for some refusals of a client.
    assert.deepEqual([...writeSuback(4, 9, [1, 0x87])], [0x90, 4, 0, 9, 1, 0x80]);
    assert.equal(writeConnack(4, { sessionPresent: false, code: 0x81, properties: {} }), undefined);
  });
});

function parsed(bytes: Uint8Array, protocolVersion: 4 | 5): Packet {
  const found: Packet[] = [];
  const reader = parser({ protocolVersion });
  reader.on('packet', (packet) => found.push(packet));
  reader.parse(Buffer.from(bytes));
  const [first] = found;
  assert.ok(first !== undefined && found.length === 1);
  return first;
}

function changed(bytes: Uint8Array, at: number, value: number): number[] {
  return [...bytes].with(at, value);
}

function resized(bytes: Uint8Array, more: number): number[] {
  return changed(bytes, 1, (bytes[1] ?? 0) + more);
}
