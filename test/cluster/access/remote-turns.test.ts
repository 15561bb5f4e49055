import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { generate } from 'mqtt-packet';
import { laneDeliveryWeight } from '../../../src/cluster/bus/lanes/lane-load.ts';
import {
  acknowledgedDeliveryWeight,
  remoteDeliveriesMax,
  tenantTurnsOf,
} from '../../../src/cluster/bus/tenant-turns.ts';
import { ClusterError } from '../../../src/base/errors.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { Budget } from '../../../src/expression/budget.ts';
import { hostOf } from '../../../src/host/host-of.ts';
import { sinksContract } from '../../../src/state/sinks/sinks-contract.ts';
import { message } from '../../features/broker/broker-fixture.ts';
import type { RawClient } from '../../features/broker/gateway/mqtt-fixture.ts';
import { publish, subscribe, TenantSite } from './tenant-site.ts';

const numbers = (length: number): number[] => Array.from({ length }, (_, index) => index);
const ruleCount = 50;
const sentCount = 150;
/** The message that uses up a turn passes whole. */
const messagesMax = remoteDeliveriesMax / ruleCount + 1;
const laneMessagesMax = remoteDeliveriesMax / laneDeliveryWeight / ruleCount + 1;

const user = 'admin@acme';

describe('the load that a client of a tenant puts on the rules of another node', () => {
  let site: TenantSite;

  /** The rules run on `a`, the oldest node. */
  async function start(options: Parameters<typeof TenantSite.start>[0] = {}): Promise<void> {
    site = await TenantSite.start(options, ['b', 'c']);
    const actions = numbers(ruleCount).map((at) => (at === 0 ? 'to: /out' : "where: 'false', to: /no"));
    await site.plant.apply(
      ...actions.map((one, at) => `{ kind: rule, name: r${at}, tenant: acme, from: /mqtt/in, ${one} }`),
    );
    await site.plant.pass(5000);
  }

  function watch(node: string, topic: string): readonly string[] {
    const values: string[] = [];
    site.plant.node(node).bus.subscribe(`/$tenant/acme${topic}`, ({ value }) => {
      values.push(String(value instanceof Uint8Array ? Buffer.from(value) : value));
    });
    return values;
  }

  function flood(client: RawClient, qos: 0 | 1, count = sentCount): void {
    const packets = numbers(count).map((n) => ({ ...message('in', String(n), qos), messageId: n + 1 }));
    client.bytes(Buffer.concat(packets.map((packet) => generate(packet, { protocolVersion: 5 }))));
  }

  const connect = (name: string, id: string): Promise<RawClient> => site.connect(name, id, {}, 'c:1883');

  for (const qos of [0, 1] as const) {
    it(`throttles only this client while that node is behind, and loses nothing at QoS ${qos} @slow`, async () => {
      await start(qos === 0 ? {} : { copies: 3 });
      const [taken, out] = [watch('c', '/mqtt/in'), watch('a', '/out')];
      const [client, other] = [await connect(user, 'one'), await connect('admin@zeta', 'other')];
      await subscribe(other, 'own');
      site.plant.network.machine('a').loop.stall(600, 'timer');
      flood(client, qos);
      await site.plant.pass(300);
      await publish(other, 'own', 'x');
      assert.ok(taken.length <= messagesMax, `${taken.length} messages`);
      assert.equal(other.take().length, 1);
      await site.plant.pass(5000);
      assert.deepEqual(out, numbers(sentCount).map(String));
    });
  }

  /** The most events that the rules on `a` have run or refused in one turn, and their sum. */
  function countWork(): { turnMax: number; sum: number } {
    const { clock } = site.node.parts;
    const budget = Budget.of(clock, 'acme');
    const [checkCapacity, isLowFor] = [budget.checkCapacity.bind(budget), budget.isLowFor.bind(budget)];
    const work = { turnMax: 0, sum: 0 };
    let count = 0;
    const counting =
      <Result>(ask: (what: 'event' | 'work') => Result) =>
      (what: 'event' | 'work'): Result => {
        if (count === 0) clock.afterTurn(() => (count = 0));
        work.turnMax = Math.max(work.turnMax, (count += 1));
        work.sum += 1;
        return ask(what);
      };
    Object.assign(budget, { checkCapacity: counting(checkCapacity), isLowFor: counting(isLowFor) });
    return work;
  }

  for (const [qos, at] of [
    [0, 'a'],
    [0, 'c'],
    [1, 'a'],
    [1, 'c'],
  ] as const) {
    it(`is bounded in each turn of that node, even if it waits or is refused, at QoS ${qos} from ${at} @slow`, async () => {
      await start(qos === 0 ? {} : { copies: 3 });
      const [client, out] = [await site.connect(user, 'one', {}, `${at}:1883`), watch('a', '/out')];
      const work = countWork();
      // The rules have no steps at first, so events wait in their backlogs, or are refused and repeated.
      Budget.of(site.node.parts.clock, 'acme').spendOutsideEvaluation(250_000);
      flood(client, qos, 60);
      await site.plant.pass(5000);
      assert.deepEqual(out, numbers(60).map(String));
      assert.ok(work.sum > 60 * ruleCount && work.turnMax <= (qos === 0 ? 600 : 60), JSON.stringify(work));
    });
  }

  for (const at of ['a', 'c']) {
    it(`does not pile up while the rules are out of steps, if many clients of ${at} send`, async () => {
      const warnings: string[] = [];
      await start({ copies: 3, logger: { ...silentLogger, warn: (text) => void warnings.push(text) } });
      const [taken, out] = [watch(at, '/mqtt/in'), watch('a', '/out')];
      const clients: RawClient[] = [];
      for (const n of numbers(10)) clients.push(await site.connect(user, `c${n}`, {}, `${at}:1883`));
      const isLow = mock.method(Budget.of(site.node.parts.clock, 'acme'), 'isLowFor', () => true);
      for (const client of clients) flood(client, 1, 10);
      await site.plant.pass(2500);
      assert.ok(taken.length <= messagesMax + 3, `${taken.length} messages`);
      isLow.mock.restore();
      await site.plant.pass(5000);
      const acknowledged = clients.flatMap((client) => client.take()).filter((text) => text.startsWith('puback'));
      assert.deepEqual([out.length, acknowledged.length], [100, 100]);
      assert.ok(warnings.includes('an MQTT client is read more slowly'));
    });
  }

  it('is bounded in the turn in which a batch of messages is handed over @slow', async () => {
    await start({ copies: 3 });
    const [client, out] = [await connect(user, 'one'), watch('a', '/out')];
    const { clusterParts, environment } = hostOf(site.plant.node('c'));
    const { bypass } = clusterParts.bus;
    const findMember = bypass.findMember.bind(bypass);
    let [count, turnMax] = [0, 0];
    const counting: typeof findMember = (...choice) => {
      if (count === 0) environment.clock.afterTurn(() => (count = 0));
      turnMax = Math.max(turnMax, (count += 1));
      return findMember(...choice);
    };
    Object.assign(bypass, { findMember: counting });
    flood(client, 1, 60);
    await site.plant.pass(5000);
    assert.deepEqual(out, numbers(60).map(String));
    assert.ok(turnMax > ruleCount && turnMax <= messagesMax * ruleCount, `${turnMax} deliveries`);
  });

  it('does not allocate an error for each attempt that is refused while the rules are out of steps @slow', async () => {
    await start({ copies: 3 });
    const [client, out] = [await connect(user, 'one'), watch('a', '/out')];
    const errors = new Set<unknown>();
    let refusedCount = 0;
    const from = ClusterError.from.bind(ClusterError);
    // The queue of a sink passes each failure through this function.
    ClusterError.from = (cause, code) => {
      if (cause instanceof ClusterError && cause.code === 'overloaded') {
        errors.add(cause);
        refusedCount += 1;
      }
      return from(cause, code);
    };
    try {
      Budget.of(site.node.parts.clock, 'acme').spendOutsideEvaluation(250_000);
      flood(client, 1, 20);
      await site.plant.pass(5000);
    } finally {
      ClusterError.from = from;
    }
    assert.deepEqual(out, numbers(20).map(String));
    assert.ok(refusedCount >= 20 * ruleCount && errors.size <= 2, `${errors.size} errors for ${refusedCount} refusals`);
  });

  it('fails a refused call whose sender does not ask for errors as text @slow', async () => {
    await start({ copies: 3 });
    const { clusterParts } = hostOf(site.plant.node('c'));
    const event = { topic: '/$tenant/acme/mqtt/in', value: 1, headers: {}, source: 'c', id: 'one' };
    Budget.of(site.node.parts.clock, 'acme').spendOutsideEvaluation(250_000);
    const taken = clusterParts.rpc.client(sinksContract).take({ taker: 'rule tenant--acme.r0', event }, { node: 'a' });
    await site.plant.settle(assert.rejects(taken, { code: 'overloaded' }));
  });

  it('is charged once for an attempt that timed out in the queue and for its retries @slow', async () => {
    await start({ copies: 3 });
    const [client, out] = [await connect(user, 'one'), watch('a', '/out')];
    const turns = tenantTurnsOf(hostOf(site.node).environment.clock);
    const isFull = turns.isFull.bind(turns);
    let weight = 0;
    const count = turns.count.bind(turns);
    turns.count = (tenant, deliveries) => {
      weight += deliveries;
      count(tenant, deliveries);
    };
    turns.isFull = () => true;
    flood(client, 1, 1);
    await site.plant.pass(10_500);
    turns.isFull = isFull;
    turns.count('acme', 0);
    await site.plant.pass(3000);
    assert.deepEqual(out, ['0']);
    assert.ok(weight < 2 * ruleCount * acknowledgedDeliveryWeight, `${weight} deliveries`);
  });

  it('throttles the events that its tenant publishes over HTTP, but not its admin requests', async () => {
    await start();
    const turns = tenantTurnsOf(hostOf(site.node).environment.clock);
    const out = watch('a', '/out');
    turns.countUnacknowledged('acme', remoteDeliveriesMax);
    await site.read(user, 'tenants/quotas');
    assert.ok(turns.mustWait('acme'));
    await site.read(user, 'publish', { topic: '/mqtt/in', value: 'x' });
    assert.ok(!turns.mustWait('acme'));
    await site.plant.pass(100);
    assert.deepEqual(out, ['x']);
  });

  it('is completed for a client that disconnects while it waits', async () => {
    await start();
    const [client, out] = [await connect(user, 'one'), watch('a', '/out')];
    site.plant.network.machine('a').loop.stall(300, 'timer');
    flood(client, 0);
    client.connection.end();
    await site.plant.pass(3000);
    assert.deepEqual(out, numbers(sentCount).map(String));
  });

  it('proceeds slowly while that node does not respond', async () => {
    await start();
    const [client, taken] = [await connect(user, 'one'), watch('c', '/mqtt/in')];
    site.plant.network.faults.cutStreams('a');
    flood(client, 0);
    await site.plant.pass(1500);
    assert.ok(taken.length > laneMessagesMax && taken.length <= 2 * laneMessagesMax, `${taken.length} messages`);
  });
});
