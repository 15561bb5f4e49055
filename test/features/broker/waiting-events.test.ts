import assert from 'node:assert/strict';
import type { BusEvent } from '../../../src/cluster/bus/api.ts';
import { WaitingEvents } from '../../../src/features/broker/waiting-events.ts';
import { readHeapLimit } from '../../../src/io/nodejs/read-heap.ts';
import { Simulator } from '../../../src/testing/simulator.ts';
import { BrokerFixture, message, subscribed } from './broker-fixture.ts';

const long = Array.from({ length: 70_000 }, () => 1);
const ofHall = { headers: { via: 'hall' } };

describe('a long value from an edge for MQTT clients', () => {
  it('blocks only its edge, its topic and their publishers', async () => {
    const fixture = await new BrokerFixture().start();
    const client = await subscribed(fixture, 'client', { topic: '#', qos: 0 });
    const changing = { n: 2 };
    fixture.bus.publish('/mqtt/a', long, ofHall);
    fixture.bus.publish('/mqtt/b', 1, ofHall);
    fixture.bus.publish('/mqtt/c', 'other edge', { headers: { via: 'yard' } });
    fixture.bus.publish('/mqtt/c', 'program');
    fixture.bus.publish('/mqtt/a', changing);
    fixture.bus.publish('/mqtt/d', 3);
    changing.n = 0;
    await client.turn();
    assert.deepEqual(client.take(), [
      'publish c q0 other edge',
      'publish c q0 program',
      `publish a q0 ${JSON.stringify(long)}`,
      'publish b q0 1',
      'publish a q0 {"n":2}',
      'publish d q0 3',
    ]);
  });

  it('is confirmed when the broker has it, and does not replace a later retained message', async () => {
    const fixture = await new BrokerFixture().start();
    const headers = { via: 'hall', 'mqtt-retain': '1' };
    const order: string[] = [];
    const confirmed = fixture.bus.publishConfirmed('/mqtt/a', long, { headers, level: 'handled' });
    void confirmed.then(() => order.push('confirmed'));
    fixture.bus.publish('/mqtt/a', 'last', { headers });
    fixture.simulator.afterTurn(() => fixture.simulator.afterTurn(() => order.push('next turn')));
    assert.deepEqual((await fixture.simulator.settle(confirmed, 1000)).missing, []);
    assert.deepEqual(order, ['next turn', 'confirmed']);
    const client = await fixture.connect('client');
    const got = await client.say({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 'a', qos: 0 }] });
    assert.match(got.join(), /^suback 0,publish a q0 .*last$/);
  });

  it('is not confirmed if the broker refuses it', async () => {
    const fixture = await new BrokerFixture().start();
    const value = { photo: new Uint8Array(Math.ceil(readHeapLimit() / 128) + 1) };
    const confirmed = fixture.bus.publishConfirmed('/mqtt/a', value, { ...ofHall, level: 'handled' });
    const { missing } = await fixture.simulator.settle(confirmed, 1000);
    assert.deepEqual(
      missing.map(({ why }) => why),
      ['handler-failed'],
    );
  });

  it('loses no later message, even if more arrive than the queue of a subscription holds', async () => {
    const fixture = await new BrokerFixture().start();
    const client = await subscribed(fixture, 'client', { topic: 'b', qos: 0 });
    const numbers = Array.from({ length: 1400 }, (_, at) => at);
    fixture.bus.publish('/mqtt/a', long, ofHall);
    for (const n of numbers) fixture.bus.publish('/mqtt/b', n, ofHall);
    await client.turn();
    client.send(message('b', 'own', 0));
    await client.turn();
    assert.deepEqual(
      client.take(),
      [...numbers, 'own'].map((n) => `publish b q0 ${n}`),
    );
  });
});

describe('WaitingEvents', () => {
  let simulator: Simulator;
  let waiting: WaitingEvents;
  let refusals: string[];
  let taken: Uint8Array[];

  beforeEach(() => {
    simulator = new Simulator({ seed: 1 });
    [refusals, taken] = [[], []];
    waiting = new WaitingEvents({ clock: simulator, reports: { add: (_kind, _id, why) => void refusals.push(why) } });
  });

  const toEvent = (value: unknown, headers: BusEvent['headers'] = ofHall.headers): BusEvent => ({
    topic: '/mqtt/a',
    value,
    headers,
    source: 'a',
    captures: {},
  });
  /** Resolves with `taken`, or with the code of the refusal. */
  const add = (event: BusEvent): Promise<unknown> =>
    waiting
      .add(event, 'a', ({ payload }) => void taken.push(payload))
      .then(
        (refusal) => refusal?.code ?? 'taken',
        () => 'failed',
      );
  const settle = (all: Promise<unknown>[]): Promise<unknown[]> => simulator.settle(Promise.all(all), 1000);

  it('serializes a value once for both subscriptions, and lets events pass afterwards', async () => {
    const event = toEvent(long);
    assert.deepEqual([waiting.mustWait(event), waiting.mustWait(toEvent(long, {}))], [true, false]);
    const both = [add(event), add(event)];
    assert.deepEqual([taken, waiting.mustWait(toEvent(1))], [[], true]);
    await simulator.settle(Promise.resolve(waiting.whenDrained()), 1000);
    assert.ok(taken.length === 2 && taken[0] === taken[1]);
    assert.deepEqual([await settle(both), waiting.mustWait(toEvent(1))], [['taken', 'taken'], false]);
  });

  it('refuses an edge but not a program when too many payloads are queued, and counts each event once @slow', async () => {
    const refused = toEvent(1);
    const events = [toEvent(long), toEvent(new Uint8Array(2 ** 25)), refused, refused, toEvent(2, {})];
    assert.deepEqual(await settle(events.map(add)), ['taken', 'taken', 'overloaded', 'overloaded', 'taken']);
    assert.equal(refusals.length, 1);
    assert.deepEqual(await settle([toEvent(long), toEvent(1)].map(add)), ['taken', 'taken']);
  });

  it('refuses a long value while such values take a quarter of the heap, and the rest when it stops', async () => {
    const texts = Array<string>(Math.ceil(readHeapLimit() / 8e6)).fill('a'.repeat(1e6));
    const all = [toEvent(texts), toEvent(long), toEvent(1)].map(add);
    waiting.stop();
    assert.deepEqual([await settle(all), refusals.length, taken], [['stopped', 'overloaded', 'stopped'], 3, []]);
  });

  it('continues after a value that cannot be serialized as JSON', async () => {
    const outcomes = await settle([toEvent([long, 1n]), toEvent(1)].map(add));
    assert.deepEqual([outcomes, taken.length], [['failed', 'taken'], 1]);
  });
});
