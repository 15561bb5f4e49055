import assert from 'node:assert/strict';
import { generate, type Packet } from 'mqtt-packet';
import { Pending } from '../../../src/base/pending.ts';
import type { BrokerAdmission } from '../../../src/features/broker/access.ts';
import { BrokerFixture, message, subscribed } from './broker-fixture.ts';
import { connectPacket } from './gateway/mqtt-fixture.ts';

describe('a client that hangs up before its CONNACK', () => {
  it('loses no message and triggers no will when it reconnects', async () => {
    const login = new Pending<BrokerAdmission>();
    const fixture = await new BrokerFixture({
      authenticate: ({ clientId }) => (clientId === 'sensor' ? login.promise : { kind: 'admitted' }),
      packetsPerSecondMax: 10,
    }).start();
    const watcher = await subscribed(fixture, 'watcher', { topic: '#', qos: 0 });
    const payloads = Array.from({ length: 15 }, (_, at) => String(at));
    const packets: Packet[] = [
      connectPacket({ protocolVersion: 5, clientId: 'sensor', will: { topic: 'will', payload: Buffer.from('x') } }),
      ...payloads.map((payload) => message('level', payload, 0)),
      { cmd: 'disconnect' },
    ];
    const first = await fixture.dial();
    first.bytes(Buffer.concat(packets.map((packet) => generate(packet, { protocolVersion: 5 }))));
    first.connection.end();
    await first.turn();
    login.resolve({ kind: 'admitted' });
    await first.turn();
    const second = await fixture.greet('sensor');
    await second.turn(1000);
    assert.deepEqual(
      [watcher.take(), second.take()],
      [payloads.map((payload) => `publish level q0 ${payload}`), ['connack 0x0']],
    );
  });
});
