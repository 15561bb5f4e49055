import assert from 'node:assert/strict';
import { generate } from 'mqtt-packet';
import { BrokerFixture, message, subscribed } from './broker-fixture.ts';

describe('unusual clients of a broker', () => {
  it('a mosquitto bridge does not get its own messages back', async () => {
    const fixture = await new BrokerFixture().start();
    const bridge = await fixture.dial(4);
    bridge.bytes(generate({ cmd: 'connect', clientId: 'bridge' }).fill(0x84, 8, 9));
    await bridge.say({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: '#', qos: 0 }] });
    assert.deepEqual(await bridge.say(message('a', 'own', 0)), []);
    await (await fixture.connect('other')).say(message('a', 'kept', 0, true));
    assert.deepEqual(
      bridge.packets.map((packet) => packet.cmd === 'publish' && packet.retain),
      [true],
    );
  });

  it('a client of MQTT 3.1 may repeat PUBREL with DUP', async () => {
    const client = await (await new BrokerFixture().start()).dial(4);
    await client.say({ cmd: 'connect', clientId: 'old', protocolId: 'MQIsdp', protocolVersion: 3 });
    client.bytes(Uint8Array.of(0x6a, 2, 0, 1));
    await client.turn();
    assert.deepEqual(client.take(), ['pubcomp 1 0x0']);
  });

  it('a client that responds with the wrong kind of acknowledgement is disconnected', async () => {
    const client = await subscribed(await new BrokerFixture().start(), 'wrong', { topic: 'a', qos: 2 });
    await client.say(message('a', 'x', 2));
    assert.deepEqual(await client.say({ cmd: 'puback', messageId: 1 }), ['disconnect 0x82']);
  });
});
