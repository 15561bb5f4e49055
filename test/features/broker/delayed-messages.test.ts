import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { findDelayedTopic } from '../../../src/features/broker/machine/delayed-topic.ts';
import { toEnvelope } from '../../../src/features/broker/machine/slot/slot-delayed.ts';
import { messageToBytes } from '../../../src/features/broker/machine/slot/stored-message.ts';
import { readField } from '../../../src/base/errors.ts';
import { TopicMount } from '../../../src/features/broker/topic-mount.ts';
import { BrokerFixture, leave, message, subscribed } from './broker-fixture.ts';
import { apply, createSlot, messageOf, startMs } from './machine/slot-fixture.ts';
import { connect, nodes, numbers, otherNode, startBrokers, total } from './cluster-fixture.ts';

const stored = { clean: false, properties: { sessionExpiryInterval: 3600 } };

describe('a delayed message', () => {
  it('takes a delay in seconds or a Unix time, and any topic', async () => {
    const nowMs = 1_800_000_000_000;
    const property = fc.property(fc.nat(42_949_669), fc.stringMatching(/^[a-z/$ ]{1,20}$/), (seconds, topic) => {
      for (const time of [seconds, nowMs / 1000 + seconds]) {
        assert.deepEqual(findDelayedTopic(`$delayed/${time}/${topic}`, nowMs), { topic, delayMs: seconds * 1000 });
      }
    });
    await fc.assert(property, { seed: 60 });
    for (const rest of ['', '5', '5/', 'x/a', '-1/a', '1.5/a', '42949670/a', '1/$delayed/1/a']) {
      assert.equal(findDelayedTopic(`$delayed/${rest}`, nowMs), undefined, rest);
    }
  });

  it('is published on time and in order, is retained only then, and expires from then on', async () => {
    const fixture = await new BrokerFixture().start();
    const reader = await subscribed(fixture, 'reader', { topic: 'a', qos: 0 });
    const writer = await fixture.connect('writer');
    const late = { ...message('$delayed/3/a', 'late', 1, true), properties: { messageExpiryInterval: 2 } };
    assert.deepEqual(await writer.say(late), ['puback 1 0x0']);
    for (const text of numbers(40)) writer.send({ ...message('$delayed/1/a', text, 1), messageId: 2 + Number(text) });
    await writer.turn(900);
    assert.deepEqual([reader.take(), fixture.broker.counters.delayed, fixture.broker.counters.retained], [[], 41, 0]);
    await subscribed(fixture, 'spy', { topic: '$SYS/#', qos: 0 });
    await leave(writer);
    await reader.turn(300);
    assert.deepEqual(
      reader.take(),
      numbers(40).map((text) => `publish a q0 ${text}`),
    );
    await reader.turn(2000);
    const { delayed, delayedBytes, retained } = fixture.broker.counters;
    assert.deepEqual([reader.take(), delayed, delayedBytes, retained], [['publish a q0 late'], 0, 0, 1]);
  });

  it('is also on time when the broker has been idle', async () => {
    const fixture = await new BrokerFixture().start();
    const reader = await subscribed(fixture, 'reader', { topic: 'a', qos: 0 });
    // One of these times is long before the next tick of a broker that rests.
    for (const offsetMs of [0, 100, 100]) {
      await reader.turn(offsetMs);
      reader.send(message('$delayed/5/a', 'late', 0));
      await reader.turn(5120);
      assert.deepEqual(reader.take(), ['publish a q0 late']);
    }
  });

  it('needs permission for its target topic', async () => {
    const mayPublish = (topic: string): boolean => topic !== 'secret';
    const fixture = await new BrokerFixture({ authenticate: () => ({ kind: 'admitted', mayPublish }) }).start();
    const client = await fixture.connect('client');
    const answers = { '1/secret': '0x87', '1/$SYS/a': '0x87', 'soon/a': '0x90', '1/a': '0x0' };
    for (const [rest, code] of Object.entries(answers)) {
      assert.deepEqual(await client.say(message(`$delayed/${rest}`, 'x', 1)), [`puback 1 ${code}`]);
    }
  });

  it('is not acknowledged above the limit', async () => {
    const fixture = await new BrokerFixture({ delayedMax: 1 }).start();
    const client = await fixture.connect('client', stored);
    await client.say(message('$delayed/1/a', 'x', 1));
    assert.deepEqual(await client.say(message('$delayed/1/a', 'x', 1)), ['puback 1 0x97']);
    assert.deepEqual(await client.say(message('$delayed/1/a', 'x', 2)), ['pubrec 1 0x97']);
    const old = await fixture.connect('old', { protocolVersion: 4 });
    assert.deepEqual([await old.say(message('$delayed/1/a', 'x', 1)), old.closed], [[], true]);
    await client.turn(1200);
    assert.deepEqual(await client.say(message('$delayed/1/a', 'x', 2)), ['pubrec 1 0x0']);
  });

  it('is stored once, and never acknowledged without being stored, if the response of its slot is lost', () => {
    const commands = ['1', '2'].map((id) => {
      const envelope = toEnvelope(messageOf('a', id), startMs, id);
      return { kind: 'retain', message: messageToBytes(envelope, 0), job: undefined } as const;
    });
    const codesOf = (answers: readonly unknown[]): unknown[] => answers.map((one) => readField(one, 'code'));
    const full = createSlot([], { delayedMax: 1 });
    for (let round = 0; round < 2; round += 1) assert.deepEqual(codesOf(apply(full, 'node', commands)), [0, 0x97]);
    const free = createSlot();
    apply(free, 'node', commands);
    free.delayed.tick();
    assert.deepEqual([codesOf(apply(free, 'node', commands)), free.journal.host.counters.delayed], [[0, 0], 0]);
  });

  it('counts toward the quota of retained bytes until it is published', async () => {
    const fixture = await new BrokerFixture({
      authenticate: () => ({ kind: 'admitted' }),
      quotas: { retainedBytesMax: 1500 },
    }).start();
    const ann = await fixture.connect('one', { username: 'ann' });
    const bob = await fixture.connect('two', { username: 'bob' });
    const answers: string[] = [];
    for (const client of [ann, ann, bob]) answers.push(...(await client.say(message('$delayed/1/a', 'x', 1))));
    assert.deepEqual(answers, ['puback 1 0x0', 'puback 1 0x97', 'puback 1 0x0']);
    await ann.turn(1200);
    assert.deepEqual(await ann.say(message('$delayed/1/a', 'x', 1)), ['puback 1 0x0']);
  });

  it('at QoS 2 is stored once, even if its client resends it on a new connection', async () => {
    const fixture = await new BrokerFixture().start();
    for (const dup of [false, true]) {
      const client = await fixture.connect('client', stored);
      assert.deepEqual(await client.say({ ...message('$delayed/9/a', 'x', 2), dup }), ['pubrec 1 0x0']);
      await leave(client);
    }
    assert.equal(fixture.broker.counters.delayed, 1);
  });

  it('is an ordinary one if the option is off', async () => {
    const fixture = await new BrokerFixture({ delayed: false }).start();
    const client = await subscribed(fixture, 'client', { topic: '$delayed/#', qos: 0 });
    assert.deepEqual(await client.say(message('$delayed/9/a', 'x', 0)), ['publish $delayed/9/a q0 x']);
  });

  it('stays below a mount point, whether the option is on or off', () => {
    const packet = {
      kind: 'publish',
      topic: '$delayed/9/a',
      payload: new Uint8Array(),
      qos: 0,
      dup: false,
      retain: false,
      packetId: 0,
      properties: {},
    } as const;
    const topics = [true, false].map((delays) =>
      readField(TopicMount.find(undefined, 'hall/', delays)?.mount(packet), 'topic'),
    );
    assert.deepEqual(topics, ['$delayed/9/hall/a', 'hall/$delayed/9/a']);
  });

  for (const failure of ['its owner', 'all nodes']) {
    it(`survives the death of ${failure} right after its acknowledgement @slow`, async () => {
      const brokers = await startBrokers({}, { data: 'data' });
      const { cluster } = brokers;
      const { owner } = brokers.placeOf('writer');
      const reader = await connect(brokers, otherNode(owner), { clientId: 'reader', filters: ['a'] });
      const writer = await connect(brokers, owner, { clientId: 'writer' });
      for (const qos of [1, 2] as const) writer.publish('$delayed/8/a', String(qos), qos);
      await cluster.until(() => writer.acknowledged.size === 2);
      for (const node of failure === 'all nodes' ? nodes : [owner]) cluster.kill(node, 'reset');
      if (failure === 'all nodes') await connect(await brokers.startAll(), 'a', reader);
      await cluster.until(() => reader.messages.length >= 2);
      await cluster.pass(2000);
      assert.deepEqual([reader.payloads, total(brokers, 'delayed')], [['1', '2'], 0]);
    });
  }
});
