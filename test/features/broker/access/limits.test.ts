import assert from 'node:assert/strict';
import { BrokerFixture, leave, message, subscribed } from '../broker-fixture.ts';

describe('the limits of an MQTT client', () => {
  // Each packet has 100 bytes.
  for (const limit of [{ packetsPerSecondMax: 10 }, { bytesPerSecondMax: 1000 }]) {
    it(`throttle it to ${JSON.stringify(limit)} and lose nothing`, async () => {
      const fixture = await new BrokerFixture(limit).start();
      const reader = await subscribed(fixture, 'reader', { topic: 'a', qos: 0 });
      const writer = await fixture.connect('writer', { keepalive: 1 });
      for (let count = 0; count < 60; count += 1) writer.send(message('a', 'x'.repeat(94), 0));
      await writer.turn(2050);
      assert.equal(reader.packets.length, 31);
      await writer.turn(3000);
      assert.deepEqual([reader.packets.length, writer.closed], [60, false]);
    });
  }

  it('delay a client that connects in a loop, and no other', async () => {
    const fixture = await new BrokerFixture({ connectsPerMinuteMax: 3 }).start();
    for (let count = 0; count < 3; count += 1) await leave(await fixture.connect('loop'));
    const late = await fixture.greet('loop');
    assert.deepEqual([late.take(), (await fixture.greet('other')).take()], [[], ['connack 0x0']]);
    await late.turn(100);
    assert.deepEqual(late.take(), ['connack 0x0']);
    await late.turn(60_000);
    assert.deepEqual((await fixture.greet('loop')).take(), ['connack 0x0']);
  });

  it('delay a client that connects in a loop for at most 3 seconds', async () => {
    const fixture = await new BrokerFixture({ connectsPerMinuteMax: 1 }).start();
    for (let count = 0; count < 10; count += 1) {
      const client = await fixture.greet('loop');
      await client.turn(3000);
      assert.deepEqual(client.take(), ['connack 0x0']);
    }
  });

  it('disconnect it when its login expires', async () => {
    const fixture: BrokerFixture = new BrokerFixture({
      authenticate: () => ({ kind: 'admitted', untilMs: fixture.simulator.wallMs() + 5000 }),
    });
    const client = await (await fixture.start()).connect('short');
    await client.turn(4900);
    assert.deepEqual(client.take(), []);
    await client.turn(200);
    assert.deepEqual(client.take(), ['disconnect 0xa0']);
  });

  it('publish its will when its login expires, because expiry is not a revocation', async () => {
    const fixture: BrokerFixture = new BrokerFixture({
      authenticate: () => ({ kind: 'admitted', untilMs: fixture.simulator.wallMs() + 5000 }),
    });
    await fixture.start();
    const wills: string[] = [];
    fixture.bus.subscribe('/mqtt/will', ({ topic }) => void wills.push(topic));
    const client = await fixture.connect('short', { will: { topic: 'will', payload: Buffer.of() } });
    await client.turn(6000);
    assert.deepEqual(wills, ['/mqtt/will']);
  });
});
