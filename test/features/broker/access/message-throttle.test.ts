import assert from 'node:assert/strict';
import { BrokerFixture, type BrokerFixtureOptions, leave, message } from '../broker-fixture.ts';
import type { RawClient } from '../gateway/mqtt-fixture.ts';

/** A broker that takes one message in a second. */
async function start(options: BrokerFixtureOptions = {}) {
  const fixture = await new BrokerFixture({ quotas: { messagesPerSecondMax: 1 }, ...options }).start();
  const topics: string[] = [];
  fixture.bus.subscribe('/mqtt/*', ({ topic }) => void topics.push(topic.slice('/mqtt/'.length)));
  const publishAndClose = async (clientId: string, topic: string): Promise<void> => {
    const client = await fixture.connect(clientId, { will: { topic: 'will', payload: Buffer.of() } });
    client.send(message(topic, 'x', 0));
    client.send({ cmd: 'disconnect' });
    await client.turn();
    await leave(client);
  };
  return { fixture, topics, publishAndClose, pass: (ms: number) => fixture.simulator.runAsync(ms) };
}

const takeKinds = ({ packets }: RawClient): string => String(packets.splice(0).map(({ cmd }) => cmd));

describe('messagesPerSecondMax at the broker', () => {
  it('applies to clients that reconnect for each message, and loses none', async () => {
    const { topics, publishAndClose, pass } = await start();
    for (const name of 'abcd') await publishAndClose(name, name);
    assert.deepEqual(topics, ['a']);
    await pass(3000);
    assert.deepEqual(topics, ['a', 'b', 'c', 'd']);
  });

  it('responds to the pings of a client whose messages are throttled', async () => {
    const { fixture, topics, pass } = await start();
    const client = await fixture.connect('one', { keepalive: 1 });
    for (const topic of 'abcd') client.send(message(topic, 'x', 1));
    for (let second = 0; second < 4; second += 1) {
      await pass(second === 0 ? 100 : 1000);
      client.send({ cmd: 'pingreq' });
      await client.turn();
      assert.equal(takeKinds(client), 'puback,pingresp');
    }
    assert.deepEqual(topics, ['a', 'b', 'c', 'd']);
  });

  it('restarts the keep-alive timeout of a client when its throttling ends', async () => {
    const { fixture, pass } = await start();
    const client = await fixture.connect('one', { keepalive: 1 });
    for (const topic of 'abcd') client.send(message(topic, 'x', 1));
    await pass(4200);
    assert.equal(takeKinds(client), 'puback,puback,puback,puback');
    await pass(1000);
    assert.equal(takeKinds(client), 'disconnect');
  });

  it('does not charge for a message that is dropped with a replaced connection', async () => {
    const { fixture, topics, pass } = await start();
    for (const topic of 'abcd') await (await fixture.connect('one')).say(message(topic, 'x', 1));
    await pass(1000);
    assert.deepEqual([topics, fixture.broker.counters.messagesRefused], [['a', 'd'], 2]);
  });

  it('keeps 30 s worth of messages from closed connections, and counts the rest as refused', async () => {
    const { fixture, topics, publishAndClose, pass } = await start();
    for (let index = 0; index < 40; index += 1) await publishAndClose(`client ${index}`, 'a');
    await pass(31_000);
    const { messagesRefused, clients } = fixture.broker.counters;
    assert.ok(topics.length > 30 && messagesRefused > 0);
    assert.deepEqual([topics.length + messagesRefused, clients], [40, 0]);
  });

  it('reports the bytes that closed connections leave behind to the heap guard', async () => {
    const { fixture, pass } = await start({ readHeap: () => ({ liveBytes: 0, limitBytes: 1_000_000 }) });
    for (let index = 0; index < 20; index += 1) {
      const client = await fixture.connect(`client ${index}`);
      await client.say(message('a', 'x'.repeat(90_000), 0));
      await leave(client);
    }
    const { counters } = fixture.broker;
    assert.ok(counters.clients < 10, `${counters.clients} messages wait`);
    await pass(20_000);
    await fixture.connect('later');
    assert.equal(counters.clients, 1);
  });

  it('disconnects a client whose oversized messages fill the buffer for waiting packets', async () => {
    const { fixture } = await start({ packetBytesMax: 4096 });
    const client = await fixture.connect('one', { protocolVersion: 4 });
    const large = message('a', 'x'.repeat(5000), 0);
    for (const topic of 'abcd') client.send(message(topic, 'x', 0));
    await client.say(large);
    assert.equal(fixture.broker.counters.clients, 1);
    for (let index = 0; index < 100; index += 1) client.send(large);
    await client.turn();
    assert.equal(fixture.broker.counters.clients, 0);
  });

  it('publishes no will when a client reconnects while its DISCONNECT is queued', async () => {
    const { topics, publishAndClose, pass } = await start();
    for (const topic of 'abcd') await publishAndClose('one', topic);
    await pass(3000);
    assert.deepEqual(topics, ['a', 'd']);
  });

  it('publishes no will when the broker stops while a DISCONNECT is queued', async () => {
    const { fixture, topics, publishAndClose } = await start();
    for (const name of 'abcde') await publishAndClose(name, name);
    await fixture.simulator.settle(fixture.broker.stop(), 5000);
    assert.deepEqual([topics, fixture.broker.counters.messagesRefused], [['a', 'b', 'c'], 2]);
  });
});
