import assert from 'node:assert/strict';
import { readField } from '../../../src/base/errors.ts';
import { BrokerFixture, leave, message } from './broker-fixture.ts';
import { connect, otherNode, publish, startBrokers } from './cluster-fixture.ts';

const filters = Array.from({ length: 1200 }, (_, at) => `a/${at}`);
const stored = { clean: false, properties: { sessionExpiryInterval: 3600 } };

async function storeSession(): Promise<BrokerFixture> {
  const fixture = await new BrokerFixture().start();
  const client = await fixture.connect('large', stored);
  client.send({ cmd: 'subscribe', messageId: 1, subscriptions: filters.map((topic) => ({ topic, qos: 1 })) });
  await fixture.simulator.runAsync(200);
  await leave(client);
  return fixture;
}

describe('a stored session with many filters', () => {
  it('has all of them by its CONNACK, even after a takeover @slow', async () => {
    const fixture = await storeSession();
    const sender = await fixture.connect('sender');
    for (const round of ['resumed', 'taken']) {
      const client = await fixture.connect('large', stored);
      for (const topic of ['a/0', 'a/1199']) await sender.say(message(topic, round, 0));
      assert.deepEqual(client.take(), [`publish a/0 q0 ${round}`, `publish a/1199 q0 ${round}`]);
    }
  });

  it('gets an event for each of them', async () => {
    const fixture = await new BrokerFixture().start();
    const client = await fixture.connect('large', stored);
    const announced: unknown[] = [];
    fixture.bus.subscribe('/mqtt-client/large/subscribed', ({ value }) => announced.push(readField(value, 'filter')));
    client.send({ cmd: 'subscribe', messageId: 1, subscriptions: filters.map((topic) => ({ topic, qos: 1 })) });
    await fixture.simulator.runAsync(200);
    assert.deepEqual(announced, filters);
  });

  it('leaves few pending events to publish when its connection closes', async () => {
    const fixture = await new BrokerFixture().start();
    const client = await fixture.connect('large');
    let announced = 0;
    fixture.bus.subscribe('/mqtt-client/large/subscribed', () => void (announced += 1));
    const subscriptions = Array.from({ length: 3000 }, (_, at) => ({ topic: `a/${at}`, qos: 0 as const }));
    client.send({ cmd: 'subscribe', messageId: 1, subscriptions });
    while (fixture.broker.counters.subscriptions < 2800) await fixture.simulator.runAsync(1);
    assert.ok(fixture.broker.counters.subscriptions - announced <= 2400, `only ${announced} were announced`);
    await leave(client);
    await fixture.simulator.runAsync(200);
    assert.ok(announced >= 2800);
  });

  it('moves to another node with all of them @slow', async function moves() {
    this.timeout(120_000);
    const brokers = await startBrokers();
    const client = await connect(brokers, 'a', { clientId: 'me', filters });
    client.drop();
    const { owner } = brokers.placeOf('me');
    brokers.cluster.kill(owner, 'reset');
    await publish(brokers, otherNode(owner), 'a/999', ['meanwhile']);
    assert.deepEqual((await connect(brokers, otherNode(owner), client)).payloads, ['meanwhile']);
  });

  it('misses no message and keeps their order while its slot is loaded and while it is resumed @slow', async function keeps() {
    this.timeout(120_000);
    const brokers = await startBrokers();
    const client = await connect(brokers, 'a', { clientId: 'me', filters });
    client.drop();
    const { owner } = brokers.placeOf('me');
    const sender = await connect(brokers, otherNode(owner), { clientId: 'sender', clean: true });
    const payloads = Array.from({ length: 300 }, (_, at) => String(at));
    const stopped = brokers.broker(owner).stop();
    for (const [at, payload] of payloads.entries()) {
      sender.publish(at % 2 === 0 ? 'a/0' : 'a/999', payload, 1);
      if (at === 150) client.connect(otherNode(owner));
      await brokers.cluster.pass(1);
    }
    await brokers.cluster.until(() => client.payloads.length >= payloads.length);
    assert.deepEqual(client.payloads, payloads);
    await brokers.cluster.settle(stopped);
  });

  it('ends even if it has so many records that their deletion is deferred to the next turn @slow', async () => {
    const fixture = await new BrokerFixture().start();
    const subscriptions = Array.from({ length: 5100 }, (_, at) => ({ topic: `a/${at}`, qos: 1 as const }));
    (await fixture.connect('large', stored)).send({ cmd: 'subscribe', messageId: 1, subscriptions });
    await fixture.simulator.runAsync(500);
    assert.equal(fixture.broker.counters.subscriptions, 5100);
    const client = await fixture.connect('large');
    await fixture.simulator.runAsync(200);
    assert.equal(fixture.broker.counters.subscriptions, 0);
    assert.deepEqual(await client.say(message('a/5099', 'x', 1)), ['puback 1 0x10']);
  });

  it('leaves no filter behind when it ends @slow', async () => {
    const fixture = await storeSession();
    await fixture.connect('large', stored);
    const client = await fixture.connect('large');
    await fixture.simulator.runAsync(200);
    assert.equal(fixture.broker.counters.subscriptions, 0);
    assert.deepEqual(await client.say(message('a/1199', 'x', 1)), ['puback 1 0x10']);
  });
});
