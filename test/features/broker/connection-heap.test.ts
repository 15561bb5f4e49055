import assert from 'node:assert/strict';
import type { IConnectPacket } from 'mqtt-packet';
import type { HeapReading } from '../../../src/cluster/access/heap-guard.ts';
import { BrokerFixture, type BrokerFixtureOptions, message, subscribed } from './broker-fixture.ts';
import type { RawClient } from './gateway/mqtt-fixture.ts';

const limitBytes = 100_000;
const ann = { username: 'ann' };
const bob = { username: 'bob' };
const stored = { clean: false, properties: { sessionExpiryInterval: 60 } };

function start(options: BrokerFixtureOptions = {}): Promise<BrokerFixture> {
  const readHeap = () => ({ liveBytes: 0, limitBytes });
  return new BrokerFixture({ authenticate: () => ({ kind: 'admitted' }), readHeap, ...options }).start();
}

function withWill(topic: string, pairs: number): Partial<IConnectPacket> {
  const userProperties = { a: Array.from({ length: pairs }, (_, at) => `v${at}`) };
  return { will: { topic, payload: Buffer.from('gone'), qos: 0, retain: false, properties: { userProperties } } };
}

async function isAdmitted(fixture: BrokerFixture, clientId: string, packet: Partial<IConnectPacket>): Promise<boolean> {
  const [connack] = (await fixture.greet(clientId, packet)).packets;
  return connack?.cmd === 'connack' && connack.reasonCode === 0;
}

async function setAliases(client: RawClient, length: number): Promise<void> {
  for (let topicAlias = 1; topicAlias <= 32; topicAlias += 1) {
    client.send({ ...message(`${topicAlias}`.padEnd(length, 'x'), '', 0), properties: { topicAlias } });
  }
  await client.turn();
}

describe('the heap usage of a broker connection', () => {
  it('includes its topic aliases, where a new one replaces the old one', async () => {
    const fixture = await start();
    const first = await fixture.connect('first', ann);
    const second = await fixture.connect('second', ann);
    for (let round = 0; round < 3; round += 1) await setAliases(first, 700);
    assert.equal(first.closed, false);
    await setAliases(second, 700);
    assert.deepEqual([second.take(), first.closed], [['disconnect 0x97'], false]);
  });

  it('includes the aliases that the broker assigns, which stop when there is no capacity', async () => {
    const fixture = await start({ readHeap: () => ({ liveBytes: 0, limitBytes: 50_000 }) });
    const reader = await subscribed(
      fixture,
      'r',
      { topic: '#', qos: 0 },
      { ...ann, properties: { topicAliasMaximum: 32 } },
    );
    const writer = await fixture.connect('w', bob);
    for (let at = 0; at < 32; at += 1) await writer.say(message(`${at}`.padEnd(1000, 'x'), '', 0));
    const aliases = reader.packets.filter((one) => one.cmd === 'publish' && one.properties?.topicAlias !== undefined);
    assert.ok(reader.packets.length === 32 && aliases.length > 0 && aliases.length < 32, `${aliases.length} aliases`);
  });

  it('includes the strings of its CONNECT', async () => {
    const fixture = await start({ readHeap: () => ({ liveBytes: 0, limitBytes: 12_000 }) });
    const properties = { contentType: 'x'.repeat(3000) };
    const will = { topic: 'w', payload: Buffer.alloc(0), qos: 0, retain: false, properties } as const;
    assert.equal(await isAdmitted(fixture, 'first', { ...ann, will }), true);
    assert.equal(await isAdmitted(fixture, 'second', ann), false);
  });

  for (const clean of [true, false]) {
    it(`includes the QoS 2 messages that a ${clean ? 'clean' : 'stored'} session does not release`, async () => {
      const fixture = await start({ readHeap: () => ({ liveBytes: 0, limitBytes: 12_000 }), inFlightMax: 8 });
      const client = await fixture.connect('one', { ...ann, protocolVersion: 4, clean });
      for (let messageId = 1; messageId <= 200; messageId += 1) client.send({ ...message('a', '', 2), messageId });
      await client.turn(1000);
      assert.ok(client.closed && client.packets.length > 8, `${client.packets.length} answers`);
    });
  }

  it('is enough to publish a will with all its properties', async () => {
    const fixture = await start();
    const reader = await subscribed(fixture, 'reader', { topic: 'w', qos: 0 }, bob);
    (await fixture.connect('one', { ...ann, ...withWill('w', 3) })).connection.destroy();
    await reader.turn(100);
    const [will] = reader.packets;
    assert.deepEqual(will?.cmd === 'publish' && will.properties?.userProperties?.['a'], ['v0', 'v1', 'v2']);
  });
});

describe('a broker whose heap is filled by memory that it does not track', () => {
  it('disconnects the largest login with a reason, keeps its stored sessions, and drops only large wills', async () => {
    let collect: (reading: HeapReading) => void = () => undefined;
    const large = 1e8;
    const fixture = await start({
      readHeap: () => ({ liveBytes: 0, limitBytes: large }),
      watchHeap: (listener) => {
        collect = listener;
        return () => undefined;
      },
    });
    const reader = await subscribed(fixture, 'reader', { topic: 'w/+', qos: 0 }, bob);
    const slow = await subscribed(fixture, 'slow', { topic: `a/${'b/'.repeat(25)}#`, qos: 1 }, { ...ann, ...stored });
    const others = [await fixture.connect('light', { ...ann, ...withWill('w/light', 3) })];
    others.push(await fixture.connect('heavy', { ...ann, ...withWill('w/heavy', 700) }));
    for (let at = 0; at < 9; at += 1) await fixture.connect(`${at}`, ann);
    const topic = `a/${'b/'.repeat(25)}c`;
    assert.deepEqual(await reader.say(message(topic, 'kept', 1)), ['puback 1 0x0']);
    slow.take();
    for (const share of [0.5, 0.91]) collect({ liveBytes: share * large, limitBytes: large });
    await reader.turn(100);
    const [last] = slow.packets;
    assert.ok(last?.cmd === 'disconnect' && last.reasonCode === 0x97);
    assert.match(last.properties?.reasonString ?? '', /near its heap limit/);
    assert.deepEqual([slow.closed, ...others.map(({ closed }) => closed), reader.closed], [true, true, true, false]);
    assert.deepEqual(
      reader.packets.map((one) => one.cmd === 'publish' && one.topic),
      ['w/light'],
    );
    assert.equal(await isAdmitted(fixture, 'slow', { ...ann, ...stored }), false);
    await reader.turn(10_000);
    const again = await fixture.connect('slow', { ...ann, ...stored });
    assert.deepEqual(
      again.packets.map((one) => one.cmd === 'publish' && String(one.payload)),
      ['kept'],
    );
  });
});
