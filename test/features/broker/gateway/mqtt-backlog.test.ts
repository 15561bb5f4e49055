import assert from 'node:assert/strict';
import { generate, type Packet } from 'mqtt-packet';
import { Pending } from '../../../../src/base/pending.ts';
import type { MessageOutcome } from '../../../../src/features/devices/api/device.ts';
import { MqttFixture } from './mqtt-fixture.ts';

/** The first message of the client waits for `outcome`. */
async function hangUp() {
  const fixture = await new MqttFixture({ inFlightMax: 1 }).start();
  const outcome = new Pending<MessageOutcome>();
  fixture.owner.outcome = () => outcome.promise;
  const will = { topic: 'will', payload: Buffer.from('x') };
  const client = await fixture.connect({ clientId: 'c1', protocolVersion: 4, will });
  const packets: Packet[] = [
    ...['a', 'b', 'c'].map((topic): Packet => ({
      cmd: 'publish',
      topic,
      payload: '',
      qos: 0,
      dup: false,
      retain: false,
    })),
    { cmd: 'disconnect' },
  ];
  client.bytes(Buffer.concat(packets.map((packet) => generate(packet))));
  client.connection.end();
  await client.turn(1000);
  assert.deepEqual(fixture.owner.takeLog(), ['c1 in', 'c1 says a']);
  assert.equal(fixture.server.stats()['connections'], 1);
  const findResult = () => [
    fixture.owner.log,
    fixture.server.stats()['messagesRefused'],
    fixture.warnings.length > 0,
    fixture.server.stats()['connections'],
  ];
  return { fixture, outcome, findResult };
}

describe('the backlog of an MQTT client that has hung up', () => {
  it('is processed in order, including its DISCONNECT', async () => {
    const { fixture, outcome, findResult } = await hangUp();
    outcome.resolve('taken');
    await fixture.simulator.runAsync(10);
    assert.deepEqual(findResult(), [['c1 says b', 'c1 says c', 'c1 left'], 0, false, 0]);
  });

  it('is counted and logged after its deadline, without a will', async () => {
    const { fixture, findResult } = await hangUp();
    await fixture.simulator.runAsync(30_000);
    assert.deepEqual(findResult(), [['c1 left'], 2, true, 0]);
  });

  it('does not hold up a listener that stops', async () => {
    const { fixture, findResult } = await hangUp();
    await fixture.simulator.settle(fixture.server.stop(), 10);
    assert.deepEqual(findResult(), [['c1 left'], 2, true, 0]);
  });
});
