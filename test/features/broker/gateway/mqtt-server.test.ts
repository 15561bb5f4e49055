import assert from 'node:assert/strict';
import type { Packet } from 'mqtt-packet';
import { ClusterError } from '../../../../src/base/errors.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import { textToBytes } from '../../../../src/base/text.ts';
import { GatewayPreset } from '../../../../src/features/broker/gateway/gateway-preset.ts';
import type {
  Admission,
  ConnectAttempt,
  MessageOutcome,
  TransportMessage,
} from '../../../../src/features/devices/api/device.ts';
import { type DeviceSide, checkNetworkComponent } from '../../../../src/testing/conformance/network-component.ts';
import { simulatedWaiter } from '../../../testing/simulated-waiter.ts';
import { connectPacket, deferred, MqttFixture, type RawClient } from './mqtt-fixture.ts';

describe('an MQTT listener', () => {
  describe('during admission', () => {
    for (const protocolVersion of [4, 5] as const) {
      it(`accepts a client of protocol level ${protocolVersion}`, async () => {
        const fixture = await new MqttFixture().start();
        const client = await fixture.connect({ clientId: 'c1', protocolVersion });
        assert.deepEqual(client.take(), ['connack 0x0']);
        assert.deepEqual(await client.say({ cmd: 'pingreq' }), ['pingresp']);
        assert.deepEqual(fixture.owner.takeLog(), ['c1 in']);
      });
    }

    it('advertises its capabilities to an MQTT 5 client', async () => {
      const fixture = await new MqttFixture({ inFlightMax: 7, packetBytesMax: 1000 }).start();
      const client = await fixture.connect({ clientId: '', keepalive: 0 });
      const [connack] = client.packets;
      assert.ok(connack?.cmd === 'connack');
      const { assignedClientIdentifier, ...properties } = connack.properties ?? {};
      assert.match(assignedClientIdentifier ?? '', /^auto-/);
      assert.equal(fixture.owner.clients[0]?.clientId, assignedClientIdentifier);
      assert.deepEqual(properties, {
        receiveMaximum: 7,
        retainAvailable: false,
        maximumPacketSize: 1003,
        subscriptionIdentifiersAvailable: false,
        sharedSubscriptionAvailable: false,
        serverKeepAlive: 1200,
      });
    });

    it('assigns an id to a clean 3.1.1 client, and refuses a persistent client without an id', async () => {
      const fixture = await new MqttFixture().start();
      const clean = await fixture.connect({ clientId: '', protocolVersion: 4 });
      assert.deepEqual(clean.take(), ['connack 0x0']);
      const other = await fixture.dial(4);
      // The generator refuses to make this packet, so it is written out: flags 0, keep-alive 60, an empty id.
      other.bytes(Uint8Array.of(0x10, 12, 0, 4, 0x4d, 0x51, 0x54, 0x54, 4, 0, 0, 60, 0, 0));
      await other.turn();
      assert.deepEqual([other.take(), other.closed], [['connack 0x2'], true]);
    });

    it('accepts MQTT 3.1, and refuses unknown protocol versions in a format that their clients can read', async () => {
      const fixture = await new MqttFixture().start();
      const old = await fixture.dial(4);
      old.bytes(Uint8Array.of(0x10, 16, 0, 6, 0x4d, 0x51, 0x49, 0x73, 0x64, 0x70, 3, 2, 0, 60, 0, 2, 0x63, 0x31));
      await old.turn();
      assert.deepEqual([old.take(), old.closed], [['connack 0x0'], false]);
      const next = await fixture.dial(5);
      next.bytes(Uint8Array.of(0x10, 13, 0, 4, 0x4d, 0x51, 0x54, 0x54, 6, 2, 0, 60, 0, 0, 0));
      await next.turn();
      assert.deepEqual([next.take(), next.closed], [['connack 0x84'], true]);
    });

    it('refuses unsupported features with the matching MQTT reason code', async () => {
      const fixture = await new MqttFixture().start();
      const will = { topic: 'a/b', payload: 'x' };
      const wishes: [string, Partial<Parameters<typeof connectPacket>[0]>][] = [
        ['connack 0x85', { clientId: `x${'y'.repeat(1024)}` }],
        ['connack 0x81', { clientId: 'nul\0here' }],
        ['connack 0x8c', { properties: { authenticationMethod: 'SCRAM' } }],
        ['connack 0x90', { will: { ...will, topic: 'a/#' } }],
        ['connack 0x82', { properties: { receiveMaximum: 0 } }],
      ];
      for (const [expected, wish] of wishes) {
        const client = await fixture.connect({ clientId: 'c1', protocolVersion: 5, ...wish });
        assert.deepEqual([client.take(), client.closed], [[expected], true], JSON.stringify(wish));
      }
      assert.equal(fixture.server.stats()['clients'], 0);
    });

    it('closes a connection that does not begin with a CONNECT, or not in time', async () => {
      const fixture = await new MqttFixture({ connectTimeoutMs: 5000 }).start();
      const rude = await fixture.dial();
      rude.send({ cmd: 'pingreq' });
      await rude.turn();
      assert.deepEqual([rude.take(), rude.closed], [[], true]);
      const mute = await fixture.dial();
      await mute.turn(4900);
      assert.equal(mute.closed, false);
      await mute.turn(200);
      assert.equal(mute.closed, true);
      assert.equal(fixture.server.stats()['connectTimeouts'], 1);
      assert.match(JSON.stringify(fixture.warnings.at(-1)), /"remote":"[\d.]+:\d+".*connectTimeout/);
    });

    it('buffers at most the size limit of a CONNECT for a new connection', async () => {
      const fixture = await new MqttFixture({ connectBytesMax: 1000 }).start();
      const client = await fixture.dial();
      client.send(connectPacket({ clientId: 'c1', password: Buffer.alloc(2000), username: 'u', protocolVersion: 5 }));
      await client.turn();
      assert.deepEqual([client.take(), client.closed], [[], true]);
      assert.equal(fixture.server.stats()['tooLarge'], 1);
    });

    it('closes the oldest silent connections beyond its limit', async () => {
      // One on its way in, and those that wait: two with so few clients, four for each place on the way in with many.
      for (const [clientsMax, taken] of [
        [3, 3],
        [100, 5],
      ] as const) {
        const fixture = await new MqttFixture({ clientsMax, connectingMax: 1 }).start();
        const mute: RawClient[] = [];
        for (let count = 0; count < 7; count += 1) mute.push(await fixture.dial());
        await mute[0]?.turn();
        assert.deepEqual(
          mute.map(({ closed }) => closed),
          mute.map((_, index) => index < 7 - taken),
        );
        assert.equal(fixture.server.stats()['overLimit'], 7 - taken);
      }
    });

    it('admits a client immediately while another address fills connectingMax', async () => {
      const fixture = await new MqttFixture({ connectingMax: 4 }).start();
      for (let count = 0; count < 20; count += 1) {
        (await fixture.dial(5, '10.6.6.6')).connection.write(Uint8Array.of(0x10));
      }
      assert.deepEqual((await fixture.connect({ clientId: 'a' })).take(), ['connack 0x0']);
      assert.equal(fixture.server.stats()['overLimit'], 1);
    });

    it('closes connections when their unfinished CONNECTs take too much memory together', async () => {
      const fixture = await new MqttFixture({ connectBytesMax: 4_000_000 }).start();
      const clients = [];
      for (let count = 0; count < 9; count += 1) {
        const client = await fixture.dial();
        client.connection.write(new Uint8Array(2_000_000).fill(0x10, 0, 1).fill(0xff, 1, 3).fill(0x7f, 3, 4));
        await client.turn(100);
        clients.push(client);
      }
      assert.deepEqual(
        clients.map(({ closed }) => closed),
        clients.map((_, index) => index === 0),
      );
    });

    it('admits clients that connect at the same time one after the other', async () => {
      const fixture = await new MqttFixture({ connectingMax: 2 }).start();
      const mute = [await fixture.dial(), await fixture.dial()];
      const waiting = [await fixture.connect({ clientId: 'a' }), await fixture.connect({ clientId: 'b' })];
      assert.deepEqual([fixture.owner.takeLog(), fixture.server.stats()['accepted']], [[], 2]);
      // One slot is free. Each admitted client frees it for the next.
      mute[0]?.connection.destroy();
      await waiting[0]?.turn();
      assert.deepEqual(fixture.owner.takeLog(), ['a in', 'b in']);
      assert.deepEqual(
        waiting.map((client) => client.take()),
        [['connack 0x0'], ['connack 0x0']],
      );
    });

    it('closes waiting connections at the connect timeout', async () => {
      const fixture = await new MqttFixture({ connectingMax: 1, connectTimeoutMs: 1000 }).start();
      const first = await fixture.dial();
      await first.turn(50);
      const [second, third] = [await fixture.dial(), await fixture.dial()];
      const closed = (): boolean[] => [first.closed, second.closed, third.closed];
      await first.turn(900);
      assert.deepEqual(closed(), [false, false, false]);
      await first.turn(200);
      assert.deepEqual(closed(), [true, false, true], 'the second has the place of the first, and its time');
      assert.equal(fixture.server.stats()['connectTimeouts'], 2);
      assert.equal(fixture.warnings.filter(({ reason }) => String(reason).includes('connectTimeout')).length, 2);
    });

    it('does not authenticate a client that disconnected while it waited', async () => {
      const asked: string[] = [];
      const admission = deferred<Admission>();
      const authenticate = ({ clientId }: ConnectAttempt): Promise<Admission> => {
        asked.push(clientId);
        return admission.promise;
      };
      const fixture = await new MqttFixture({ connectingMax: 1, authenticate }).start();
      await fixture.connect({ clientId: 'a' });
      const gone = await fixture.connect({ clientId: 'b' });
      await fixture.connect({ clientId: 'c' });
      gone.connection.end();
      await gone.turn(1000);
      admission.resolve({ kind: 'admitted', allows: () => true });
      await gone.turn();
      assert.deepEqual(
        [asked, fixture.owner.takeLog()],
        [
          ['a', 'c'],
          ['a in', 'c in'],
        ],
      );
    });

    it('stops without accepting the connections that still wait', async () => {
      const fixture = await new MqttFixture({ connectingMax: 1 }).start();
      const [first, second] = [await fixture.dial(), await fixture.dial()];
      await fixture.simulator.settle(fixture.server.stop(), 2000);
      await first.turn(500);
      assert.deepEqual([first.closed, second.closed, fixture.server.stats()['accepted']], [true, true, 1]);
    });

    it('replaces the old client with a new one that has the same id', async () => {
      const fixture = await new MqttFixture().start();
      const first = await fixture.connect({ clientId: 'c1', will: { topic: 'will', payload: 'w' } });
      first.take();
      const second = await fixture.connect({ clientId: 'c1' });
      assert.deepEqual([first.take(), first.closed], [['disconnect 0x8e'], true]);
      assert.deepEqual(second.take(), ['connack 0x0']);
      assert.deepEqual(fixture.owner.takeLog(), ['c1 in', 'c1 says will', 'c1 taken-over', 'c1 in']);
      assert.equal(fixture.server.stats()['clients'], 1);
      assert.deepEqual(await second.say({ cmd: 'pingreq' }), ['pingresp']);
    });

    it('assigns a different id to each client without one', async () => {
      const fixture = await new MqttFixture().start();
      for (let count = 0; count < 20; count += 1) await fixture.connect({ clientId: '' });
      assert.equal(new Set(fixture.owner.clients.map(({ clientId }) => clientId)).size, 20);
    });

    it('forgets a client that has disconnected', async () => {
      const fixture = await new MqttFixture().start();
      await (await fixture.connect({ clientId: 'c1' })).say({ cmd: 'disconnect' });
      await fixture.connect({ clientId: 'c1' });
      assert.deepEqual([fixture.server.stats()['takenOver'], fixture.server.stats()['clients']], [0, 1]);
    });
  });

  describe('with an authenticate hook', () => {
    const admit: Admission = { kind: 'admitted', allows: () => true };

    it("calls it with the client's credentials, and holds back packets that arrive meanwhile", async () => {
      const attempts: ConnectAttempt[] = [];
      const answer = deferred<Admission>();
      const fixture = await new MqttFixture({
        authenticate: (attempt) => {
          attempts.push(attempt);
          return answer.promise;
        },
      }).start();
      const client = await fixture.dial();
      client.send(connectPacket({ clientId: 'c1', username: 'u', password: Buffer.from('p'), protocolVersion: 5 }));
      client.send({ cmd: 'publish', topic: 'early', payload: 'x', qos: 0, dup: false, retain: false });
      await client.turn();
      assert.deepEqual([client.take(), fixture.owner.takeLog()], [[], []]);
      const [attempt] = attempts;
      assert.deepEqual([attempt?.user, attempt?.clientId], ['u', 'c1']);
      assert.deepEqual(attempt?.password, textToBytes('p'));
      answer.resolve(admit);
      await client.turn();
      assert.deepEqual(client.take(), ['connack 0x0']);
      assert.deepEqual(fixture.owner.takeLog(), ['c1 in', 'c1 says early']);
    });

    it('refuses with the reason from the hook, and sends no CONNACK when the hook fails', async () => {
      const answers: (() => Admission)[] = [
        () => ({ kind: 'refused', reason: 'bad-credentials' }),
        () => ({ kind: 'refused', reason: 'not-authorized' }),
        () => {
          throw new Error('the user directory is down');
        },
      ];
      for (const [version, codes] of [
        [4, ['connack 0x4', 'connack 0x5', undefined]],
        [5, ['connack 0x86', 'connack 0x87', undefined]],
      ] as const) {
        for (const [index, expected] of codes.entries()) {
          const authenticate = (): Admission => answers[index]?.() ?? admit;
          const fixture = await new MqttFixture({ authenticate }).start();
          const client = await fixture.connect({ clientId: 'c1', protocolVersion: version });
          assert.deepEqual([client.take(), client.closed], [expected === undefined ? [] : [expected], true]);
          assert.equal(fixture.server.stats()['postponed'], expected === undefined ? 1 : 0);
        }
      }
    });

    it('closes the connection on an invalid hook result, and treats an allows that throws as a denial', async () => {
      const odd: readonly unknown[] = [
        undefined,
        null,
        true,
        {},
        { kind: 'admitted' },
        { kind: 'refused', reason: 'x' },
      ];
      for (const answer of odd) {
        const fixture = await new MqttFixture({ authenticate: () => answer as Admission }).start();
        const client = await fixture.connect({ clientId: 'c1', protocolVersion: 5 });
        assert.deepEqual([client.take(), client.closed], [[], true]);
      }
      const allows = (): boolean => {
        throw new Error('the device directory is down');
      };
      // A promise would be a yes for every device.
      const later = (async () => false) as unknown as () => boolean;
      for (const no of [allows, later]) {
        const fixture = await new MqttFixture({ authenticate: () => ({ kind: 'admitted', allows: no }) }).start();
        await fixture.connect({ clientId: 'c1' });
        const [admitted] = fixture.owner.clients;
        assert.equal(admitted?.allows({ product: 'boiler', id: 'b1' }), false);
      }
    });

    it('does not wait for a hook longer than for a CONNECT', async () => {
      const never = new Promise<Admission>(() => undefined);
      const fixture = await new MqttFixture({ authenticate: () => never }).start();
      const client = await fixture.connect({ clientId: 'c1' });
      await client.turn(10_000);
      assert.deepEqual([client.take(), client.closed], [[], true]);
    });

    it('keeps the connected client when another one disconnects before its hook returns', async () => {
      const late = deferred<Admission>();
      const answers = [admit];
      const fixture = await new MqttFixture({ authenticate: () => answers.pop() ?? late.promise }).start();
      const first = await fixture.connect({ clientId: 'c1' });
      (await fixture.connect({ clientId: 'c1' })).connection.destroy();
      await first.turn();
      late.resolve(admit);
      await first.turn();
      assert.deepEqual(
        [first.closed, fixture.owner.takeLog(), fixture.server.stats()['clients']],
        [false, ['c1 in'], 1],
      );
    });

    it('lets no other user take a client id', async () => {
      const fixture = await new MqttFixture({ authenticate: () => admit }).start();
      const owner = await fixture.connect({ clientId: 'c1', username: 'anna' });
      owner.take();
      const thief = await fixture.connect({ clientId: 'c1', username: 'eve' });
      assert.deepEqual(thief.take(), ['connack 0x85']);
      const again = await fixture.connect({ clientId: 'c1', username: 'anna' });
      assert.deepEqual(again.take(), ['connack 0x0']);
      assert.deepEqual(owner.take(), ['disconnect 0x8e']);
    });

    it('gives a client id to the user that it names', async () => {
      const fixture = await new MqttFixture({ authenticate: () => admit }).start();
      const thief = await fixture.connect({ clientId: 'anna', username: 'eve' });
      thief.take();
      const owner = await fixture.connect({ clientId: 'anna', username: 'anna' });
      assert.deepEqual([owner.take(), thief.take()], [['connack 0x0'], ['disconnect 0x8e']]);
    });

    it('requires the hook for an address that others can reach', () => {
      const make = (listen: string, more: object): GatewayPreset => {
        const { simulator, network } = new MqttFixture();
        const { connections } = network.host('x');
        const deps = {
          connections,
          clock: simulator,
          random: simulator.random,
          logger: silentLogger,
        };
        return new GatewayPreset(deps, { listen: { host: listen, port: 1883 }, ...more });
      };
      assert.throws(
        () => make('0.0.0.0', {}),
        (error) => error instanceof ClusterError && error.code === 'insecure-address',
      );
      make('0.0.0.0', { insecure: true });
      make('0.0.0.0', { authenticate: () => admit });
    });
  });

  describe('messages from a device', () => {
    const publish = (more: object): Packet => ({
      cmd: 'publish',
      topic: 'boiler/b1/report',
      payload: '{}',
      qos: 1,
      messageId: 5,
      dup: false,
      retain: false,
      ...more,
    });

    it('arrive with payload, QoS and user properties, and are acknowledged', async () => {
      const fixture = await new MqttFixture().start();
      const client = await fixture.connect({ clientId: 'c1' });
      client.take();
      const userProperties = { unit: 'C', twice: ['a', 'b'], ['__proto__']: 'odd', bad: 'nul\u0000' };
      const said = await client.say(publish({ payload: '{"t":1}', properties: { userProperties } }));
      assert.deepEqual(said, ['puback 5 0x0']);
      const [message] = fixture.owner.messages;
      assert.ok(message !== undefined);
      assert.deepEqual(message.payload, textToBytes('{"t":1}'));
      assert.deepEqual(
        { ...message.headers },
        Object.fromEntries([
          ['unit', 'C'],
          ['twice', 'b'],
          ['__proto__', 'odd'],
        ]),
      );
      assert.deepEqual([message.topic, message.qos], ['boiler/b1/report', 1]);
    });

    it('are acknowledged with the outcome from their owner, in MQTT 5', async () => {
      const fixture = await new MqttFixture().start();
      const outcomes: [MessageOutcome, string][] = [
        ['taken', '0x0'],
        ['no-subscribers', '0x10'],
        ['not-authorized', '0x87'],
        ['topic-invalid', '0x90'],
        ['payload-invalid', '0x99'],
        ['overloaded', '0x97'],
      ];
      const client = await fixture.connect({ clientId: 'c1' });
      client.take();
      for (const [outcome, code] of outcomes) {
        fixture.owner.outcome = () => outcome;
        assert.deepEqual(await client.say(publish({})), [`puback 5 ${code}`]);
      }
      assert.equal(client.closed, false);
    });

    it('that 3.1.1 cannot refuse are acknowledged, or resent over a new connection', async () => {
      for (const [outcome, acknowledged] of [
        ['payload-invalid', true],
        ['overloaded', false],
        ['retry', false],
      ] as const) {
        const fixture = await new MqttFixture().start();
        fixture.owner.outcome = () => outcome;
        const client = await fixture.connect({ clientId: 'c1', protocolVersion: 4 });
        client.take();
        const said = await client.say(publish({}));
        assert.deepEqual([said, client.closed], acknowledged ? [['puback 5 0x0'], false] : [[], true]);
      }
    });

    it('are acknowledged only when their owner is done', async () => {
      const fixture = await new MqttFixture().start();
      const done = deferred<MessageOutcome>();
      fixture.owner.outcome = () => done.promise;
      const client = await fixture.connect({ clientId: 'c1' });
      client.take();
      assert.deepEqual(await client.say(publish({})), []);
      done.resolve('taken');
      await client.turn();
      assert.deepEqual(client.take(), ['puback 5 0x0']);
    });

    it('beyond the Receive Maximum throttle the client', async () => {
      for (const protocolVersion of [5, 4] as const) {
        const fixture = await new MqttFixture({ inFlightMax: 2 }).start();
        const waiting: ((outcome: MessageOutcome) => void)[] = [];
        fixture.owner.outcome = () => new Promise((resolve) => waiting.push(resolve));
        const client = await fixture.connect({ clientId: 'c1', protocolVersion });
        client.take();
        for (const messageId of [1, 2, 3, 4, 5]) client.send(publish({ messageId }));
        await client.turn();
        assert.equal(fixture.owner.messages.length, 3);
        waiting.shift()?.('taken');
        await client.turn();
        assert.deepEqual([client.take(), fixture.owner.messages.length], [['puback 1 0x0'], 4]);
      }
    });

    it('on an unknown topic are refused, also if that is known only later', async () => {
      const fixture = await new MqttFixture().start();
      fixture.owner.outcome = () => Promise.resolve<MessageOutcome>('topic-invalid');
      const client = await fixture.connect({ clientId: 'c1' });
      client.take();
      assert.deepEqual(await client.say(publish({})), ['puback 5 0x90']);
    });

    it('that violate the protocol disconnect the client with the matching code', async () => {
      const fixture = await new MqttFixture().start();
      const wrong: [string, Packet][] = [
        ['0x94', publish({ properties: { topicAlias: 1 } })],
        ['0x90', publish({ topic: 'a/+/c' })],
        ['0x82', publish({ topic: '' })],
        ['0x81', publish({ topic: 'a\0b' })],
        ['0x82', publish({ messageId: 0 })],
        ['0x82', connectPacket({ protocolVersion: 5 })],
        ['0x82', { cmd: 'pingresp' }],
      ];
      for (const [code, packet] of wrong) {
        const client = await fixture.connect({ clientId: 'c1' });
        client.take();
        assert.deepEqual([await client.say(packet), client.closed], [[`disconnect ${code}`], true], packet.cmd);
      }
      assert.equal(fixture.owner.messages.length, 0);
    });

    it('of QoS 2 are delivered once, until the client releases their id', async () => {
      for (const protocolVersion of [4, 5] as const) {
        const fixture = await new MqttFixture({ inFlightMax: 2 }).start();
        const client = await fixture.connect({ clientId: 'c1', protocolVersion });
        client.take();
        const message = publish({ qos: 2 });
        assert.deepEqual(await client.say(message), ['pubrec 5 0x0']);
        assert.deepEqual(await client.say({ ...message, dup: true } as Packet), ['pubrec 5 0x0']);
        assert.equal(fixture.owner.messages.length, 1);
        assert.equal(fixture.owner.messages[0]?.qos, 2);
        assert.deepEqual(await client.say({ cmd: 'pubrel', messageId: 5 }), ['pubcomp 5 0x0']);
        // A client that lost its connection before PUBCOMP asks again.
        assert.deepEqual(await client.say({ cmd: 'pubrel', messageId: 5 }), [
          protocolVersion === 5 ? 'pubcomp 5 0x92' : 'pubcomp 5 0x0',
        ]);
        assert.deepEqual(await client.say(message), ['pubrec 5 0x0']);
        assert.equal(fixture.owner.messages.length, 2);
      }
    });

    it('are acknowledged in order, and a duplicate not before its original', async () => {
      const fixture = await new MqttFixture().start();
      const first = deferred<'taken'>();
      fixture.owner.outcome = () => (fixture.owner.messages.length === 1 ? first.promise : 'taken');
      const client = await fixture.connect({ clientId: 'c1' });
      client.take();
      for (const messageId of [1, 1, 2]) assert.deepEqual(await client.say(publish({ qos: 2, messageId })), []);
      first.resolve('taken');
      await client.turn();
      assert.deepEqual(client.take(), ['pubrec 1 0x0', 'pubrec 1 0x0', 'pubrec 2 0x0']);
    });

    it('of QoS 2 that are refused need no release in MQTT 5', async () => {
      const fixture = await new MqttFixture({ inFlightMax: 1 }).start();
      fixture.owner.outcome = () => 'payload-invalid';
      const client = await fixture.connect({ clientId: 'c1' });
      client.take();
      for (const messageId of [1, 2, 3]) {
        assert.deepEqual(await client.say(publish({ qos: 2, messageId })), [`pubrec ${messageId} 0x99`]);
      }
      fixture.owner.outcome = () => 'taken';
      await client.say(publish({ qos: 2, messageId: 4 }));
      assert.deepEqual(await client.say(publish({ qos: 2, messageId: 6 })), ['disconnect 0x93']);
    });

    it('with the retain flag are treated as plain messages', async () => {
      for (const protocolVersion of [4, 5] as const) {
        const fixture = await new MqttFixture().start();
        const will = { topic: 'b/1/event/gone', payload: 'w', qos: 2, retain: true } as const;
        const client = await fixture.connect({ clientId: 'c1', protocolVersion, will });
        client.take();
        assert.deepEqual(await client.say(publish({ retain: true })), ['puback 5 0x0']);
        client.connection.destroy();
        await client.turn();
        assert.deepEqual(
          fixture.owner.messages.map(({ qos, retain }) => [qos, retain]),
          [
            [1, undefined],
            [2, undefined],
          ],
        );
      }
    });

    it('that can never be accepted are acknowledged to a 3.1.1 client, so that it sends the next ones', async () => {
      const fixture = await new MqttFixture({ packetBytesMax: 1000 }).start();
      const client = await fixture.connect({ clientId: 'c1', protocolVersion: 4 });
      client.take();
      const large = { payload: 'x'.repeat(5000) };
      assert.deepEqual(await client.say(publish({ ...large, messageId: 1 })), ['puback 1 0x0']);
      assert.deepEqual(await client.say(publish({ ...large, messageId: 2, qos: 2 })), ['pubrec 2 0x0']);
      assert.deepEqual(await client.say({ cmd: 'pubrel', messageId: 2 }), ['pubcomp 2 0x0']);
      assert.deepEqual(await client.say(publish({ ...large, qos: 0 })), []);
      assert.deepEqual(await client.say(publish({ topic: 'a/'.repeat(40), messageId: 4 })), ['puback 4 0x0']);
      assert.deepEqual([client.closed, fixture.owner.messages.length], [false, 0]);
      assert.equal(fixture.server.stats()['messagesRefused'], 4);
      assert.deepEqual(await client.say(publish({ messageId: 5 })), ['puback 5 0x0']);
      assert.equal(fixture.owner.messages.length, 1);
      // Another packet of that size has no answer.
      client.bytes(Uint8Array.of(0x82, 0x88, 0x27, ...new Uint8Array(5000)));
      await client.turn();
      assert.deepEqual([client.take(), client.closed], [[], true]);
    });

    it('larger than allowed are refused by their header alone', async () => {
      const fixture = await new MqttFixture({ packetBytesMax: 1000 }).start();
      const client = await fixture.connect({ clientId: 'c1' });
      client.take();
      // A PUBLISH of 2 MB, of which only the header is ever sent.
      client.bytes(Uint8Array.of(0x30, 0x80, 0x89, 0x7a));
      await client.turn();
      assert.deepEqual([client.take(), client.closed], [['disconnect 0x95'], true]);
    });
  });

  describe('messages to a device', () => {
    const firstId = 0xff00;
    const command = (more: Partial<TransportMessage> = {}): TransportMessage => ({
      topic: 'b/1/command/fan',
      payload: textToBytes('go'),
      qos: 1,
      headers: { trace: 't1' },
      ...more,
    });
    const subscribe = (topic: string, qos: 0 | 1 | 2): Packet => ({
      cmd: 'subscribe',
      messageId: 9,
      subscriptions: [{ topic, qos }],
    });

    it('are sent only on topics that it subscribed to, at the granted QoS', async () => {
      const fixture = await new MqttFixture().start();
      const client = await fixture.connect({ clientId: 'c1' });
      client.take();
      const [device] = fixture.owner.clients;
      assert.ok(device !== undefined);
      await assert.rejects(device.send(command()), { code: 'unavailable' });
      assert.deepEqual(await client.say(subscribe('b/1/command/+', 0)), ['suback 0']);
      await fixture.simulator.settle(device.send(command()), 10);
      await client.turn();
      assert.deepEqual(client.take(), ['publish b/1/command/fan q0 go']);
      await assert.rejects(device.send(command({ topic: 'b/2/command/fan' })), { code: 'unavailable' });
    });

    it('at QoS 1 resolve with the acknowledgement and reject with a refusal', async () => {
      const fixture = await new MqttFixture().start();
      const client = await fixture.connect({ clientId: 'c1' });
      assert.deepEqual((await client.say(subscribe('#', 2))).at(-1), 'suback 1');
      const [device] = fixture.owner.clients;
      assert.ok(device !== undefined);
      let acknowledged = 0;
      const first = device.send(command()).then(() => (acknowledged += 1));
      await client.turn();
      const [packet] = client.packets;
      assert.ok(packet?.cmd === 'publish' && packet.messageId === firstId);
      assert.deepEqual({ ...packet.properties?.userProperties }, { trace: 't1' });
      assert.equal(acknowledged, 0);
      client.send({ cmd: 'puback', messageId: firstId, reasonCode: 0 });
      await fixture.simulator.settle(first, 100);
      const second = device.send(command());
      second.catch(() => undefined);
      await client.turn();
      client.send({ cmd: 'puback', messageId: firstId, reasonCode: 0x97 });
      await client.turn();
      await assert.rejects(second, { code: 'rejected' });
      await client.say({ cmd: 'puback', messageId: 77, reasonCode: 0 });
      assert.equal(client.closed, false);
    });

    it('respect the in-flight window of both sides, wait in a bounded queue, and are refused beyond it', async () => {
      const fixture = await new MqttFixture({ inFlightMax: 8, queueMax: 3 }).start();
      const client = await fixture.connect({ clientId: 'c1', properties: { receiveMaximum: 2 } });
      await client.say(subscribe('#', 1));
      const [device] = fixture.owner.clients;
      assert.ok(device !== undefined);
      const sent = Array.from({ length: 6 }, () => device.send(command()));
      const outcomes = Promise.allSettled(sent);
      await client.turn();
      assert.equal(client.packets.length, 2);
      client.send({ cmd: 'puback', messageId: firstId, reasonCode: 0 });
      await client.turn();
      assert.equal(client.packets.length, 3);
      client.connection.destroy();
      const settled = await fixture.simulator.settle(outcomes, 1000);
      const codes = settled.map((one) =>
        one.status === 'fulfilled' ? 'ok' : one.reason instanceof ClusterError ? one.reason.code : 'other',
      );
      assert.deepEqual(codes, ['ok', 'link-lost', 'link-lost', 'unavailable', 'unavailable', 'overloaded']);
      assert.deepEqual(fixture.owner.takeLog().at(-1), 'c1 lost');
    });

    it('are not sent after they were withdrawn from the queue', async () => {
      const fixture = await new MqttFixture({ inFlightMax: 1 }).start();
      const client = await fixture.connect({ clientId: 'c1' });
      await client.say(subscribe('#', 1));
      const [device] = fixture.owner.clients;
      assert.ok(device !== undefined);
      const [first, second] = [command(), command()];
      const outcomes = Promise.all([device.send(first), assert.rejects(device.send(second), { code: 'unavailable' })]);
      assert.deepEqual([device.withdraw?.(first), device.withdraw?.(second)], [false, true]);
      client.send({ cmd: 'puback', messageId: firstId, reasonCode: 0 });
      await client.turn();
      await outcomes;
      assert.equal(client.packets.length, 1);
    });

    it('that stay unacknowledged disconnect the client', async () => {
      const fixture = await new MqttFixture({ ackTimeoutMs: 3000 }).start();
      const client = await fixture.connect({ clientId: 'c1', keepalive: 0 });
      await client.say(subscribe('#', 1));
      const [device] = fixture.owner.clients;
      const sent = device?.send(command());
      sent?.catch(() => undefined);
      await client.turn(2900);
      assert.equal(client.closed, false);
      await client.turn(500);
      assert.equal(client.closed, true);
      await assert.rejects(sent ?? Promise.resolve(), { code: 'link-lost' });
      assert.equal(fixture.server.stats()['ackTimeouts'], 1);
    });

    it('are refused when they exceed the packet size of the device, or it does not read', async () => {
      const fixture = await new MqttFixture({ bufferedBytesMax: 10_000 }).start();
      const client = await fixture.connect({ clientId: 'c1', properties: { maximumPacketSize: 50_000 } });
      await client.say(subscribe('#', 0));
      const [device] = fixture.owner.clients;
      assert.ok(device !== undefined);
      await assert.rejects(device.send(command({ payload: new Uint8Array(60_000) })), { code: 'too-large' });
      client.connection.pause();
      const flood = async (): Promise<void> => {
        for (let index = 0; index < 200; index += 1) {
          await device.send(command({ payload: new Uint8Array(9000) }));
          await client.turn(1);
        }
      };
      await assert.rejects(flood(), { code: 'overloaded' });
    });

    it('are not refused for bytes that only wait for their turn to be written', async () => {
      const fixture = new MqttFixture({ bufferedBytesMax: 10_000 });
      const { connections } = fixture.network.host('127.0.0.1');
      const listen = connections.listen.bind(connections);
      // The system takes all bytes at once.
      connections.listen = (address, accept) =>
        listen(address, (connection) => accept(Object.defineProperty(connection, 'bufferedBytes', { value: 0 })));
      await fixture.start();
      const client = await fixture.connect({ clientId: 'c1' });
      await client.say(subscribe('#', 0));
      const [device] = fixture.owner.clients;
      assert.ok(device !== undefined);
      await Promise.all([1, 2, 3].map(() => device.send(command({ payload: new Uint8Array(9000) }))));
      assert.equal(fixture.server.stats()['messagesOut'], 3);
    });
  });

  describe('filters', () => {
    it('each get their own reason code', async () => {
      const fixture = await new MqttFixture({ filtersMax: 2 }).start();
      fixture.owner.filter = (filter) => (filter === 'secret' ? 'not-authorized' : 'granted');
      const all = ['a', 'secret', 'a/#/b', '$share/g/a'];
      for (const [version, first, second] of [
        [5, 'suback 1,135,143,158', 'suback 1,151'],
        [4, 'suback 1,128,128,128', 'suback 1,128'],
      ] as const) {
        const client = await fixture.connect({ clientId: 'c1', protocolVersion: version });
        client.take();
        const ask = async (topics: string[]): Promise<string[]> =>
          client.say({ cmd: 'subscribe', messageId: 3, subscriptions: topics.map((topic) => ({ topic, qos: 2 })) });
        fixture.owner.takeLog();
        assert.deepEqual(await ask(all.slice(0, 2)), [first.split(',').slice(0, 2).join(',')]);
        assert.deepEqual(await ask(all.slice(2)), [`suback ${first.split(',').slice(2).join(',')}`]);
        assert.deepEqual(await ask(['b', 'c']), [second]);
        // A filter that is held already may be renewed when the table is full.
        assert.deepEqual(await ask(['a']), ['suback 1']);
        const dropped = await client.say({ cmd: 'unsubscribe', messageId: 4, unsubscriptions: ['a', 'nothing'] });
        assert.deepEqual(dropped, [version === 5 ? 'unsuback 0,17' : 'unsuback']);
        assert.deepEqual(fixture.owner.takeLog(), ['c1 drops a']);
      }
    });

    it('may begin with a dollar sign', async () => {
      const fixture = await new MqttFixture().start();
      const client = await fixture.connect({ clientId: 'c1' });
      await client.say({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: '$things/a/+', qos: 0 }] });
      await fixture.owner.clients[0]?.send({ topic: '$things/a/go', payload: textToBytes('1'), qos: 0, headers: {} });
      await client.turn();
      assert.deepEqual(client.take(), ['publish $things/a/go q0 1']);
    });
  });

  describe('closing', () => {
    const will = { topic: 'b/1/event/gone', payload: 'w', qos: 1 } as const;

    it('publishes the will unless the client sent a normal DISCONNECT', async () => {
      for (const [end, log] of [
        [{ cmd: 'disconnect', reasonCode: 0 }, ['c1 left']],
        [{ cmd: 'disconnect', reasonCode: 4 }, ['c1 says b/1/event/gone', 'c1 lost']],
        [undefined, ['c1 says b/1/event/gone', 'c1 lost']],
      ] as const) {
        const fixture = await new MqttFixture().start();
        const client = await fixture.connect({
          clientId: 'c1',
          will: { ...will, properties: { willDelayInterval: 60 } },
        });
        fixture.owner.takeLog();
        if (end === undefined) client.connection.destroy();
        else client.send(end);
        await client.turn();
        assert.deepEqual(fixture.owner.takeLog(), log);
        if (end !== undefined) assert.equal(client.closed, true);
      }
    });

    it('happens after one and a half keep-alive periods of silence, and not before', async () => {
      for (const protocolVersion of [4, 5] as const) {
        const fixture = await new MqttFixture().start();
        const client = await fixture.connect({ clientId: 'c1', keepalive: 10, protocolVersion, will });
        client.take();
        await client.turn(14_000);
        assert.deepEqual(await client.say({ cmd: 'pingreq' }), ['pingresp']);
        await client.turn(14_900);
        assert.equal(client.closed, false);
        await client.turn(500);
        assert.equal(client.closed, true);
        assert.deepEqual(fixture.owner.takeLog().slice(1), ['c1 says b/1/event/gone', 'c1 silent']);
        assert.equal(fixture.server.stats()['keepAliveTimeouts'], 1);
      }
    });

    it('happens when a 3.1.1 client without keep-alive was idle too long', async () => {
      const fixture = await new MqttFixture({ idleMs: 60_000 }).start();
      const client = await fixture.connect({ clientId: 'c1', keepalive: 0, protocolVersion: 4 });
      await client.turn(59_000);
      assert.equal(client.closed, false);
      await client.turn(2000);
      assert.equal(client.closed, true);
    });

    it('the listener closes every connection, and waits no longer than its timeout', async () => {
      const fixture = await new MqttFixture({ stopTimeoutMs: 500 }).start();
      const first = await fixture.connect({ clientId: 'c1', will });
      const old = await fixture.connect({ clientId: 'c2', protocolVersion: 4 });
      const mute = await fixture.dial();
      first.take();
      const before = fixture.simulator.now();
      await fixture.simulator.settle(fixture.server.stop(), 5000);
      assert.ok(fixture.simulator.now() - before <= 510);
      await first.turn();
      assert.deepEqual(first.take(), []);
      assert.deepEqual([first.closed, old.closed, mute.closed], [true, true, true]);
      assert.deepEqual(fixture.owner.takeLog().slice(2), ['c1 says b/1/event/gone', 'c1 stopping', 'c2 stopping']);
      await fixture.simulator.settle(fixture.server.stop(), 10);
    });
  });
});

for (const protocolVersion of [4, 5] as const) {
  checkNetworkComponent({ describe, it }, `MQTT at protocol level ${protocolVersion}`, async () => {
    const fixture = new MqttFixture();
    const rival = new GatewayPreset(
      {
        connections: fixture.network.host('127.0.0.1').connections,
        clock: fixture.simulator,
        random: fixture.simulator.random,
        logger: silentLogger,
      },
      { listen: { host: '127.0.0.1', port: 1883 } },
    );
    return {
      ...simulatedWaiter(fixture.simulator),
      component: fixture.server,
      rival,
      connect: async (clientId) => new MqttDevice(await fixture.connect({ clientId, protocolVersion })),
      stop: async () => fixture.simulator.settle(fixture.server.stop(), 5000),
    };
  });
}

/** A device for the conformance suite: acknowledges what it gets. */
class MqttDevice implements DeviceSide {
  readonly #client: RawClient;

  constructor(client: RawClient) {
    this.#client = client;
  }

  get got(): { topic: string; payload: Uint8Array }[] {
    const { packets } = this.#client;
    const published = packets.filter((packet) => packet.cmd === 'publish');
    return published.map(({ topic, payload }) => ({ topic, payload: textToBytes(payload.toString()) }));
  }

  get closed(): boolean {
    return this.#client.closed;
  }

  say(topic: string, payload: Uint8Array): void {
    this.#client.send({ cmd: 'publish', topic, payload: Buffer.from(payload), qos: 0, dup: false, retain: false });
  }

  async ask(filter: string): Promise<boolean> {
    this.#client.take();
    this.#client.onPublish = (packet) =>
      this.#client.send({ cmd: 'puback', messageId: packet.messageId ?? 0, reasonCode: 0 });
    const said = this.#client.say({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: filter, qos: 1 }] });
    return (await said).includes('suback 1');
  }

  leave(): void {
    this.#client.send({ cmd: 'disconnect', reasonCode: 0 });
  }

  vanish(): void {
    this.#client.connection.destroy();
  }

  garble(): void {
    this.#client.bytes(Uint8Array.of(0xff, 0xff, 0xff, 0xff, 0xff));
  }
}
