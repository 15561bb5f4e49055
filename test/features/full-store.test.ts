import assert from 'node:assert/strict';
import { SimBrokers } from '../testing/scenarios/broker/sim-brokers.ts';
import { SimMqttClient } from '../testing/scenarios/broker/sim-mqtt-client.ts';
import { defineObject } from '../../src/features/objects/define-object.ts';
import { hostOf } from '../../src/host/host-of.ts';
import { LogStateStore } from '../../src/io/storage/state/log-state-store.ts';
import { SimCluster, withReplication } from '../../src/testing/sim-cluster.ts';
import { connect } from './broker/cluster-fixture.ts';

const large = 'x'.repeat(50_000);
const refusal = { code: 'disk-full', message: /state store of node . is full/ };
const note = defineObject('note', {
  slots: 2,
  state: { text: '' },
  methods: { set: ({ state }, text: string) => void (state.text = text), remove: (object) => object.delete() },
  reads: { get: ({ state }) => state.text },
});

/** Each store has space again when `large` is deleted. */
async function lowerLimits(cluster: SimCluster): Promise<void> {
  for (const name of cluster.running) {
    const state = hostOf(cluster.node(name)).storage?.state;
    assert.ok(state instanceof LogStateStore);
    state.bytesMax = state.size.bytes - 10_000;
  }
  await cluster.pass(2000);
}

for (const names of [['a'], ['a', 'b', 'c']]) {
  const options = names.length === 1 ? { data: 'data' } : withReplication(names);

  describe(`a full state store ${names.length === 1 ? 'of one node' : 'with copies @slow'}`, () => {
    it('rejects the growth of objects and shared data until something is deleted', async () => {
      const cluster = new SimCluster(1, names);
      const run = <T>(promise: Promise<T>): Promise<T> => cluster.settle(promise);
      const nodes = await cluster.startAll(options);
      await run(Promise.all(nodes.flatMap((node) => [node.objects.define(note), node.shared.join()])));
      const { objects, shared } = cluster.node('a');
      const [one, two, map] = [objects.get(note, '1'), objects.get(note, '2'), shared.map<string>('m')];
      await run(Promise.all([one.set(large), two.set('old'), map.set('k', 'old'), map.set('gone', 'old')]));
      await cluster.pass(1000);
      await lowerLimits(cluster);
      await assert.rejects(run(two.set('longer')), refusal);
      await assert.rejects(run(map.set('k', 'longer')), refusal);
      assert.deepEqual(await run(Promise.all([two.get(), map.get('k')])), ['old', 'old']);
      await run(Promise.all([two.set('s'), map.set('k', 's'), map.delete('gone')]));
      await run(one.remove());
      await cluster.pass(1000);
      await run(Promise.all([two.set('longer'), map.set('k', 'longer')]));
    });

    it('acknowledges no new retained message, queued message or session until something is deleted', async () => {
      const brokers = await new SimBrokers(1, names, {}, options).startAll();
      const { cluster } = brokers;
      const reader = await connect(brokers, 'a', { clientId: 'reader', filters: ['t'] });
      reader.drop();
      const old = await connect(brokers, 'a', { clientId: 'old', protocolVersion: 4 });
      const writer = await connect(brokers, 'a', { clientId: 'writer', clean: true });
      writer.publish('large', large, 1, { retain: true });
      writer.publish('t', 'before', 1);
      await cluster.pass(1000);
      await lowerLimits(cluster);
      const late = new SimMqttClient(cluster, { clientId: 'late', filters: ['r'] });
      late.connect('a');
      old.publish('r', 'retained', 1, { retain: true });
      writer.publish('t', 'refused', 1);
      await cluster.pass(500);
      assert.deepEqual([late.state, old.acknowledged.size, writer.acknowledged.size], ['away', 0, 2]);
      const { refused, postponed } = brokers.broker('a').counters;
      assert.deepEqual({ refused, postponed }, { refused: 0, postponed: 1 });
      assert.deepEqual((await connect(brokers, 'a', reader)).payloads, ['before']);
      (await connect(brokers, 'a', { clientId: 'new', clean: true })).publish('large', '', 1, { retain: true });
      await cluster.pass(3000);
      writer.publish('t', 'after', 1);
      await connect(brokers, 'a', old);
      assert.deepEqual((await connect(brokers, 'a', late)).payloads, ['retained']);
      assert.deepEqual(reader.payloads, ['before', 'after']);
    });

    it('retains wills and acknowledged QoS 2 messages, and deletes a retained message that a session subscribes to', async () => {
      const brokers = await new SimBrokers(1, names, {}, options).startAll();
      const { cluster } = brokers;
      const createWill = () => ({ topic: 'state', payload: Buffer.from('offline'), qos: 1, retain: true }) as const;
      const device = await connect(brokers, 'a', { clientId: 'device', filters: ['gone'], createWill });
      device.publish('large', large, 1, { retain: true });
      device.publish('state', 'on', 1, { retain: true });
      device.publish('gone', 'old', 1, { retain: true });
      await cluster.pass(1000);
      await lowerLimits(cluster);
      device.publish('gone', '', 0, { retain: true });
      device.publish('r', 'once', 2, { retain: true });
      await cluster.until(() => device.acknowledged.has('once'));
      device.drop();
      await cluster.pass(1000);
      const reader = await connect(brokers, 'a', { clientId: 'reader', clean: true, filters: ['state', 'gone', 'r'] });
      assert.deepEqual(reader.payloads.toSorted(), ['offline', 'once']);
    });
  });
}

describe('publishAt with replication and a full state store @slow', () => {
  it('rejects new events until a scheduled one is published', async () => {
    const names = ['a', 'b', 'c'];
    const cluster = new SimCluster(1, names);
    await cluster.startAll(withReplication(names));
    const { streams, parts } = cluster.node('a');
    const plan = (value: string) => cluster.settle(streams.publishAt(parts.clock.wallMs() + 10_000, '/t', value));
    await plan(large);
    await cluster.pass(3000);
    await lowerLimits(cluster);
    await assert.rejects(plan('refused'), refusal);
    await cluster.pass(7000);
    await plan('taken');
  });
});
