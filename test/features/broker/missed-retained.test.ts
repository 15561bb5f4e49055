import assert from 'node:assert/strict';
import { after } from '../../../src/base/clock.ts';
import { textToBytes } from '../../../src/base/text.ts';
import { messageToBytes } from '../../../src/features/broker/machine/slot/stored-message.ts';
import type { SimBrokers } from '../../testing/scenarios/broker/sim-brokers.ts';
import type { SimClientOptions, SimMqttClient } from '../../testing/scenarios/broker/sim-mqtt-client.ts';
import { withReplication } from '../../../src/testing/sim-cluster.ts';
import { connect, cutOff, heal, keyOf, nodes, numbers, slowDown, startBrokers } from './cluster-fixture.ts';

/** A subscriber whose client id belongs to its own node, so that it keeps its connection through a short outage. */
function watch(brokers: SimBrokers, node: string, options: Partial<SimClientOptions> = {}): Promise<SimMqttClient> {
  const clientId = keyOf(brokers, node, options.clientId ?? 'watcher');
  return connect(brokers, node, { clean: true, filters: ['state/#'], ...options, clientId });
}

async function retain({ cluster }: SimBrokers, client: SimMqttClient, topic: string, payload: string): Promise<void> {
  client.publish(topic, payload, 1, { retain: true });
  await cluster.pass(100);
}

/** Pauses node c, runs `meanwhile` when the others have removed it, and lets it return right afterwards. */
async function pauseUntilRemoved({ cluster }: SimBrokers, meanwhile: () => void): Promise<void> {
  const isRemoved = (): boolean => ['a', 'b'].every((node) => cluster.node(node).members().length === 2);
  // Pauses add up, so the node always has 100 ms of them left.
  cluster.network.machine('c').loop.pause(100);
  while (!isRemoved()) {
    cluster.network.machine('c').loop.pause(50);
    await cluster.pass(50);
  }
  meanwhile();
  await cluster.pass(20_000);
}

function received({ messages }: SimMqttClient): string[] {
  return messages.map(({ topic, payload, retain: flag }) => `${topic}=${payload.toString()}${flag ? ' retained' : ''}`);
}

describe('the subscribers of a broker that was removed from the cluster get the retained changes that they missed', () => {
  for (const [name, options] of [
    ['without replication', {}],
    ['with replication', withReplication(nodes)],
  ] as const) {
    it(`once, as live messages, and also deletions, ${name}`, async () => {
      const brokers = await startBrokers({}, options);
      const device = await connect(brokers, 'a', { clientId: keyOf(brokers, 'a', 'device'), clean: true });
      for (const topic of ['changed', 'deleted', 'same']) await retain(brokers, device, `state/${topic}`, '1');
      const watcher = await watch(brokers, 'c');
      await retain(brokers, device, 'state/seen', '1');
      watcher.messages.length = 0;
      await pauseUntilRemoved(brokers, () => {
        device.publish('state/changed', '2', 1, { retain: true });
        device.publish('state/changed', '3', 1, { retain: true });
        device.publish('state/deleted', '', 1, { retain: true });
      });
      assert.equal(watcher.state, 'connected');
      assert.deepEqual(received(watcher).toSorted(), ['state/changed=3', 'state/deleted=']);
    });
  }

  it('but not a value that another node has replaced since', async () => {
    const brokers = await startBrokers();
    const first = await connect(brokers, 'a', { clientId: keyOf(brokers, 'a', 'first'), clean: true });
    const second = await connect(brokers, 'b', { clientId: keyOf(brokers, 'b', 'second'), clean: true });
    const topic = keyOf(brokers, 'b', 'state/', 'a');
    const watcher = await watch(brokers, 'c');
    await pauseUntilRemoved(brokers, () => {
      first.publish(topic, 'old', 1, { retain: true });
      brokers.cluster.simulator.setTimer(after(brokers.cluster.simulator.now(), 20), () =>
        second.publish(topic, 'new', 1, { retain: true }),
      );
    });
    assert.deepEqual(watcher.payloads, ['new']);
  });

  it('without overflowing the queue of a slow subscriber', async () => {
    const brokers = await startBrokers({ queueMax: 100 });
    const device = await connect(brokers, 'a', { clientId: keyOf(brokers, 'a', 'device'), clean: true });
    const watcher = await watch(brokers, 'c', { properties: { receiveMaximum: 1 } });
    slowDown(brokers, 'clients', 'c', 5);
    await pauseUntilRemoved(brokers, () => {
      for (const number of numbers(300)) device.publish(`state/${number}`, number, 1, { retain: true });
    });
    assert.deepEqual(watcher.payloads.toSorted(), numbers(300).toSorted());
  });

  it('and both sides of a partition end with the value that the merge keeps', async () => {
    const brokers = await startBrokers();
    await cutOff(brokers, 'c');
    const [left, right] = [
      await connect(brokers, 'a', { clientId: 'left', clean: true, filters: ['state/#'] }),
      await connect(brokers, 'c', { clientId: 'right', clean: true, filters: ['state/#'] }),
    ];
    const topics = numbers(16).map((number) => `state/${number}`);
    for (const [at, topic] of topics.entries()) {
      await retain(brokers, at % 2 === 0 ? left : right, topic, 'old');
      await retain(brokers, at % 2 === 0 ? right : left, topic, 'new');
    }
    await heal(brokers);
    await brokers.cluster.pass(10_000);
    for (const { messages } of [left, right]) {
      const values = topics.map((topic) => messages.findLast((one) => one.topic === topic)?.payload.toString());
      assert.deepEqual(new Set(values), new Set(['new']));
    }
  });

  it('and get their value back if a slow merge restores it', async () => {
    const brokers = await startBrokers();
    const device = await connect(brokers, 'a', { clientId: keyOf(brokers, 'a', 'device'), clean: true });
    const topic = keyOf(brokers, 'a', 'state/', 'b');
    const watcher = await watch(brokers, 'c');
    await retain(brokers, device, topic, 'winner');
    const { cluster } = brokers;
    await pauseUntilRemoved(brokers, () => {
      device.publish(topic, 'loser', 1, { retain: true });
      // Like a merge, this write changes the stored message without a live one.
      const message = messageToBytes({ topic, payload: textToBytes('winner'), qos: 1, retain: true }, 0);
      cluster.simulator.setTimer(after(cluster.simulator.now(), 5000), () => {
        const { slots } = brokers.broker(brokers.placeOf(topic).owner);
        slots.change(slots.placedRole.slotOf(topic), ({ retained }) => void retained.set(message, false));
      });
    });
    assert.deepEqual(watcher.payloads, ['winner', 'loser', 'winner']);
  });

  it('and a broken link repeats nothing, not even for a subscription that is newer than the message', async () => {
    const brokers = await startBrokers();
    const device = await connect(brokers, 'a', { clientId: 'device', clean: true });
    await retain(brokers, device, 'state/before', '1');
    const watcher = await watch(brokers, 'c');
    await retain(brokers, device, 'state/after', '1');
    brokers.cluster.node('a').parts.links().findLink('c')?.close('reset');
    await retain(brokers, device, 'state/during', '1');
    await brokers.cluster.pass(20_000);
    assert.deepEqual(received(watcher), ['state/before=1 retained', 'state/after=1', 'state/during=1']);
  });

  it('and a broken link repeats nothing that the receiver has delivered and forgotten @slow', async () => {
    const brokers = await startBrokers();
    const watcher = await watch(brokers, 'c');
    // Each publisher remembers all of its long topics, but together they exceed the memory of the receiver.
    for (const node of ['a', 'b']) {
      const device = await connect(brokers, node, { clientId: `device-${node}`, clean: true });
      for (const [index, number] of numbers(2500).entries()) {
        device.publish(`state/${node}/${number.padEnd(900, 'x')}`, number, 1, { retain: true });
        if (index % 100 === 99) await brokers.cluster.pass(100);
      }
    }
    assert.equal(watcher.messages.length, 5000);
    brokers.cluster.node('a').parts.links().findLink('c')?.close('reset');
    await brokers.cluster.pass(20_000);
    assert.equal(watcher.messages.length, 5000);
  });
});
