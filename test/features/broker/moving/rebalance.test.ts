import assert from 'node:assert/strict';
import { readField } from '../../../../src/base/errors.ts';
import type { RebalanceReport, RebalanceRequest } from '../../../../src/features/broker/admin-rows.ts';
import { brokerContract } from '../../../../src/features/broker/operations.ts';
import { nodes, total } from '../cluster-fixture.ts';
import { DeviceSite } from '../devices/device-site.ts';
import { RoamingFleet } from './roaming-fleet.ts';

function begin({ brokers }: RoamingFleet, request: Partial<RebalanceRequest> = {}): Promise<RebalanceReport> {
  const client = brokers.cluster.node('b').rpc.client(brokerContract);
  return client.rebalance({ waitMs: 50_000, withWills: false, ...request }, { node: 'a', timeoutMs: 60_000 });
}

async function rebalance(fleet: RoamingFleet, request?: Partial<RebalanceRequest>): Promise<[string, number]> {
  const { outcome, disconnected } = await fleet.brokers.cluster.settle(begin(fleet, request));
  return [outcome, disconnected];
}

function startDevices(): Promise<RoamingFleet> {
  return new RoamingFleet(new DeviceSite(nodes).brokers).start(30, (at) => ({ filters: [`p/${at}/command/+`] }));
}

describe('the rebalancing of MQTT clients @slow', function () {
  this.timeout(360_000);

  it('spreads them behind a round-robin load balancer, and then leaves them alone', async () => {
    const fleet = await new RoamingFleet().start(300);
    fleet.targets = nodes;
    const report = await fleet.brokers.cluster.settle(begin(fleet));
    const counts = nodes.map((name) => fleet.brokers.broker(name).clients.size);
    assert.deepEqual([report.outcome, report.nodes.map(({ after }) => after)], ['balanced', counts]);
    assert.ok(Math.max(...counts) <= 110 && report.disconnected <= 300);
    assert.deepEqual(await rebalance(fleet), ['balanced', 0]);
  });

  it('stops after a small round if they return to their node, or do not reconnect', async () => {
    const fleet = await new RoamingFleet().start(150);
    fleet.targets = ['a'];
    assert.deepEqual(await rebalance(fleet), ['sticky', 50]);
    fleet.targets = [];
    assert.deepEqual(await rebalance(fleet), ['not-reconnected', 50]);
  });

  it('publishes wills only on request', async () => {
    const will = { topic: 'gone', payload: 'x', qos: 0, retain: false } as const;
    const fleet = await new RoamingFleet().start(30, (at) => (at < 26 ? { will } : {}));
    assert.deepEqual([await rebalance(fleet), total(fleet.brokers, 'wills')], [['unmovable', 4], 0]);
    assert.deepEqual(await rebalance(fleet, { withWills: true }), ['balanced', 16]);
  });

  it('stops at its deadline and when a broker leaves, and refuses a concurrent run', async () => {
    const fleet = await new RoamingFleet().start(150);
    const { cluster } = fleet.brokers;
    await assert.rejects(rebalance(fleet, { waitMs: -1 }), /wait/);
    assert.equal((await rebalance(fleet, { waitMs: 300 }))[0], 'timeout');
    const first = begin(fleet);
    await assert.rejects(rebalance(fleet), /rebalanced already/);
    await cluster.settle(cluster.stop('c'));
    assert.equal((await cluster.settle(first)).outcome, 'interrupted');
  });

  for (const [targets, expected] of [
    [nodes, 0],
    [[], 20],
  ] as const) {
    it(`shows ${expected} devices as offline if they return to ${targets.length} nodes`, async () => {
      const fleet = await startDevices();
      const { cluster } = fleet.brokers;
      const states: unknown[] = [];
      cluster.node('b').bus.subscribe('/device-state/**', ({ value }) => void states.push(readField(value, 'state')));
      fleet.targets = targets;
      await rebalance(fleet);
      await cluster.pass(20_000);
      assert.equal(states.filter((state) => state === 'offline').length, expected);
    });
  }

  for (const target of ['a', 'b']) {
    it(`queues a command for a device that is moving to node ${target}`, async () => {
      const fleet = await startDevices();
      const { cluster } = fleet.brokers;
      const [device] = fleet.clients;
      fleet.targets = [target];
      const running = begin(fleet);
      await cluster.until(() => device?.state === 'away');
      await cluster.settle(cluster.node('c').devices.command('p/0', 'stop', {}, { ifOffline: 'keep', wait: 'sent' }));
      await cluster.settle(running);
      await cluster.pass(2000);
      assert.deepEqual(
        device?.messages.map(({ topic }) => topic),
        ['p/0/command/stop'],
      );
    });
  }
});
