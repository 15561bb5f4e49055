import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { OwnedSlots } from '../../../src/features/broker/cluster/owned-slots.ts';
import type { NodeOptions } from '../../../src/node/options/node-options.ts';
import { HostedRole } from '../../../src/state/placement/hosted-role.ts';
import type { SimBrokers } from '../../testing/scenarios/broker/sim-brokers.ts';
import { SimMqttClient } from '../../testing/scenarios/broker/sim-mqtt-client.ts';
import { withReplication } from '../../../src/testing/sim-cluster.ts';
import { connect, nodes, numbers, startBrokers, total } from './cluster-fixture.ts';

/** The number of slots that get a command during the work, or whose lease is checked. Ticks would add their sweep, so they pause. */
async function countSlots(work: () => Promise<unknown>): Promise<number> {
  const serve = mock.method(OwnedSlots.prototype, 'serve');
  const isServing = mock.method(HostedRole.prototype, 'isServing');
  const tick = mock.method(OwnedSlots.prototype, 'tick', () => undefined);
  try {
    await work();
    const commanded = serve.mock.calls.flatMap(({ arguments: [request] }) => request.slots);
    return new Set([...commanded, ...isServing.mock.calls.map(({ arguments: [slot] }) => slot)]).size;
  } finally {
    for (const method of [serve, isServing, tick]) method.mock.restore();
  }
}

/** Gives each device a persistent session with a filter of its own, and a retained topic of its own. */
async function addSessions(brokers: SimBrokers, ids: readonly string[]): Promise<void> {
  const { cluster } = brokers;
  const devices = ids.map((id) => new SimMqttClient(cluster, { clientId: `device-${id}`, filters: [`cmd/${id}/#`] }));
  for (const [at, device] of devices.entries()) device.connect(nodes[at % nodes.length] ?? '');
  for (const device of devices) await cluster.until(() => device.state === 'connected');
  for (const [at, device] of devices.entries()) device.publish(`state/${ids[at]}/last`, 'on', 1, { retain: true });
  for (const device of devices) await cluster.until(() => device.openCount === 0);
  for (const device of devices) device.drop();
}

/** Checks how many of the 256 slots the operations of one device reach, in a fleet of this size. */
async function checkVisitedSlots(size: number, options: NodeOptions): Promise<void> {
  const brokers = await startBrokers({ slots: 256 }, options);
  const { cluster } = brokers;
  const ids = numbers(size);
  for (let at = 0; at < size; at += 1000) await addSessions(brokers, ids.slice(at, at + 1000));
  const sender = await connect(brokers, 'a', { clientId: 'sender', clean: true });
  await cluster.pass(1000);
  assert.deepEqual([total(brokers, 'sessionsAway'), total(brokers, 'retained')], [size, size]);

  const device = new SimMqttClient(cluster, { clientId: 'device-7' });
  const subscribe = (filter: string): Promise<void> => {
    device.subscribe([filter], 1);
    return cluster.pass(200);
  };
  const send = (topic: string): Promise<void> => {
    sender.publish(topic, topic, 1);
    return cluster.pass(200);
  };
  const counts = {
    firstConnect: await countSlots(() => connect(brokers, 'b', { clientId: 'new', filters: ['cmd/new/#'] })),
    reconnect: await countSlots(() => connect(brokers, 'c', device).then(() => subscribe('cmd/7/#'))),
    message: await countSlots(() => send('cmd/7/set')),
    messageForNobody: await countSlots(() => send('cmd/nobody/set')),
    // These reach the slot of the session, and that of the retained message.
    retained: await countSlots(() => subscribe('state/7/#')),
    leadingWildcard: await countSlots(() => subscribe('+/7/last')),
    // While a retained message is on its way, the search takes two rounds.
    duringWrite: await countSlots(() => {
      sender.publish('state/8/last', 'off', 1, { retain: true });
      return subscribe('cmd/7/+');
    }),
  };
  assert.deepEqual(device.payloads, ['cmd/7/set', 'on', 'on']);
  assert.deepEqual(counts, {
    firstConnect: 1,
    reconnect: 1,
    message: 1,
    messageForNobody: 0,
    retained: 2,
    leadingWildcard: 2,
    duringWrite: 2,
  });
}

describe('a connect, a subscription and a message for one device', function visited() {
  this.timeout(300_000);

  for (const size of [1000, 20_000]) {
    it(`reach only the slots of that device among ${size} sessions`, () =>
      checkVisitedSlots(size, withReplication(nodes)));
  }

  it('reach no more slots without a registry', () => checkVisitedSlots(1000, {}));
});
