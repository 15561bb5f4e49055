import assert from 'node:assert/strict';
import type { RawClient } from './gateway/mqtt-fixture.ts';
import { BrokerFixture, subscribed } from './broker-fixture.ts';
import { bytesOf as packet } from './statements/statement-fixture.ts';

/** CONNECT with flags, properties (without their length) and the fields of the payload behind the client id. */
function connect(level: 4 | 5, flags: number, properties: readonly number[], ...rest: readonly string[]): Uint8Array {
  const own = level === 5 ? [properties.length, ...properties] : [];
  return packet(0x10, 'MQTT', level, flags, [0, 60], own, 'c', ...rest);
}

const subscribe = (filter: string, options = 0): Uint8Array => packet(0x82, [0, 1], 0, filter, options);

/** What a client sends after its CONNACK, and what it gets: texts, and `closed` if the connection has ended. */
const dialogues: readonly (readonly [statement: string, packets: readonly Uint8Array[], answers: readonly string[]])[] =
  [
    [
      '1.5.4-1: a topic with half of a surrogate pair',
      [packet(0x30, [0, 3, 0xed, 0xa0, 0x80, 0])],
      ['disconnect 0x81', 'closed'],
    ],
    [
      '1.5.4-1: such a filter in SUBSCRIBE',
      [packet(0x82, [0, 1, 0, 0, 3, 0xed, 0xa0, 0x80, 0])],
      ['disconnect 0x81', 'closed'],
    ],
    [
      '1.5.4-1: such a filter in UNSUBSCRIBE',
      [packet(0xa2, [0, 1, 0, 0, 3, 0xed, 0xa0, 0x80])],
      ['disconnect 0x81', 'closed'],
    ],
    ['1.5.4-2, 4.7.3-2: NUL in a filter', [subscribe('a\0')], ['disconnect 0x81', 'closed']],
    [
      '1.5.5-1: a property length with more bytes than it needs',
      [packet(0x30, 'a', [0x80, 0], 1)],
      ['disconnect 0x81', 'closed'],
    ],
    ['1.5.7-1: a user property that is cut', [packet(0x30, 'a', 4, 0x26, [0, 1, 0x6b])], ['disconnect 0x81', 'closed']],
    ['2.1.3-1: reserved flags', [packet(0xc1)], ['disconnect 0x81', 'closed']],
    ['2.2.1-3: packet identifier 0', [packet(0x32, 'a', [0, 0], 0)], ['disconnect 0x82', 'closed']],
    ['3.1.0-2: a second CONNECT', [connect(5, 2, [])], ['disconnect 0x82', 'closed']],
    ['3.3.1-2: a repetition at QoS 0', [packet(0x38, 'a', 0)], ['disconnect 0x81', 'closed']],
    ['3.3.1-4: QoS 3', [packet(0x36, 'a', [0, 1], 0)], ['disconnect 0x81', 'closed']],
    ['3.3.2-2: a wildcard in a topic', [packet(0x30, 'a/+', 0)], ['disconnect 0x90', 'closed']],
    ['3.3.2-8: alias 0', [packet(0x30, 'a', 3, 0x23, [0, 0])], ['disconnect 0x94', 'closed']],
    ['3.3.2-14: a wildcard in the response topic', [packet(0x32, 'a', [0, 1], 4, 0x08, '#')], ['puback 1 0x90']],
    ['3.3.2-19: an ill-formed content type', [packet(0x30, 'a', 4, 0x03, [0, 1, 0xff])], ['disconnect 0x81', 'closed']],
    ['3.3.4-6: a subscription identifier of a client', [packet(0x30, 'a', 2, 0x0b, 1)], ['disconnect 0x82', 'closed']],
    ['3.6.1-1: flags of PUBREL', [packet(0x60, [0, 1])], ['disconnect 0x81', 'closed']],
    ['3.8.3-2: SUBSCRIBE without a filter', [packet(0x82, [0, 1, 0])], ['disconnect 0x82', 'closed']],
    ['3.8.3-4: No Local on a shared subscription', [subscribe('$share/g/a', 4)], ['disconnect 0x82', 'closed']],
    ['3.8.3-5: reserved bits of a subscription', [subscribe('a', 0xc0)], ['disconnect 0x81', 'closed']],
    ['3.10.4-5: UNSUBSCRIBE of an unknown filter', [packet(0xa2, [0, 1, 0], 'a')], ['unsuback 17']],
    ['3.12.4-1: PINGREQ', [packet(0xc0)], ['pingresp']],
    ['3.14.1-1: flags of DISCONNECT', [packet(0xe1)], ['disconnect 0x81', 'closed']],
    [
      '3.14.2: DISCONNECT that prolongs a session without expiry',
      [packet(0xe0, 0, 5, 0x11, [0, 0, 0, 9])],
      ['disconnect 0x82', 'closed'],
    ],
    ['3.15.1-1: flags of AUTH', [packet(0xf1)], ['disconnect 0x81', 'closed']],
    ['4.3.3: PUBREL for an unknown message', [packet(0x62, [0, 9])], ['pubcomp 9 0x92']],
    ['4.7.1-1: # before the last level', [subscribe('#/a')], ['suback 143']],
    ['4.7.1-2: + as a part of a level', [subscribe('a+')], ['suback 143']],
    ['4.7.3-1: an empty filter', [subscribe('')], ['suback 143']],
    ['4.8.2-1: a shared subscription without a group name', [subscribe('$share//a')], ['suback 143']],
    ['4.12.0-6: AUTH of a client that named no method', [packet(0xf0, 0x18, 0)], ['disconnect 0x82', 'closed']],
    [
      '4.13.1-1: a property that PUBLISH does not have',
      [packet(0x30, 'a', 3, 0x21, [0, 1])],
      ['disconnect 0x81', 'closed'],
    ],
    ['4.13.1-1: PINGREQ with a payload', [packet(0xc0, 0)], ['disconnect 0x81', 'closed']],
  ];

/** First packets, and what their connection gets. */
const greetings: readonly (readonly [statement: string, packet: Uint8Array, answers: readonly string[]])[] = [
  ['3.1.0-1: something else than CONNECT', packet(0xc0), ['closed']],
  ['3.1.2-1: an unknown protocol name', packet(0x10, 'MQTX', 5, 2, [0, 60, 0], 'c'), ['closed']],
  ['3.1.2-2: an unknown version', packet(0x10, 'MQTT', 6, 2, [0, 60, 0], 'c'), ['connack 0x84', 'closed']],
  ['3.1.2-3: the reserved flag', connect(5, 3, []), ['connack 0x81', 'closed']],
  ['3.1.2-11: QoS of a will without a will', connect(5, 0x0a, []), ['connack 0x81', 'closed']],
  ['3.1.2-12: QoS 3 of a will', connect(5, 0x1e, [], '', 't', 'x'), ['connack 0x81', 'closed']],
  ['3.1.2-16: a user name that no flag announces', connect(5, 2, [], 'user'), ['connack 0x81', 'closed']],
  ['3.1.2-17: a user name that is missing', connect(5, 0x82, []), ['connack 0x81', 'closed']],
  [
    '3.1.4-1: Session Expiry Interval twice',
    connect(5, 2, [0x11, 0, 0, 0, 1, 0x11, 0, 0, 0, 1]),
    ['connack 0x82', 'closed'],
  ],
  ['3.1.4-1: Topic Alias in CONNECT', connect(5, 2, [0x23, 0, 1]), ['connack 0x81', 'closed']],
  ['3.1.4-1: authentication data without a method', connect(5, 2, [0x16, 0, 1, 1]), ['connack 0x82', 'closed']],
  ['3.1.4-1: Request Problem Information 7', connect(5, 2, [0x17, 7]), ['connack 0x82', 'closed']],
  ['4.12.0-1: an unknown authentication method', connect(5, 2, [0x15, 0, 1, 0x78]), ['connack 0x8c', 'closed']],
  ['MQTT 3.1.1, 3.1.2-18: bytes behind the last field', connect(4, 2, [], 'user'), ['closed']],
  ['MQTT 3.1.1, 3.1.2-22: a password without a user name', connect(4, 0x42, [], 'password'), ['closed']],
  [
    'MQTT 3.1.1, 3.1.3-8: no client id and no clean session',
    packet(0x10, 'MQTT', 4, 0, [0, 60], ''),
    ['connack 0x2', 'closed'],
  ],
];

describe('the rules of MQTT 5 in a broker', () => {
  for (const [statement, packets, answers] of dialogues) {
    it(`[${statement}]`, async () => {
      const fixture = await new BrokerFixture().start();
      const client = await fixture.connect('client');
      for (const bytes of packets) client.bytes(bytes);
      assert.deepEqual(await answersOf(client), answers);
    });
  }

  for (const [statement, first, answers] of greetings) {
    it(`[${statement}]`, async () => {
      const fixture = await new BrokerFixture().start();
      const client = await fixture.dial(statement.startsWith('MQTT 3.1.1') ? 4 : 5);
      client.bytes(first);
      assert.deepEqual(await answersOf(client), answers);
    });
  }

  it('[1.5.4-3] keep a byte order mark in a topic', async () => {
    const fixture = await new BrokerFixture().start();
    const client = await subscribed(fixture, 'client', { topic: '\uFEFFa', qos: 0 });
    client.bytes(packet(0x30, '\uFEFFa', 0, 0x78));
    client.bytes(packet(0x30, 'a', 0, 0x78));
    assert.deepEqual(await answersOf(client), ['publish \uFEFFa q0 x']);
  });

  it('[3.1.2-24] send nothing above the size that a client accepts', async () => {
    for (const [bytesMax, answers] of [
      [4, ['closed']],
      [8, ['connack 0x95', 'closed']],
      [40, ['connack 0x0']],
    ] as const) {
      const fixture = await new BrokerFixture().start();
      const client = await fixture.dial();
      let most = 0;
      client.onBytes = (bytes) => {
        most = Math.max(most, bytes.length);
      };
      client.bytes(connect(5, 2, [0x27, 0, 0, 0, bytesMax]));
      assert.deepEqual(await answersOf(client), answers);
      assert.ok(most <= bytesMax);
    }
    const fixture = await new BrokerFixture().start();
    const client = await fixture.connect('client', { properties: { maximumPacketSize: 30 } });
    const filters = Array.from({ length: 30 }, () => [0, 1, 0x61, 0]).flat();
    client.bytes(packet(0x82, [0, 1, 0], filters));
    assert.deepEqual(await answersOf(client), ['disconnect 0x95', 'closed']);
  });

  it('[3.2.2-19, 3.4.2-2, 3.9.2-1] give reasons for refusals, unless the client opts out', async () => {
    const authenticate = () => ({ kind: 'admitted', mayPublish: () => false, maySubscribe: () => false }) as const;
    const fixture = await new BrokerFixture({ authenticate }).start();
    for (const requestProblemInformation of [true, false]) {
      const client = await fixture.connect('client', { properties: { requestProblemInformation } });
      client.bytes(packet(0x32, 'a', [0, 1], 0));
      client.bytes(subscribe('a'));
      await client.turn();
      for (const answer of client.packets) {
        assert.ok(answer.cmd === 'puback' || answer.cmd === 'suback');
        assert.equal(typeof answer.properties?.reasonString === 'string', requestProblemInformation, answer.cmd);
      }
      assert.deepEqual(client.take(), ['puback 1 0x87', 'suback 135']);
    }
  });
});

async function answersOf(client: RawClient): Promise<string[]> {
  await client.turn(500);
  return [...client.take(), ...(client.closed ? ['closed'] : [])];
}
