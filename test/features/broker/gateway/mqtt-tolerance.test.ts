/** Firmware cannot always be changed, so the gateway reads more than the standard allows. */
import assert from 'node:assert/strict';
import { generate } from 'mqtt-packet';
import { connectPacket, MqttFixture } from './mqtt-fixture.ts';

const topic = [0, 1, 0x74];

describe('an MQTT gateway with non-conforming devices', () => {
  /** The answers to these bytes and to a PINGREQ after them. */
  async function answersTo(
    protocolVersion: 4 | 5,
    bytes: Iterable<number>,
  ): Promise<{ answers: string[]; fixture: MqttFixture }> {
    const fixture = await new MqttFixture().start();
    const client = await fixture.connect({ clientId: 'c', protocolVersion });
    client.take();
    client.bytes(Uint8Array.of(...bytes, 0xc0, 0));
    await client.turn();
    return { answers: client.take(), fixture };
  }

  const messages = {
    'DUP at QoS 0': [4, [0x38, 4, ...topic, 0x78]],
    'a length in more bytes than it needs': [4, [0x30, 0x84, 0, ...topic, 0x78]],
    'a length of properties in more bytes than it needs': [5, [0x30, 6, ...topic, 0x80, 0, 0x78]],
    'a property of another packet': [5, [0x30, 10, ...topic, 5, 0x11, 0, 0, 0, 1, 0x78]],
    'an unknown format of the payload': [5, [0x30, 7, ...topic, 2, 0x01, 2, 0x78]],
    'a user property that ends with NUL': [5, [0x30, 13, ...topic, 8, 0x26, 0, 1, 0x61, 0, 2, 0x62, 0, 0x78]],
    'a user property that is not UTF-8': [5, [0x30, 12, ...topic, 7, 0x26, 0, 1, 0x61, 0, 1, 0xe4, 0x78]],
  } as const;
  for (const [name, [version, bytes]] of Object.entries(messages)) {
    it(`accepts a message with ${name}`, async () => {
      const { answers, fixture } = await answersTo(version, bytes);
      assert.deepEqual(answers, ['pingresp']);
      assert.deepEqual(
        fixture.owner.messages.map((message) => [message.topic, message.headers]),
        [['t', {}]],
      );
    });
  }

  it('ignores bytes after the end of a packet, and a PUBACK for no message', async () => {
    const { answers } = await answersTo(4, [0xc0, 1, 0, 0x40, 3, 0, 1, 0, 0x40, 2, 0, 0]);
    assert.deepEqual(answers, ['pingresp', 'pingresp']);
  });

  it('disconnects a client whose filter is not UTF-8', async () => {
    const { answers, fixture } = await answersTo(4, [0x82, 10, 0, 1, 0, 1, 0xe4, 0, ...topic, 1]);
    assert.deepEqual([answers, fixture.owner.takeLog()], [[], ['c in', 'c protocol']]);
  });

  it('admits a client with bytes after its CONNECT', async () => {
    const fixture = await new MqttFixture().start();
    const client = await fixture.dial(4);
    const [head = 0, length = 0, ...body] = generate(connectPacket({ clientId: 'c', protocolVersion: 4 }));
    client.bytes(Uint8Array.of(head, length + 4, ...body, 0, 0, 0, 0));
    await client.turn();
    assert.deepEqual(
      fixture.owner.clients.map(({ clientId }) => clientId),
      ['c'],
    );
  });

  it('gives protocols a payload that is a Buffer', async () => {
    const fixture = await new MqttFixture().start();
    const texts: string[] = [];
    fixture.owner.outcome = ({ payload }) => {
      texts.push(String(payload));
      return 'taken';
    };
    const client = await fixture.connect({ clientId: 'c' });
    await client.say({ cmd: 'publish', topic: 't', payload: 'hello', qos: 0, dup: false, retain: false });
    assert.deepEqual(texts, ['hello']);
  });
});
