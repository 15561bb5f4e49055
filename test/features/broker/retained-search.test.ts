import assert from 'node:assert/strict';
import { mock } from 'node:test';
import * as fc from 'fast-check';
import { after } from '../../../src/base/clock.ts';
import { finishNow } from '../../../src/base/time/slices.ts';
import { BrokerPeers } from '../../../src/features/broker/cluster/broker-peers.ts';
import { OwnedSlots } from '../../../src/features/broker/cluster/owned-slots.ts';
import { RetainedIndex } from '../../../src/features/broker/cluster/retained-index.ts';
import { findMissingSlots, slotsToBits } from '../../../src/features/broker/cluster/slot-bits.ts';
import { BrokerSlot } from '../../../src/features/broker/machine/slot/broker-slot.ts';
import { keyPrefixes } from '../../../src/features/broker/machine/slot/records.ts';
import { matchesFilter } from '../../../src/io/mqtt/machine/topic-filter.ts';
import { leaseMs } from '../../../src/state/placement/machine/lease.ts';
import { replicaLeaseMs } from '../../../src/state/placement/machine/replica-leases.ts';
import { withReplication } from '../../../src/testing/sim-cluster.ts';
import { Simulator } from '../../../src/testing/simulator.ts';
import { connect, keyOf, nodes, numbers, slowDown, startBrokers } from './cluster-fixture.ts';
import { createSlot, messageOf, startMs } from './machine/slot-fixture.ts';

/** An index in which the slot of each topic is its position in the list. */
function createIndex(topics: readonly string[], clock = new Simulator({ seed: 1 })): RetainedIndex {
  const index = new RetainedIndex(clock);
  for (const [slot, topic] of topics.entries()) index.set({ key: keyPrefixes.retained + topic, slot });
  return index;
}

describe('the index of the retained topics of a node', () => {
  it('finds exactly the slots with a matching topic', async () => {
    // The characters `-` and `0` sort directly around the slash.
    const names = ['', 'a', 'a-', 'a0', 'b', '$a'];
    const topics = fc.array(fc.constantFrom(...names), { minLength: 1, maxLength: 3 }).map((all) => all.join('/'));
    const filters = fc
      .tuple(fc.array(fc.constantFrom(...names, '+', '+'), { maxLength: 2 }), fc.constantFrom(...names, '+', '#', '#'))
      .map(([first, last]) => [...first, last].join('/'));
    const property = fc.property(
      fc.uniqueArray(topics, { minLength: 30, maxLength: 80 }),
      fc.array(filters, { minLength: 20, maxLength: 20 }),
      (all, searched) => {
        const index = createIndex(all);
        for (const filter of searched) {
          const found = index.findSlots(filter)?.map((slot) => all[slot] ?? '');
          assert.deepEqual(found?.toSorted(), all.filter((topic) => matchesFilter(filter, topic)).toSorted());
        }
      },
    );
    await fc.assert(property, { seed: 1, numRuns: 60 });
  });

  it('skips the topics of other devices, and ends a long search', () => {
    const topics = numbers(3000).map((id) => `site${Number(id) % 10}/${id}/state`);
    const index = createIndex(topics);
    assert.deepEqual([index.findSlots('+/7/#'), index.findSlots('+/+/other')], [[7], undefined]);
  });

  for (const isLate of [false, true]) {
    it(`${isLate ? 'ends' : 'continues'} many searches in a later turn ${isLate ? 'after' : 'before'} their deadline`, async () => {
      const clock = new Simulator({ seed: 1 });
      const index = createIndex(numbers(300), clock);
      const results = index.search(numbers(40).map(() => '+'));
      const laterAt = after(clock.now(), isLate ? 4000 : 3999);
      const now = mock.method(clock, 'now', () => laterAt);
      await clock.runAsync(1);
      now.mock.restore();
      const counts = (await results).map((slots) => slots?.length);
      assert.deepEqual([counts[0], counts[39]], [300, isLate ? undefined : 300]);
    });
  }

  it('follows a slot that deletes a message, is loaded again, and moves away', async () => {
    const clock = new Simulator({ seed: 1 });
    const index = new RetainedIndex(clock);
    const first = createSlot([], {}, undefined, { retainedIndex: index });
    for (const topic of ['a/1', 'b/1']) first.retained.set(messageOf(topic, 'x'), false);
    first.retained.set(messageOf('b/1', ''), false);
    for (const entry of first.retained.takeRemoved() ?? []) index.delete(entry);
    assert.deepEqual([index.findSlots('a/+'), index.findSlots('b/+')], [[0], []]);
    const records = [...(first.journal.take()?.changes ?? [])].flatMap(([key, value]) =>
      value === undefined ? [] : [[key, value] as const],
    );
    first.unload();
    const second = new BrokerSlot(0, first.journal.host, startMs);
    finishNow(second.load({ records }));
    await clock.runAsync(1);
    assert.deepEqual(index.findSlots('#'), [0]);
    second.unload();
    await clock.runAsync(1);
    assert.deepEqual(index.findSlots('#'), []);
  });
});

describe('the search for the retained messages of a wildcard filter', function search() {
  this.timeout(120_000);

  it('knows the slots that no broker has covered', () => {
    const sets = [slotsToBits([0, 1, 2, 3, 9], 12), slotsToBits([3, 4, 5, 6, 7, 11], 12)];
    assert.deepEqual(
      [findMissingSlots(sets, 12), findMissingSlots([], 3)],
      [
        [8, 10],
        [0, 1, 2],
      ],
    );
  });

  for (const node of ['a', 'b']) {
    it(`waits for a message that ${node === 'a' ? 'the same' : 'another'} node has not stored yet @slow`, async () => {
      const brokers = await startBrokers();
      const topic = keyOf(brokers, 'c', 'state/', 'b');
      const subscriber = await connect(brokers, 'a', { clientId: 'subscriber', clean: true });
      const publisher = await connect(brokers, node, { clientId: 'publisher', clean: true });
      publisher.publish(topic, 'off', 1, { retain: true });
      await brokers.cluster.pass(100);
      // A slot has one request in flight, so the last message waits on its node until the deletion is replicated.
      slowDown(brokers, 'c', 'b', 200);
      publisher.publish(topic, '', 1, { retain: true });
      await brokers.cluster.pass(10);
      publisher.publish(topic, 'on', 1, { retain: true });
      await brokers.cluster.pass(10);
      subscriber.subscribe(['state/#'], 1);
      await brokers.cluster.pass(5000);
      assert.deepEqual(subscriber.payloads, ['on']);
    });
  }

  it('probes no slot when many clients subscribe in the same turn @slow', async () => {
    const brokers = await startBrokers();
    const { cluster } = brokers;
    const publisher = await connect(brokers, 'a', { clientId: 'publisher', clean: true });
    for (const id of numbers(900)) publisher.publish(`fleet/${id}/${id}/state`, id, 1, { retain: true });
    const ids = numbers(60);
    const subscribers = [];
    for (const clientId of ids) subscribers.push(await connect(brokers, 'a', { clientId, clean: true }));
    const serve = mock.method(OwnedSlots.prototype, 'serve');
    for (const [at, subscriber] of subscribers.entries()) subscriber.subscribe([`fleet/+/${at}/#`], 1);
    await cluster.pass(1000).finally(() => serve.mock.restore());
    const kinds = serve.mock.calls.flatMap((call) => call.arguments[0].commands.map(({ command }) => command.kind));
    assert.deepEqual([subscribers.flatMap(({ payloads }) => payloads), kinds], [ids, ids.map(() => 'read')]);
  });

  for (const [durationMs, options] of [
    [leaseMs, {}],
    [replicaLeaseMs, withReplication(nodes)],
  ] as const) {
    it(`covers no slot on a live broker whose leases of ${durationMs} ms have ended @slow`, async () => {
      const start = mock.method(BrokerPeers.prototype, 'start');
      const brokers = await startBrokers({}, options).finally(() => start.mock.restore());
      const { cluster } = brokers;
      const peers = start.mock.calls.map((call) => call.this as BrokerPeers).find(({ self }) => self === 'c');
      assert.ok(peers !== undefined);
      const coversAny = async (): Promise<boolean> => {
        const reply = await cluster.settle(peers.request('c', { kind: 'search', filters: ['state/#'] }));
        assert.ok(reply?.answers[0]?.kind === 'matches');
        return reply.answers[0].servedSlots.some((bits) => bits !== 0);
      };
      const topic = keyOf(brokers, 'c', 'state/');
      const publisher = await connect(brokers, 'a', { clientId: 'publisher', clean: true });
      publisher.publish(topic, 'on', 1, { retain: true });
      const subscriber = await connect(brokers, 'b', { clientId: 'subscriber', clean: true });
      for (const other of ['a', 'b']) {
        cluster.network.faults.cut('c', other);
        cluster.network.faults.cut(other, 'c');
      }
      await cluster.pass(durationMs / 2);
      assert.equal(await coversAny(), true);
      await cluster.pass(durationMs / 2);
      assert.equal(await coversAny(), false);
      subscriber.subscribe(['state/#'], 1);
      await cluster.pass(20_000);
      assert.deepEqual(subscriber.payloads, ['on']);
    });
  }

  it('names the slot of a deleted message until the deletion is confirmed @slow', async () => {
    const start = mock.method(BrokerPeers.prototype, 'start');
    const brokers = await startBrokers().finally(() => start.mock.restore());
    const { cluster } = brokers;
    const peers = start.mock.calls.map((call) => call.this as BrokerPeers).find(({ self }) => self === 'c');
    assert.ok(peers !== undefined);
    const countMatches = async (): Promise<number | undefined> => {
      const reply = await cluster.settle(peers.request('c', { kind: 'search', filters: ['state/#'] }));
      assert.ok(reply?.answers[0]?.kind === 'matches');
      return reply.answers[0].slotsByFilter[0]?.length;
    };
    const topic = keyOf(brokers, 'c', 'state/', 'b');
    const publisher = await connect(brokers, 'a', { clientId: 'publisher', clean: true });
    publisher.publish(topic, 'on', 1, { retain: true });
    await cluster.pass(100);
    slowDown(brokers, 'c', 'b', 200);
    publisher.publish(topic, '', 1, { retain: true });
    await cluster.pass(100);
    assert.deepEqual([brokers.broker('c').counters.retained, await countMatches()], [0, 1]);
    await cluster.pass(500);
    assert.equal(await countMatches(), 0);
  });

  it('finds the message at any time while its owner hands the slot over @slow', async () => {
    const brokers = await startBrokers({}, withReplication(nodes));
    const { cluster } = brokers;
    const publisher = await connect(brokers, 'a', { clientId: 'publisher', clean: true });
    const topic = keyOf(brokers, 'c', 'state/');
    publisher.publish(topic, 'on', 1, { retain: true });
    const subscribers = [];
    for (const clientId of numbers(40)) subscribers.push(await connect(brokers, 'a', { clientId, clean: true }));
    for (const other of ['a', 'b']) slowDown(brokers, 'c', other, 20);
    const stopped = cluster.stop('c');
    for (const subscriber of subscribers) {
      subscriber.subscribe(['state/#'], 1);
      await cluster.pass(20);
    }
    assert.notEqual(brokers.placeOf(topic).owner, 'c');
    await cluster.settle(stopped);
    await cluster.pass(15_000);
    assert.deepEqual(
      subscribers.map(({ payloads }) => payloads),
      subscribers.map(() => ['on']),
    );
  });

  for (const how of ['reset', 'silent'] as const) {
    it(`finds the message at any time after its owner has died (${how}) @slow`, async () => {
      const brokers = await startBrokers({}, withReplication(nodes));
      const { cluster } = brokers;
      const publisher = await connect(brokers, 'a', { clientId: 'publisher', clean: true });
      publisher.publish(keyOf(brokers, 'c', 'state/'), 'on', 1, { retain: true });
      const subscribers = [];
      for (const clientId of numbers(40)) subscribers.push(await connect(brokers, 'a', { clientId, clean: true }));
      cluster.kill('c', how);
      for (const subscriber of subscribers) {
        subscriber.subscribe(['state/#'], 1);
        await cluster.pass(250);
      }
      await cluster.pass(15_000);
      assert.deepEqual(
        subscribers.map(({ payloads }) => payloads),
        subscribers.map(() => ['on']),
      );
    });
  }
});
