import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { RateLimit } from '../../../src/base/time/rate-limit.ts';
import { sleep } from '../../../src/base/time/waiting.ts';
import { BroadcastBatches } from '../../../src/features/broker/cluster/broadcast-batches.ts';
import { SimBrokers } from '../../testing/scenarios/broker/sim-brokers.ts';
import { SimMqttClient } from '../../testing/scenarios/broker/sim-mqtt-client.ts';
import { withReplication } from '../../../src/testing/sim-cluster.ts';
import { Simulator } from '../../../src/testing/simulator.ts';
import { connect, numbers, total } from './cluster-fixture.ts';

/** Joins at a steady rate for a second. Returns the time and the wait of each step. */
async function joinSteadily(brokerCount: number, gapMs: number): Promise<{ at: number; waitMs: number }[]> {
  const clock = new Simulator({ seed: 1 });
  const batches = new BroadcastBatches(clock, { others: new Map(numbers(brokerCount - 1).map((name) => [name, ''])) });
  const steps: { at: number; waitMs: number }[] = [];
  while (clock.now() < 1000) {
    const since = clock.now();
    void Promise.resolve(batches.join()).then(() => steps.push({ at: clock.now(), waitMs: clock.now() - since }));
    await clock.runAsync(gapMs);
  }
  await clock.runAsync(1000);
  assert.equal(steps.length, 1000 / gapMs);
  return steps;
}

describe('BroadcastBatches', () => {
  it('delays nothing with three brokers, or at a low rate', async () => {
    for (const steps of [await joinSteadily(3, 1), await joinSteadily(9, 100)]) {
      assert.ok(steps.every(({ waitMs }) => waitMs === 0));
    }
  });

  it('allows about as many messages with 5, 9 and 21 brokers', async () => {
    for (const brokerCount of [5, 9, 21]) {
      const turns = new Set((await joinSteadily(brokerCount, 10)).map(({ at }) => at));
      assert.ok(turns.size * (brokerCount - 1) <= 200, `${turns.size} turns with ${brokerCount} brokers`);
    }
  });

  it('limits the wait to 200 ms and a batch to 32 steps', async () => {
    for (const gapMs of [1, 10]) {
      const steps = await joinSteadily(100, gapMs);
      assert.ok(steps.every(({ waitMs }) => waitMs <= 200));
      assert.ok(steps.every(({ at }) => steps.filter((other) => other.at === at).length <= 33));
    }
  });
});

async function startBrokers(count: number): Promise<SimBrokers> {
  const names = numbers(count).map((number) => `n${number}`);
  const brokers = await new SimBrokers(1, names, { slots: 64 }, withReplication(names.slice(0, 3))).startAll();
  await brokers.cluster.pass(6000);
  await brokers.untilStable();
  return brokers;
}

describe('devices that connect at 50 a second to each broker', () => {
  it('need few network writes with nine brokers @slow', async () => {
    const { cluster } = await startBrokers(9);
    const devices = numbers(450).map(
      (id) => new SimMqttClient(cluster, { clientId: id, onAdmitted: (self) => self.subscribe([`cmd/${id}/#`], 1) }),
    );
    const countWrites = async (): Promise<number> => {
      const before = cluster.network.faults.counts.pieces;
      for (const [at, device] of devices.entries()) {
        device.connect(`n${at % 9}`);
        await cluster.pass(1000 / 450);
      }
      await cluster.pass(500);
      const writes = cluster.network.faults.counts.pieces - before;
      assert.ok(devices.every(({ state }) => state === 'connected'));
      for (const device of devices) device.drop();
      await cluster.pass(1500);
      return writes / devices.length;
    };
    const [first, again] = [await countWrites(), await countWrites()];
    // Without batches, they are 81 and 50.
    assert.ok(first < 33 && again < 27.5, `${first} writes for a first connect, and ${again} for a return`);
  });
});

describe('four brokers, whose steps wait for batches', () => {
  /** Makes each step wait for 150 ms, as if the tokens were used up. Returns a count of the steps. */
  function delaySteps({ cluster }: SimBrokers): () => number {
    const { simulator } = cluster;
    const join = mock.method(BroadcastBatches.prototype, 'join', () => sleep(simulator, 150));
    return () => join.mock.callCount();
  }

  afterEach(() => mock.restoreAll());

  it('deliver retained messages, and all that is published after a SUBACK or CONNACK @slow', async () => {
    const brokers = await startBrokers(4);
    const { cluster } = brokers;
    const publisher = await connect(brokers, 'n3', { clientId: 'publisher', clean: true });
    publisher.publish('state/old', 'retained', 1, { retain: true });
    await cluster.pass(500);
    delaySteps(brokers);
    const client = new SimMqttClient(cluster, { clientId: 'me', filters: ['state/#'] });
    for (const node of ['n0', 'n1']) {
      client.connect(node);
      await cluster.until(() => client.state === 'connected');
      for (const qos of [0, 1] as const) publisher.publish('state/new', `${node} ${qos}`, qos);
      await cluster.pass(1000);
      client.drop();
      await cluster.pass(1000);
    }
    assert.deepEqual(client.payloads.toSorted(), ['n0 0', 'n0 1', 'n1 0', 'n1 1', 'retained']);
  });

  it('send no retained message that is replaced during the wait @slow', async () => {
    const brokers = await startBrokers(4);
    const { cluster } = brokers;
    const publisher = await connect(brokers, 'n3', { clientId: 'publisher', clean: true });
    publisher.publish('state/a', 'old', 1, { retain: true });
    await cluster.pass(500);
    delaySteps(brokers);
    const client = new SimMqttClient(cluster, { clientId: 'me', filters: ['state/#'] });
    client.connect('n0');
    await cluster.until(() => client.state === 'connected');
    publisher.publish('state/a', 'new', 1, { retain: true });
    await cluster.pass(1000);
    assert.deepEqual(client.payloads, ['new']);
  });

  it('let only the first SUBSCRIBE of a connection wait, and only one of its searches @slow', async () => {
    const brokers = await startBrokers(4);
    const client = await connect(brokers, 'n0', { clientId: 'me', clean: true });
    const countSteps = delaySteps(brokers);
    for (const prefix of ['a', 'b']) {
      client.subscribe([`${prefix}/1/#`, `${prefix}/2/#`], 1);
      await brokers.cluster.pass(1000);
      assert.equal(countSteps(), 2);
    }
  });

  it('queue the retained messages of a persistent session that subscribes while its broker stops @slow', async () => {
    const brokers = await startBrokers(4);
    const { cluster } = brokers;
    const publisher = await connect(brokers, 'n0', { clientId: 'publisher', clean: true });
    publisher.publish('state/a', 'retained', 1, { retain: true });
    // The broker disconnects 50 clients every 100 ms, so the subscriber has 600 ms after the first of them.
    const others = numbers(300).map((clientId) => new SimMqttClient(cluster, { clientId, clean: true }));
    for (const other of others) other.connect('n3');
    await cluster.until(() => others.every(({ state }) => state === 'connected'));
    const client = await connect(brokers, 'n3', { clientId: 'me' });
    mock.method(RateLimit.prototype, 'waitMs', (_: number, amount = 0) => (amount > 0 ? 200 : 0));
    const stopped = brokers.broker('n3').stop();
    await cluster.until(() => others.some(({ state }) => state === 'away'));
    await cluster.pass(100);
    client.subscribe(['state/#'], 1);
    await cluster.settle(stopped);
    await connect(brokers, 'n0', client);
    await cluster.pass(1000);
    assert.deepEqual(client.payloads, ['retained']);
  });

  it('forget a client that leaves during a wait @slow', async () => {
    const brokers = await startBrokers(4);
    const { cluster } = brokers;
    const client = await connect(brokers, 'n0', { clientId: 'me', filters: ['t'] });
    client.drop();
    await cluster.pass(1000);
    const countSteps = delaySteps(brokers);
    client.connect('n1');
    await cluster.until(() => countSteps() === 1);
    client.drop();
    await cluster.pass(1000);
    assert.deepEqual([total(brokers, 'clients'), total(brokers, 'sessionsAway')], [0, 1]);
  });
});
