import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { NodeNotices } from '../../../src/features/broker/cluster/node-notices.ts';
import { OwnedSlots } from '../../../src/features/broker/cluster/owned-slots.ts';
import type { SimBrokers } from '../../testing/scenarios/broker/sim-brokers.ts';
import { SimMqttClient } from '../../testing/scenarios/broker/sim-mqtt-client.ts';
import { connect, keyOf, numbers, slowDown, startBrokers } from './cluster-fixture.ts';
import { apply, applyPart, createSlot, sampleCommands, toRequest } from './machine/slot-fixture.ts';

/** Counts the routes in the responses and in the broadcasts of the next 200 ms. */
async function countRoutes({ cluster }: SimBrokers): Promise<{ responses: number; broadcasts: number }> {
  const serve = mock.method(OwnedSlots.prototype, 'serve');
  const sendToAll = mock.method(NodeNotices.prototype, 'sendToAll');
  await cluster.pass(200).finally(() => [serve, sendToAll].map((method) => method.mock.restore()));
  const replies = await Promise.all(serve.mock.calls.map(async ({ result }) => (await result)?.answers ?? []));
  const responses = replies.flat().filter((response) => response.kind === 'done' && response.route !== undefined);
  return { responses: responses.length, broadcasts: sendToAll.mock.callCount() };
}

describe('the route of a slot', function announced() {
  this.timeout(120_000);
  const filters = numbers(50).map((id) => `cmd/${id}/#`);

  it('is sent once for a SUBSCRIBE with many filters, and not for a repeated one @slow', async () => {
    const brokers = await startBrokers();
    const client = await connect(brokers, 'a', { clientId: keyOf(brokers, 'a', 'device-') });
    client.subscribe(filters, 1);
    assert.deepEqual(await countRoutes(brokers), { responses: 1, broadcasts: 1 });
    for (let round = 0; round < 3; round += 1) client.subscribe(filters, 1);
    assert.deepEqual(await countRoutes(brokers), { responses: 0, broadcasts: 0 });
  });

  for (const owner of ['a', 'b']) {
    it(`on ${owner === 'a' ? 'the same' : 'another'} node reaches every broker before the SUBACK @slow`, async () => {
      const brokers = await startBrokers();
      const copy = owner === 'a' ? 'b' : 'a';
      // A shared subscription is in no filter of the bus, so its SUBACK waits only for the route.
      const shared = filters.map((filter) => `$share/g/${filter}`);
      const clientId = keyOf(brokers, owner, 'device-', copy);
      const client = new SimMqttClient(brokers.cluster, { clientId, filters: shared });
      const publisher = await connect(brokers, 'c', { clientId: 'publisher', clean: true });
      for (const from of ['a', 'b']) slowDown(brokers, from, 'c', 200);
      client.connect('a');
      await brokers.cluster.until(() => client.state === 'connected');
      publisher.publish('cmd/0/set', 'on', 1);
      await brokers.cluster.pass(2000);
      assert.deepEqual(client.payloads, ['on']);
    });
  }

  it('counts as work for each connection whose response needs it', () => {
    const [open, subscribe] = sampleCommands;
    assert.ok(open?.kind === 'open' && subscribe?.kind === 'subscribe');
    const slot = createSlot();
    const many = numbers(2000).map((id) => ({
      ...subscribe,
      subscription: { ...subscribe.subscription, text: `a/${id}`, filter: `a/${id}` },
    }));
    apply(slot, 'a', [open, ...many]);
    const ids = numbers(100);
    apply(
      slot,
      'b',
      ids.map((id) => ({ ...open, clientId: id, connection: { ...open.connection, id } })),
    );
    const commands = ids.map((id) => ({ ...subscribe, clientId: id, connection: id }));
    // A route has 12 kB, and the budget is 256 KiB.
    assert.equal(applyPart(slot, toRequest('c', commands)).length, 22);
    const { subscriptions } = slot.clients;
    subscriptions.knownStamp = subscriptions.route.stamp;
    assert.equal(applyPart(slot, toRequest('d', commands)).length, 100);
  });
});
