import assert from 'node:assert/strict';
import type { IConnectPacket, ISubscribePacket } from 'mqtt-packet';
import { BrokerFixture, type BrokerFixtureOptions, leave, message, subscribed } from './broker-fixture.ts';
import type { RawClient } from './gateway/mqtt-fixture.ts';

const stored = { clean: false, properties: { sessionExpiryInterval: 60 } };
const ann = { username: 'ann' };
const bob = { username: 'bob' };

function start(options: BrokerFixtureOptions): Promise<BrokerFixture> {
  return new BrokerFixture({ authenticate: () => ({ kind: 'admitted' }), ...options }).start();
}

/** The reason code of CONNACK. */
async function knock(fixture: BrokerFixture, clientId: string, packet: Partial<IConnectPacket>): Promise<unknown> {
  const [connack] = (await fixture.greet(clientId, packet)).packets;
  return connack?.cmd === 'connack' ? connack.reasonCode : connack;
}

function toSubscribe(topics: readonly string[]): ISubscribePacket {
  return { cmd: 'subscribe', messageId: 1, subscriptions: topics.map((topic) => ({ topic, qos: 1 })) };
}

/** The codes of SUBACK. */
async function subscribe(client: RawClient, topics: readonly string[]): Promise<readonly unknown[]> {
  client.send(toSubscribe(topics));
  for (let turn = 0; turn < 20 && client.packets.length === 0; turn += 1) await client.turn();
  const [suback] = client.packets.splice(0);
  assert.ok(suback?.cmd === 'suback');
  return suback.granted;
}

/** False if PUBACK names a quota. */
async function publish(client: RawClient, topic: string, payload: string, retain = false): Promise<boolean> {
  client.send(message(topic, payload, 1, retain));
  await client.turn();
  const [puback] = client.packets.splice(0);
  assert.ok(puback?.cmd === 'puback');
  return puback.reasonCode !== 0x97;
}

describe('the quotas of a broker', () => {
  it('free the packet identifier of a QoS 2 duplicate that they refuse', async () => {
    const fixture = await start({ quotas: { messageBytesMax: 4 } });
    const reader = await subscribed(fixture, 'reader', { topic: 'a', qos: 0 }, bob);
    const first = await fixture.connect('one', { ...ann, ...stored });
    await first.say(message('a', 'one', 2));
    const second = await fixture.connect('one', { ...ann, ...stored });
    second.send({ ...message('a', 'too large', 2), dup: true });
    await second.turn();
    const answers = second.packets.map((packet) => packet.cmd === 'pubrec' && packet.reasonCode);
    assert.deepEqual(answers, [0x97]);
    await second.say(message('a', 'two', 2));
    await fixture.simulator.runAsync(100);
    const payloads = reader.packets.map((packet) => packet.cmd === 'publish' && String(packet.payload));
    assert.deepEqual(payloads, ['one', 'two']);
  });

  it('limit the connections of each user, but let a client replace its own', async () => {
    const fixture = await start({ quotas: { connectionsMax: 1 } });
    await fixture.connect('one', ann);
    assert.equal(await knock(fixture, 'two', ann), 0x97);
    assert.equal(await knock(fixture, 'three', bob), 0);
    await leave(await fixture.connect('one', ann));
    assert.equal(await knock(fixture, 'two', ann), 0);
  });

  it('count all clients as one owner if no login verifies their names', async () => {
    const fixture = await new BrokerFixture({ quotas: { connectionsMax: 1 } }).start();
    await fixture.connect('one', ann);
    assert.equal(await knock(fixture, 'two', bob), 0x97);
  });

  it('limit stored sessions, and let each be resumed or ended', async () => {
    const fixture = await start({ quotas: { sessionsMax: 1 } });
    await leave(await fixture.connect('one', { ...ann, ...stored }));
    assert.equal(await knock(fixture, 'two', { ...ann, ...stored }), 0x97);
    assert.equal(await knock(fixture, 'clean', ann), 0);
    assert.equal(await knock(fixture, 'one', { ...ann, ...stored }), 0);
    assert.equal(await knock(fixture, 'one', ann), 0);
    assert.equal(await knock(fixture, 'two', { ...ann, ...stored }), 0);
  });

  it('limit the filters of all sessions together', async () => {
    const fixture = await start({ quotas: { filtersMax: 3 } });
    const clean = await fixture.connect('clean', ann);
    assert.deepEqual(await subscribe(clean, ['a']), [1]);
    const kept = await fixture.connect('kept', { ...ann, ...stored });
    assert.deepEqual(await subscribe(kept, ['b', 'c', 'b', 'd']), [1, 1, 1, 0x97]);
    await leave(kept);
    assert.deepEqual(await subscribe(clean, ['e']), [0x97]);
    await leave(clean);
    assert.deepEqual(await subscribe(await fixture.connect('next', ann), ['e', 'f']), [1, 0x97]);
  });

  it('limit the bytes in the queues of all sessions together', async () => {
    const fixture = await start({ quotas: { queuedBytesMax: 10 } });
    for (const id of ['a', 'b']) {
      await leave(await subscribed(fixture, id, { topic: id, qos: 1 }, { ...ann, ...stored }));
    }
    const sender = await fixture.connect('sender', bob);
    await publish(sender, 'a', 'eight ..');
    await publish(sender, 'b', 'dropped');
    assert.deepEqual((await fixture.connect('a', { ...ann, ...stored })).take(), ['publish a q1 eight ..']);
    await publish(sender, 'b', 'kept');
    assert.deepEqual((await fixture.connect('b', { ...ann, ...stored })).take(), ['publish b q1 kept']);
  });

  it('report a message that is dropped above queuedMax as a loss', async () => {
    const losses: string[] = [];
    const fixture = await start({
      readHeap: () => ({ liveBytes: 0, limitBytes: 1e9 }),
      quotas: { queuedBytesMax: 10 },
      onLoss: (why) => losses.push(why),
    });
    await leave(await subscribed(fixture, 'a', { topic: 'a', qos: 1 }, { ...ann, ...stored }));
    await publish(await fixture.connect('sender', bob), 'a', 'more than ten bytes');
    assert.match(losses.join(), /queuedMax/);
  });

  it('count the topics and properties of queued messages, including one that replaces another', async () => {
    const long = 'x'.repeat(200);
    const heavy = [
      message(`a/${long}`, '', 1),
      { ...message('a', '', 1), properties: { contentType: long } },
      { ...message('a', '', 1), properties: { userProperties: { '': Array.from(long, () => '') } } },
    ];
    for (const queueMax of [1, 10]) {
      const fixture = await start({ quotas: { queuedBytesMax: 100 }, queueMax });
      await leave(await subscribed(fixture, 'away', { topic: 'a/#', qos: 1 }, { ...ann, ...stored }));
      const sender = await fixture.connect('sender', bob);
      for (const one of heavy) {
        await sender.say(message('a', 'small', 1));
        await sender.say(one);
      }
      const got = (await fixture.connect('away', { ...ann, ...stored })).take();
      assert.deepEqual(got, queueMax === 1 ? [] : heavy.map(() => 'publish a q1 small'));
    }
  });

  it('limit retained bytes, and free those that are replaced or removed', async () => {
    const fixture = await start({ quotas: { retainedBytesMax: 10 } });
    const client = await fixture.connect('one', ann);
    assert.equal(await publish(client, 'a', '12345', true), true);
    assert.equal(await publish(client, 'a', '1234567', true), true);
    assert.equal(await publish(client, 'b', '12345', true), false);
    await publish(await fixture.connect('two', bob), 'a', '', true);
    assert.equal(await publish(client, 'b', '12345', true), true);
  });

  it('free retained bytes that expire or that an operator removes, and count a will', async () => {
    const fixture = await start({ quotas: { retainedBytesMax: 10 } });
    const client = await fixture.connect('one', ann);
    await client.say({ ...message('a', '1234567', 1, true), properties: { messageExpiryInterval: 1 } });
    assert.equal(await publish(client, 'b', '12345', true), false);
    await fixture.simulator.runAsync(120_000);
    const again = await fixture.connect('one', ann);
    assert.equal(await publish(again, 'b', '1234567', true), true);
    await fixture.simulator.settle(fixture.broker.admin.removeRetained('b').next(), 1000);
    for (const topic of ['c', 'd']) {
      await leave(
        await fixture.connect(topic, { ...ann, will: { topic, payload: Buffer.from('12345'), retain: true } }),
      );
    }
    await fixture.simulator.runAsync(1000);
    assert.deepEqual([fixture.broker.counters.retained, await publish(again, 'e', '12345', true)], [1, false]);
  });

  it('throttle all connections of a user together, and lose nothing', async () => {
    const fixture = await start({ quotas: { messagesPerSecondMax: 10 } });
    const clients = [await fixture.connect('one', ann), await fixture.connect('two', ann)];
    for (const client of clients) for (let sent = 0; sent < 10; sent += 1) client.send(message('a', 'x', 0));
    await fixture.simulator.runAsync(50);
    const { counters } = fixture.broker;
    assert.ok(counters.messagesIn <= 13, `${counters.messagesIn} messages`);
    await fixture.simulator.runAsync(2000);
    assert.equal(counters.messagesIn, 20);
  });
});

describe('a broker without quotas', () => {
  it('processes 1,000 filters per packet, however often one is repeated', async () => {
    const client = await (await start({ subscriptionsMax: 10 })).connect('one');
    const granted = await subscribe(
      client,
      Array.from({ length: 1200 }, () => 'a'),
    );
    assert.deepEqual([granted.lastIndexOf(1), granted.at(-1)], [999, 0x97]);
    client.send(toSubscribe(Array.from({ length: 10_001 }, () => 'a')));
    await client.turn();
    assert.deepEqual(
      client.packets.map(({ cmd }) => cmd),
      ['disconnect'],
    );
  });

  it('processes a long SUBSCRIBE in chunks', async () => {
    const fixture = await start({});
    const client = await fixture.connect('one');
    const steps = new Set<number>();
    client.send(toSubscribe(Array.from({ length: 500 }, (_, at) => `a/${at}`)));
    for (let step = 0; step < 100; step += 1) {
      await fixture.simulator.runAsync(0.25);
      steps.add(fixture.broker.counters.subscriptions);
    }
    assert.deepEqual([...steps].filter(Boolean), [200, 400, 500]);
    assert.deepEqual(
      client.packets.map(({ cmd }) => cmd),
      ['suback'],
    );
  });

  it('refuses the user whose stored sessions fill the heap, until they have ended @slow', async () => {
    const fixture = await start({ readHeap: () => ({ liveBytes: 0, limitBytes: 1_000_000 }) });
    const filtersOf = (id: string): string[] =>
      Array.from({ length: 10 }, (_, at) => `${id}-${at}/${'a/'.repeat(28)}+`);
    for (let number = 0; number < 20; number += 1) {
      const client = await fixture.greet(`s${number}`, { ...ann, ...stored });
      const [connack] = client.packets;
      if (connack?.cmd === 'connack' && connack.reasonCode === 0) {
        await client.say(toSubscribe(filtersOf(`s${number}`)));
      }
      await leave(client);
    }
    const { subscriptions, filtersRefused } = fixture.broker.counters;
    assert.ok(subscriptions >= 30 && subscriptions <= 50, `${subscriptions} filters`);
    assert.ok(filtersRefused > 0);
    assert.deepEqual(await subscribe(await fixture.connect('other', { ...bob, ...stored }), ['a']), [1]);
    await fixture.simulator.runAsync(70_000);
    const granted = await subscribe(await fixture.connect('later', { ...ann, ...stored }), filtersOf('later'));
    assert.deepEqual(new Set(granted), new Set([1]));
  });
});

describe('a broker whose queues fill the heap', () => {
  const readHeap = () => ({ liveBytes: 0, limitBytes: 100_000 });

  /** Ann publishes to her own stored session until she is refused. */
  async function fill(
    options: BrokerFixtureOptions = {},
  ): Promise<{ fixture: BrokerFixture; losses: string[]; accepted: number; sender: RawClient }> {
    const losses: string[] = [];
    const fixture = await start({ readHeap, onLoss: (why) => losses.push(why), ...options });
    await leave(await subscribed(fixture, 'away', { topic: 'a', qos: 1 }, { ...ann, ...stored }));
    const sender = await fixture.connect('sender', ann);
    let accepted = 0;
    while (accepted < 150 && (await publish(sender, 'a', 'x'))) accepted += 1;
    return { fixture, losses, accepted, sender };
  }

  it('refuses the publishers of that login, keeps what it has acknowledged, and lets the client fetch it', async () => {
    const { fixture, losses, accepted, sender } = await fill();
    assert.ok(accepted > 50 && accepted < 150, `${accepted} messages`);
    assert.equal(await publish(sender, 'not-queued', 'x'), true);
    const old = await fixture.connect('old', { ...ann, protocolVersion: 4 });
    assert.deepEqual(await old.say(message('a', 'x', 1)), []);
    assert.deepEqual([fixture.broker.counters.droppedFull, losses], [0, []]);
    assert.equal(await knock(fixture, 'away', { ...ann, ...stored }), 0);
  });

  const ids = ['one', 'two', 'three'];

  /** Counts the messages with many properties that Ann can publish to her sessions, which acknowledge nothing. */
  async function countHeavy(fixture: BrokerFixture, isAway: boolean): Promise<number> {
    for (const id of ids) {
      const client = await subscribed(fixture, id, { topic: 'a', qos: 1 }, { ...ann, ...stored });
      if (isAway) await leave(client);
    }
    const sender = await fixture.connect('sender', ann);
    const properties = { userProperties: { name: Array.from({ length: 50 }, () => 'value') } };
    let accepted = 0;
    for (; accepted < 20; accepted += 1) {
      await sender.say({ ...message('a', 'x', 1), properties });
      if (!(await publish(sender, 'a', ''))) break;
    }
    return accepted;
  }

  for (const [state, isAway] of [
    ['wait', true],
    ['are in flight', false],
  ] as const) {
    it(`counts the properties of messages that ${state} once for a login, until its sessions have ended`, async () => {
      const fixture = await start({ readHeap, inFlightMax: 1000 });
      const accepted = await countHeavy(fixture, isAway);
      assert.ok(accepted > 1 && accepted < 10, `${accepted} messages`);
      for (const id of [...ids, 'sender']) await leave(await fixture.connect(id, ann));
      assert.equal(await countHeavy(fixture, isAway), accepted);
    });
  }

  it('refuses another login later, only for the topics of those queues, and drops nothing', async () => {
    const { fixture, losses } = await fill();
    await leave(await subscribed(fixture, 'light', { topic: 'b', qos: 1 }, { ...bob, ...stored }));
    const other = await fixture.connect('other', bob);
    let accepted = 0;
    while (accepted < 40 && (await publish(other, 'a', 'x'))) accepted += 1;
    assert.ok(accepted > 0 && accepted < 40, `${accepted} messages`);
    assert.equal(await publish(other, 'b', 'x'), true);
    assert.deepEqual([fixture.broker.counters.droppedFull, losses], [0, []]);
    await fixture.connect('away', ann);
    await fixture.simulator.runAsync(200);
    assert.equal(await publish(other, 'a', 'x'), true);
  });

  /** Bob publishes to the session of Ann until he is refused, and then half a minute passes. */
  async function waitBehindAnn(fixture: BrokerFixture): Promise<RawClient> {
    const other = await fixture.connect('other', bob);
    for (let sent = 0; sent < 40; sent += 1) await publish(other, 'a', 'x');
    assert.equal(await publish(other, 'a', 'x'), false);
    await fixture.simulator.runAsync(32_000);
    return other;
  }

  it('without a disk does not block another login for more than 30 s, and reports what it then drops', async () => {
    const { fixture, losses, sender } = await fill();
    const other = await waitBehindAnn(fixture);
    for (let sent = 0; sent < 3; sent += 1) assert.equal(await publish(other, 'a', 'x'), true);
    assert.equal(await publish(sender, 'a', 'x'), false);
    assert.deepEqual([fixture.broker.counters.droppedFull, losses.length], [3, 3]);
  });

  it('blocks another login indefinitely if queues have no limit', async () => {
    const { fixture, losses } = await fill({ queueMax: 0 });
    assert.equal(await publish(await waitBehindAnn(fixture), 'a', 'x'), false);
    assert.deepEqual([fixture.broker.counters.droppedFull, losses], [0, []]);
  });

  for (const [kind, options] of [
    ['replicas', { copies: 3, hasDisk: true }],
    ['one disk', { hasDisk: true }],
  ] as const) {
    it(`blocks another login indefinitely with ${kind}`, async () => {
      const { fixture, losses } = await fill(options);
      const other = await waitBehindAnn(fixture);
      assert.equal(await publish(other, 'a', 'x'), false);
      assert.deepEqual([fixture.broker.counters.droppedFull, losses], [0, []]);
      await fixture.connect('away', ann);
      await fixture.simulator.runAsync(200);
      assert.equal(await publish(other, 'a', 'x'), true);
    });

    for (const topic of ['a', '$p2p/away/a']) {
      it(`with ${kind} acknowledges no message on ${topic} that its slot has no capacity for`, async () => {
        const losses: string[] = [];
        const onLoss = (why: string): void => void losses.push(why);
        const fixture = await start({ readHeap, onLoss, ...options, inFlightMax: 1000 });
        await leave(await subscribed(fixture, 'away', { topic: 'a', qos: 1 }, { ...ann, ...stored }));
        const sender = await fixture.connect('sender', bob);
        // One burst, so that all of it is on its way before the slot can hold the topic.
        for (let messageId = 1; messageId <= 400; messageId += 1) sender.send({ ...message(topic, 'x', 1), messageId });
        await fixture.simulator.runAsync(1000);
        const acknowledged = sender.packets.filter(({ cmd }) => cmd === 'puback').length;
        assert.ok(acknowledged > 100 && acknowledged < 400, `${acknowledged} acknowledgements`);
        assert.deepEqual(
          [sender.packets.at(-1)?.cmd, fixture.broker.counters.droppedFull, losses],
          ['disconnect', 0, []],
        );
      });
    }
  }

  it('reports an MQTT 3.1.1 message that is acknowledged although it exceeds a quota', async () => {
    const losses: string[] = [];
    const fixture = await start({ readHeap, onLoss: (why) => losses.push(why), quotas: { messageBytesMax: 1 } });
    assert.equal(await publish(await fixture.connect('new', ann), 'a', 'xx'), false);
    assert.equal(losses.length, 0);
    await publish(await fixture.connect('old', { ...ann, protocolVersion: 4 }), 'a', 'xx');
    assert.equal(losses.length, 1);
  });
});
