import assert from 'node:assert/strict';
import { generate, type Packet, parser } from 'mqtt-packet';
import { SeededRandom } from '../../../../src/core/random.js';
import { ClientMachine } from '../../../../src/io/mqtt/machine/client/client-machine.js';

const encode = (packet: Packet): Buffer => generate(packet, { protocolVersion: 5 });
const connack = encode({
  cmd: 'connack',
  sessionPresent: false,
  reasonCode: 0,
  properties: { receiveMaximum: 2, serverKeepAlive: 3, retainAvailable: false, assignedClientIdentifier: 'x' },
});
const publish = (bytes: number): Buffer =>
  encode({ cmd: 'publish', topic: 'a', payload: Buffer.alloc(bytes), qos: 1, messageId: 9, dup: false, retain: false });

function open() {
  const seen: string[] = [];
  const login = {
    level: 5,
    cleanStart: true,
    keepAlive: 60,
    clientId: 'c',
    will: undefined,
    user: undefined,
    password: undefined,
    properties: {},
  } as const;
  const note = (what: string) => (): void => void seen.push(what);
  const machine = new ClientMachine<number>(
    0,
    login,
    { answerMs: 1000, inFlightMax: 10, packetBytesMax: 100 },
    {
      connected: note('connected'),
      message: note('message'),
      skipped: note('skipped'),
      published: note('published'),
      subscribed: note('subscribed'),
      failed: (kind) => void seen.push(`failed ${kind}`),
    },
  );
  return { machine, seen };
}

describe('the MQTT client', () => {
  it('tells a server that refuses the client from one that closes because of a message', () => {
    for (const [reasonCode, kind] of [
      [0x97, 'refused'],
      [0x95, 'closed'],
    ] as const) {
      const { machine, seen } = open();
      machine.receive(0, Buffer.concat([connack, encode({ cmd: 'disconnect', reasonCode })]));
      assert.equal(seen.at(-1), `failed ${kind}`);
    }
  });

  it('follows the terms of the server, and writes what another parser reads', () => {
    const { machine } = open();
    machine.receive(0, connack);
    machine.publish(
      0,
      {
        topic: 'wärme/温度',
        payload: new Uint8Array(200),
        qos: 1,
        retain: true,
        properties: { contentType: 'ö'.repeat(99) },
        mark: ['id', 'ä'],
      },
      1,
    );
    const packets: Packet[] = [];
    parser()
      .on('packet', (packet) => packets.push(packet))
      .parse(Buffer.from(machine.takeOutput() ?? []));
    const [, sent] = packets;
    assert.ok(sent?.cmd === 'publish');
    assert.deepEqual(
      [machine.room, sent.topic, sent.retain, sent.payload.length, sent.properties?.userProperties?.['id']],
      [1, 'wärme/温度', false, 200, 'ä'],
    );
  });

  it('finds a silent server by its ping, but not while it does not read', () => {
    const { machine, seen } = open();
    machine.receive(0, connack);
    machine.tick(machine.nextMs);
    machine.tick(machine.nextMs, true);
    assert.equal(machine.nextMs, 5000);
    machine.tick(5000);
    assert.deepEqual(seen, ['connected', 'failed silent']);
  });

  it('reads bytes in any pieces, and does nothing after damaged ones have ended it @slow', () => {
    const random = new SeededRandom(1);
    for (let round = 0; round < 2000; round += 1) {
      const { machine, seen } = open();
      const bytes = Buffer.concat([connack, publish(5), publish(120), publish(0)]);
      if (round % 4 > 0) bytes[random.below(40)] = random.below(256);
      for (let at = 0; at < bytes.length;) machine.receive(0, bytes.subarray(at, (at += 1 + random.below(30))));
      if (round % 4 === 0) assert.deepEqual(seen, ['connected', 'message', 'skipped', 'message']);
      assert.doesNotMatch(seen.join(), /failed \w+,/);
    }
  });
});
