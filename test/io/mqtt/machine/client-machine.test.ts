import assert from 'node:assert/strict';
import { generate, type Packet, parser } from 'mqtt-packet';
import { SeededRandom } from '../../../../src/base/random.ts';
import { ClientMachine } from '../../../../src/io/mqtt/machine/client/client-machine.ts';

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
  const answers: [number, readonly number[]][] = [];
  const note = (what: string) => (): void => void seen.push(what);
  const machine = new ClientMachine<number>(
    0,
    login,
    { responseTimeoutMs: 1000, inFlightMax: 10, packetBytesMax: 100 },
    {
      connected: note('connected'),
      message: note('message'),
      skipped: note('skipped'),
      published: note('published'),
      subscribed: (...answer) => void answers.push(answer),
      failed: (kind) => void seen.push(`failed ${kind}`),
    },
  );
  return { machine, seen, answers };
}

describe('the MQTT client', () => {
  it('distinguishes a server that refuses the client from one that closes because of a message', () => {
    for (const [reasonCode, kind] of [
      [0x97, 'refused'],
      [0x95, 'closed'],
    ] as const) {
      const { machine, seen } = open();
      machine.receive(0, Buffer.concat([connack, encode({ cmd: 'disconnect', reasonCode })]));
      assert.equal(seen.at(-1), `failed ${kind}`);
    }
  });

  it('respects the limits of the server, and writes packets that another parser reads', () => {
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
        extraUserProperty: ['id', 'ä'],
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
      [machine.capacity, sent.topic, sent.retain, sent.payload.length, sent.properties?.userProperties?.['id']],
      [1, 'wärme/温度', false, 200, 'ä'],
    );
  });

  it('detects a silent server by ping, but not while reading is paused', () => {
    const { machine, seen } = open();
    machine.receive(0, connack);
    machine.tick(machine.nextMs);
    machine.tick(machine.nextMs, true);
    assert.equal(machine.nextMs, 5000);
    machine.tick(5000);
    assert.deepEqual(seen, ['connected', 'failed silent']);
  });

  it('parses bytes in any chunks, and does nothing after corrupt ones have closed it @slow', () => {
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

describe('the subscriptions of the MQTT client', () => {
  const flags = { qos: 1, noLocal: false, retainAsPublished: false, retainHandling: 0 } as const;
  const suback = (messageId: number, granted: number[]): Buffer => encode({ cmd: 'suback', messageId, granted });

  function subscribe(count: number) {
    const client = open();
    client.machine.receive(0, connack);
    client.machine.takeOutput();
    const filters = Array.from({ length: count }, (_, index) => `f/${index}`);
    const id = client.machine.subscribe(
      0,
      filters.map((filter) => ({ filter, ...flags })),
    );
    const packets: { id: number; filters: string[] }[] = [];
    parser({ protocolVersion: 5 })
      .on('packet', (packet) => {
        assert.ok(packet.cmd === 'subscribe');
        packets.push({ id: packet.messageId ?? 0, filters: packet.subscriptions.map(({ topic }) => topic) });
      })
      .parse(Buffer.from(client.machine.takeOutput() ?? []));
    return { ...client, id, filters, packets };
  }

  it('are sent in order, at most eight per packet', () => {
    for (const [count, sizes] of [
      [1, [1]],
      [8, [8]],
      [9, [8, 1]],
      [16, [8, 8]],
      [19, [8, 8, 3]],
    ] as const) {
      const { filters, packets } = subscribe(count);
      assert.deepEqual(
        packets.map((packet) => packet.filters.length),
        sizes,
      );
      assert.deepEqual(
        packets.flatMap((packet) => packet.filters),
        filters,
      );
    }
  });

  it('get one result with the codes in filter order, in whatever order the server responds', () => {
    const { machine, answers, id, filters, packets } = subscribe(19);
    const toCode = (filter: string): number => (filter === 'f/9' ? 0x87 : 1);
    for (const packet of packets.toReversed()) {
      assert.deepEqual([answers.length, machine.isWaiting], [0, true]);
      machine.receive(0, suback(packet.id, packet.filters.map(toCode)));
    }
    assert.deepEqual([answers, machine.isWaiting], [[[id, filters.map(toCode)]], false]);
  });

  it('fail if the server does not acknowledge one packet', () => {
    const { machine, seen, answers, id } = subscribe(9);
    machine.receive(0, suback(id, [1, 1, 1, 1, 1, 1, 1, 1]));
    machine.tick(1000);
    assert.deepEqual([seen.at(-1), answers], ['failed silent', []]);
  });
});
