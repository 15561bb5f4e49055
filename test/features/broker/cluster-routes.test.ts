import { mock } from 'node:test';
import type { BusSubscription } from '../../../src/cluster/bus/api.ts';
import assert from 'node:assert/strict';
import { ClientFilterSubscription } from '../../../src/features/broker/interest.ts';
import { createLocalBus } from '../../../src/cluster/bus/create-local-bus.ts';
import { SimBrokers } from '../../testing/scenarios/broker/sim-brokers.ts';
import { SimMqttClient } from '../../testing/scenarios/broker/sim-mqtt-client.ts';
import { Simulator } from '../../../src/testing/simulator.ts';
import { BrokerFixture, message, subscribed } from './broker-fixture.ts';
import { connect, cutOff, heal, nodes, numbers, otherNode, publish, startBrokers, total } from './cluster-fixture.ts';

describe('MQTT messages in a cluster', function routes() {
  this.timeout(120_000);

  it('from a program are queued and retained once, even from a node without a broker', async () => {
    const brokers = await startBrokers();
    const { cluster } = brokers;
    const client = await connect(brokers, 'a', { clientId: 'me', filters: ['t/#'] });
    client.drop();
    await cluster.settle(cluster.start('d'));
    for (const node of ['b', 'd']) {
      await cluster.pass(2000);
      cluster.node(node).bus.publish(`/mqtt/t/${node}`, node, { headers: { 'mqtt-qos': '1', 'mqtt-retain': '1' } });
    }
    assert.deepEqual((await connect(brokers, 'c', client)).payloads, ['b', 'd']);
    assert.deepEqual((await connect(brokers, 'a', { clientId: 'new', filters: ['t/+'] })).payloads.toSorted(), [
      'b',
      'd',
    ]);
  });

  it('are queued once if a handler of a program delays the bus', async () => {
    const brokers = await startBrokers();
    const client = await connect(brokers, 'a', { clientId: 'me', filters: ['t'] });
    brokers.cluster.node('b').bus.subscribe('/mqtt/t', () => Promise.resolve(), { priority: -1 });
    await publish(brokers, 'b', 't', ['0', '', '2']);
    await brokers.cluster.pass(100);
    assert.deepEqual(client.payloads, ['0', '', '2']);
  });

  it('need one pattern on the bus for 100,000 filters @slow', () => {
    const interest = new ClientFilterSubscription(
      { bus: createLocalBus(), clock: new Simulator({ seed: 1 }) },
      () => undefined,
    );
    for (const id of numbers(100_000)) interest.add(`car/${id}/command`);
    assert.deepEqual(interest.patterns, ['/mqtt/car/**']);
    interest.stop();
  });

  it('change the bus subscription only a few times per turn, and miss nothing meanwhile', async () => {
    const [bus, clock] = [createLocalBus(), new Simulator({ seed: 1 })];
    const subscriptions: BusSubscription[] = [];
    const subscribe = bus.subscribe.bind(bus);
    mock.method(bus, 'subscribe', (...given: Parameters<typeof subscribe>) => {
      subscriptions.push(subscribe(...given));
      return subscriptions.at(-1);
    });
    const interest = new ClientFilterSubscription({ bus, clock }, () => undefined);
    const reaches = (topic: string): boolean => bus.publish(`/mqtt/${topic}`, 1).local === 1;
    for (const id of numbers(60)) {
      interest.add(`car${id}/door`);
      assert.ok(reaches(`car${id}/door`));
    }
    await clock.runAsync(1);
    assert.deepEqual([subscriptions.length, subscriptions[0]?.revision], [1, 17]);
    assert.deepEqual(['car59/door', 'car59/roof'].map(reaches), [true, false]);
    interest.stop();
  });

  it('change the bus subscription once for a batch of removals', async () => {
    const clock = new Simulator({ seed: 1 });
    const interest = new ClientFilterSubscription({ bus: createLocalBus(), clock }, () => undefined);
    for (const id of numbers(10)) interest.add(`car/${id}`);
    const before = interest.subscription?.revision ?? NaN;
    for (const id of numbers(9)) interest.delete(`car/${id}`);
    await clock.runAsync(210);
    assert.deepEqual([interest.subscription?.revision, interest.patterns], [before + 1, ['/mqtt/car/9']]);
    interest.stop();
  });

  it('remove many filters over several turns, and keep one that is needed again', async () => {
    const clock = new Simulator({ seed: 1 });
    const interest = new ClientFilterSubscription({ bus: createLocalBus(), clock }, () => undefined);
    const filters = numbers(2000).map((id) => `car/${id}`);
    for (const filter of filters) interest.add(filter);
    for (const filter of filters) interest.delete(filter);
    assert.deepEqual(interest.patterns, ['/mqtt/car/**']);
    interest.add('car/1000');
    await clock.runAsync(210);
    assert.deepEqual(interest.patterns, ['/mqtt/car/1000']);
    interest.stop();
  });

  for (const [sharedStrategy, isRight] of [
    ['round-robin', (counts) => counts.join() === '20,20,20'],
    ['local-first', (counts) => counts.join() === '0,60,0'],
    ['oldest', (counts) => counts.join() === '60,0,0'],
    ['by-key', (counts) => counts.includes(60)],
    ['random', (counts) => Math.min(...counts) > 5],
    ['least-pending', (counts) => Math.min(...counts) > 5],
  ] as const satisfies readonly (readonly [string, (counts: number[]) => boolean])[]) {
    it(`reach one member of a shared subscription: ${sharedStrategy}`, async () => {
      const brokers = await new SimBrokers(1, nodes, { sharedStrategy }).startAll();
      const members = [];
      for (const node of nodes) {
        members.push(await connect(brokers, node, { clientId: node, clean: node !== 'c', filters: ['$queue/t'] }));
      }
      await publish(brokers, 'b', 't', numbers(60));
      await brokers.cluster.pass(100);
      assert.deepEqual(members.flatMap(({ payloads }) => payloads).toSorted(), numbers(60).toSorted());
      assert.ok(isRight(members.map(({ messages }) => messages.length)));
    });
  }

  for (const [clean, how] of [
    [true, 'leaves'],
    [false, 'leaves'],
    [false, 'loses its node'],
  ] as const) {
    it(`go to a member on another node if a ${clean ? 'clean' : 'persistent'} member ${how} without an acknowledgement`, async () => {
      const brokers = await startBrokers();
      const lazy = await connect(brokers, 'a', { clientId: 'lazy', clean, filters: ['$share/g/t'] });
      const other = await connect(brokers, 'b', { clientId: 'other', clean: true, filters: ['$share/g/t'] });
      lazy.acknowledges = false;
      await publish(brokers, 'c', 't', numbers(10));
      await brokers.cluster.pass(100);
      assert.equal(other.messages.length, 5);
      if (how === 'leaves') lazy.drop();
      else brokers.cluster.kill('a', 'reset');
      await brokers.cluster.pass(10_000);
      assert.deepEqual(other.payloads.toSorted(), numbers(10));
    });
  }

  it('for one client reach only that client, are queued while it is offline, and name their true sender', async () => {
    const brokers = await startBrokers({ p2p: true });
    const watcher = await connect(brokers, 'a', { clientId: 'watcher', clean: true, filters: ['#', '$p2p/#'] });
    const present = await connect(brokers, 'b', { clientId: 'present', clean: true });
    const absent = await connect(brokers, 'b', { clientId: 'absent' });
    absent.drop();
    const sender = await connect(brokers, 'a', { clientId: 'sender', clean: true });
    sender.publish('$p2p/present/chat', 'one', 0, { properties: { userProperties: { sender: 'somebody else' } } });
    sender.publish('home/p2p/absent', 'two', 1);
    await connect(brokers, 'c', absent);
    const got = [present, absent, watcher].map(({ messages }) =>
      messages.map(({ topic, properties }) => [topic, properties?.userProperties?.['sender']]),
    );
    assert.deepEqual(got, [[['$p2p/present/chat', 'sender']], [['home/p2p/absent', 'sender']], []]);
  });

  it('on {parent}/p2p/{clientId} are ordinary by default', async () => {
    const fixture = await new BrokerFixture().start();
    const [reader, named] = [
      await subscribed(fixture, 'r', { topic: 'vpn/#', qos: 0 }),
      await fixture.connect('status'),
    ];
    await (await fixture.connect('sender')).say(message('vpn/p2p/status', 'up', 0));
    assert.deepEqual([reader.take().length, named.take().length], [1, 0]);
  });

  it('from a program for one client reach only that client and subscribers on the bus', async () => {
    const brokers = await startBrokers();
    const { cluster } = brokers;
    const watcher = await connect(brokers, 'a', { clientId: 'watcher', clean: true, filters: ['#', '$p2p/#'] });
    const present = await connect(brokers, 'b', { clientId: 'present', clean: true });
    const heard: unknown[] = [];
    cluster.node('c').bus.subscribe('/mqtt/**', ({ value }) => void heard.push(value));
    await cluster.pass(2000);
    cluster.node('a').bus.publish('/mqtt/$p2p/present/chat', 'one');
    await cluster.pass(2000);
    assert.deepEqual([present.payloads, watcher.payloads, heard], [['one'], [], ['one']]);
  });

  for (const clean of [true, false]) {
    it(`for one ${clean ? 'clean' : 'persistent'} client need the permissions of both sender and receiver`, async () => {
      const fixture = await new BrokerFixture({
        authenticate: () => ({
          kind: 'admitted',
          mayPublish: (topic) => !topic.endsWith('/1'),
          mayRead: (topic) => !topic.endsWith('/2'),
        }),
      }).start();
      const receiver = await fixture.connect('me', { protocolVersion: 4, clean });
      const sender = await fixture.connect('sender');
      for (const last of ['1', '2', '3']) await sender.say(message(`$p2p/me/${last}`, '', 1));
      assert.deepEqual(
        receiver.packets.map((packet) => packet.cmd === 'publish' && packet.topic),
        ['$p2p/me/3'],
      );
      assert.equal(fixture.broker.counters.droppedNotAllowed, 1);
    });
  }

  it('that are retained all reach a new subscriber, although a node dies while it reads @slow', async () => {
    const brokers = await startBrokers({ queueMax: 100 });
    const { cluster } = brokers;
    const publisher = await connect(brokers, 'a', { clientId: 'p', clean: true });
    for (const number of numbers(2000)) publisher.publish(`r/${number}`, number.padEnd(300), 1, { retain: true });
    await cluster.until(() => publisher.openCount === 0);
    const reader = new SimMqttClient(cluster, { clientId: 'reader', filters: ['#'] });
    reader.connect('b');
    await cluster.until(() => reader.messages.length > 100);
    cluster.kill('a', 'reset');
    await cluster.pass(10_000);
    assert.deepEqual(reader.payloads.map((payload) => payload.trim()).toSorted(), numbers(2000).toSorted());
    assert.equal(total(brokers, 'retained'), 2000);
  });

  for (const isOwnerLater of [true, false]) {
    it(`retained on both sides of a partition merge to the later one, from the ${isOwnerLater ? 'old' : 'new'} owner @slow`, async () => {
      const brokers = await startBrokers();
      const { owner } = brokers.placeOf('t');
      await cutOff(brokers, owner);
      const order = isOwnerLater ? [otherNode(owner), owner] : [owner, otherNode(owner)];
      for (const node of order) {
        brokers.cluster.node(node).bus.publish('/mqtt/t', node, { headers: { 'mqtt-retain': '1' } });
        await brokers.cluster.pass(500);
      }
      await heal(brokers);
      assert.deepEqual((await connect(brokers, 'a', { clientId: 'me', filters: ['t'] })).payloads, order.slice(1));
    });
  }
});
