/** What users of mosquitto and EMQX rely on. */
import assert from 'node:assert/strict';
import type { IConnectPacket } from 'mqtt-packet';
import { read } from '../../../src/config/read.ts';
import { readField } from '../../../src/base/errors.ts';
import { mqttBrokerFields } from '../../../src/features/broker/options.ts';
import { BrokerFixture, leave, message, subscribed } from './broker-fixture.ts';
import { connect, startBrokers } from './cluster-fixture.ts';

const stored = { clean: false, properties: { sessionExpiryInterval: 3600 } };
const state = '$SYS/broker/connection/site/state';
const will = (topic: string, more: object = {}): Partial<IConnectPacket> => ({
  will: { topic, payload: Buffer.from('0'), qos: 1, retain: true, ...more },
});
const onlySite = () => ({ kind: 'admitted', mayPublish: (topic: string) => topic === 'site' }) as const;

describe('a mosquitto bridge', () => {
  it('has a retained state and a will below $SYS, where nothing else can be written', async () => {
    const fixture = await new BrokerFixture().start();
    const bridge = await fixture.connect('site', { protocolVersion: 4, ...will(state) });
    await bridge.say(message(state, '1', 1, true));
    const watcher = await fixture.connect('watcher');
    const seen = await watcher.say({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: '$SYS/#', qos: 0 }] });
    assert.deepEqual(seen, ['suback 0', `publish ${state} q0 1`]);
    await leave(bridge);
    assert.deepEqual(watcher.take(), [`publish ${state} q0 0`]);
    for (const topic of [`${state}/x`, '$SYS/broker/connection/a/b/state', '$SYS/broker/uptime']) {
      assert.deepEqual(await watcher.say(message(topic, '1', 1)), ['puback 1 0x87']);
    }
  });

  it('connects without permission for its state topic, and then publishes no state', async () => {
    const fixture = await new BrokerFixture({ authenticate: onlySite }).start();
    const watcher = await subscribed(fixture, 'watcher', { topic: state, qos: 0 });
    const bridge = await fixture.greet('site', will(state));
    assert.deepEqual(await bridge.say(message(state, '1', 1, true)), ['connack 0x0', 'puback 1 0x87']);
    await leave(bridge);
    assert.deepEqual([watcher.take(), fixture.broker.counters.willsDropped], [[], 1]);
    assert.deepEqual((await fixture.greet('other', will('secret'))).take(), ['connack 0x87']);
  });
});

describe('the options that other brokers have', () => {
  it('drop a forbidden will, if configured', async () => {
    const fixture = await new BrokerFixture({ authenticate: onlySite, forbiddenWill: 'drop' }).start();
    const watcher = await subscribed(fixture, 'watcher', { topic: '#', qos: 0 });
    const client = await fixture.greet('other', will('secret'));
    await leave(client);
    assert.deepEqual([client.take(), watcher.take()], [['connack 0x0'], []]);
  });

  it('treat 0 and -1 as unlimited, except where 0 has a meaning', () => {
    const names = ['queueMax', 'queueBytesMax', 'subscriptionsMax', 'clientsMax', 'sessionsMax', 'retainedMax'];
    for (const value of [0, -1]) {
      const given = Object.fromEntries(
        [...names, 'inFlightMax', 'packetMax', 'sessionExpiryMax'].map((name) => [name, value]),
      );
      // The command reads them from its file, and the broker reads them again.
      const options = read(mqttBrokerFields, read(mqttBrokerFields, given, { from: 'file' }));
      for (const name of names) assert.equal(readField(options, name), Number.MAX_SAFE_INTEGER);
      const { inFlightMax, packetBytesMax, sessionExpiryMaxMs } = options;
      assert.deepEqual(
        [inFlightMax, packetBytesMax, sessionExpiryMaxMs],
        [32_767, 268_435_455, value === 0 ? 0 : 0xffff_ffff * 1000],
      );
    }
    assert.throws(() => read(mqttBrokerFields, { queueMax: -2 }), /queueMax/);
  });

  it('keep a session and its queue without limits', async () => {
    const fixture = await new BrokerFixture({ sessionExpiryMaxMs: -1, queueMax: 0, queueAgeMaxMs: 0 }).start();
    const old = { protocolVersion: 4, clean: false } as const;
    await leave(await subscribed(fixture, 'reader', { topic: 'a', qos: 1 }, old));
    await (await fixture.connect('writer')).say(message('a', 'x', 1));
    assert.deepEqual((await fixture.connect('reader', old)).take(), ['publish a q1 x']);
  });

  it('turn off QoS 2 and retained messages', async () => {
    const fixture = await new BrokerFixture({ qosMax: 1, retainAvailable: false }).start();
    const client = await fixture.greet('a');
    const properties = readField(client.packets.shift(), 'properties');
    assert.deepEqual([readField(properties, 'maximumQoS'), readField(properties, 'retainAvailable')], [1, false]);
    assert.deepEqual(await client.say({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 'a', qos: 2 }] }), [
      'suback 1',
    ]);
    assert.deepEqual(await client.say(message('a', 'x', 2)), ['disconnect 0x9b']);
    assert.deepEqual(await (await fixture.connect('b')).say(message('a', 'x', 0, true)), ['disconnect 0x9a']);
    assert.deepEqual((await fixture.greet('c', will('a'))).take(), ['connack 0x9a']);
    assert.deepEqual((await fixture.greet('c', will('a', { qos: 2 }))).take(), ['connack 0x9b']);
  });

  it('limit the payload size, and keep the client connected', async () => {
    const fixture = await new BrokerFixture({ payloadBytesMax: 2 }).start();
    const client = await fixture.connect('a');
    assert.deepEqual(await client.say(message('a', 'xyz', 1)), ['puback 1 0x83']);
    assert.deepEqual(await client.say(message('a', 'xy', 1)), ['puback 1 0x10']);
    assert.deepEqual((await fixture.greet('c', will('a', { payload: Buffer.from('xyz') }))).take(), ['connack 0x95']);
  });

  for (const qos of [0, 1] as const) {
    it(`queue QoS 0 for a subscription at QoS ${qos} while its client is offline, once and in order`, async () => {
      const fixture = await new BrokerFixture({ queueQos0: true, inFlightMax: 1 }).start();
      const reader = await subscribed(fixture, 'reader', { topic: 'a', qos }, stored);
      const writer = await fixture.connect('writer');
      await writer.say(message('a', 'live', 0));
      assert.deepEqual(reader.take(), ['publish a q0 live']);
      await leave(reader);
      for (const text of ['1', '2', '3']) await writer.say(message('a', text, qos === 0 ? 1 : 0));
      const back = await fixture.connect('reader', stored);
      assert.deepEqual(back.take(), ['publish a q0 1', 'publish a q0 2', 'publish a q0 3']);
      await leave(back);
      assert.deepEqual((await fixture.connect('reader', stored)).take(), []);
    });
  }

  it('drop no acknowledged message to make room for one at QoS 0', async () => {
    const fixture = await new BrokerFixture({ queueQos0: true, queueMax: 1 }).start();
    await leave(await subscribed(fixture, 'reader', { topic: 'a', qos: 1 }, stored));
    const writer = await fixture.connect('writer');
    for (const qos of [1, 0] as const) await writer.say(message('a', 'x', qos));
    assert.deepEqual((await fixture.connect('reader', stored)).take(), ['publish a q1 x']);
  });

  it('log connects and disconnects', async () => {
    const lines: unknown[] = [];
    const ignore = (): void => undefined;
    const info = (text: string, fields: unknown): void => void lines.push([text, readField(fields, 'clientId')]);
    const brokers = await startBrokers(
      { logConnections: true },
      { logger: { info, error: ignore, warn: ignore, debug: ignore } },
    );
    lines.length = 0;
    (await connect(brokers, 'a', { clientId: 'lamp' })).drop();
    await brokers.cluster.pass(100);
    assert.deepEqual(lines, [
      ['an MQTT client connected', 'lamp'],
      ['an MQTT client disconnected', 'lamp'],
    ]);
  });
});

describe('the topics below $SYS', () => {
  it('have the counters and load averages of mosquitto and EMQX', async () => {
    const fixture = await new BrokerFixture({ sysPeriodMs: 60_000 }).start();
    const client = await fixture.connect('client', { keepalive: 0 });
    await client.say(message('a', '12345', 0, true));
    await client.turn(60_000);
    const seen = await client.say({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: '$SYS/#', qos: 0 }] });
    const expected = {
      'broker/bytes/received': 11,
      'broker/publish/bytes/received': 5,
      'broker/clients/maximum': 1,
      'broker/load/publish/received/1min': (1 - Math.exp(-1)).toFixed(2),
      brokers: 'a',
      'brokers/a/stats/retained/count': 1,
      'brokers/a/metrics/messages/received': 1,
    };
    for (const [name, value] of Object.entries(expected)) {
      assert.ok(seen.includes(`publish $SYS/${name} q0 ${value}`), name);
    }
  });

  it('name no client unless an option enables it', async () => {
    const fixture = await new BrokerFixture({ sysPeriodMs: 60_000 }).start();
    const watcher = await subscribed(fixture, 'watcher', { topic: '$SYS/brokers/+/clients/#', qos: 0 });
    await leave(await fixture.connect('lamp', { username: 'ann' }));
    assert.deepEqual(watcher.take(), []);
  });

  it('report the client events of all nodes, once for a shared subscription, and not on /mqtt', async () => {
    const brokers = await startBrokers({ sysClientEvents: true });
    const filter = '$SYS/brokers/+/clients/a%2Fb/+';
    const onBus: string[] = [];
    brokers.cluster.node('b').bus.subscribe('/mqtt/**', ({ topic }) => void onBus.push(topic));
    const plain = await connect(brokers, 'a', { clientId: 'plain', filters: [filter] });
    const members = [];
    for (const node of ['a', 'c']) {
      members.push(await connect(brokers, node, { clientId: node, filters: [`$share/g/${filter}`] }));
    }
    (await connect(brokers, 'b', { clientId: 'a/b', username: 'ann' })).drop();
    await brokers.cluster.pass(500);
    const seen = plain.messages.map(({ topic, payload }) => [
      topic,
      ...['clientid', 'username', 'reason'].map((name) => readField(JSON.parse(String(payload)), name)),
    ]);
    assert.deepEqual(seen, [
      ['$SYS/brokers/b/clients/a%2Fb/connected', 'a/b', 'ann', undefined],
      ['$SYS/brokers/b/clients/a%2Fb/disconnected', 'a/b', 'ann', 'tcp_closed'],
    ]);
    assert.deepEqual([members.flatMap(({ messages }) => messages).length, onBus], [2, []]);
  });
});
