import assert from 'node:assert/strict';
import { must } from '../../../src/base/assert.ts';
import { emptyBytes } from '../../../src/base/bytes.ts';
import { after, type Clock } from '../../../src/base/clock.ts';
import { endTurnWith } from '../../../src/base/time/slices.ts';
import { hostOf } from '../../../src/host/host-of.ts';
import { healthOf } from '../../../src/host/node-health.ts';
import { readinessOf } from '../../../src/host/readiness.ts';
import { type DegradedNodes, degradedNodesOf } from '../../../src/state/placement/api/degraded-nodes.ts';
import { degradedRow } from '../../../src/state/placement/placement-rows.ts';
import type { SimCluster } from '../../../src/testing/sim-cluster.ts';
import { withReplication } from '../../../src/testing/sim-cluster.ts';
import { PlacedNodes } from '../../state/placement/placed-nodes.ts';
import { BusyMachine } from './busy-machine.ts';
import { StarvedPlant } from './starved-plant.ts';
import { findLeader, names } from './survivors.ts';
import { placementOf } from '../../../src/state/placement/feature.ts';

/** In each role the node also owns a third of the slots, and follows the others. */
const roles = ['voter', 'leader of the registry', 'leader of a stream'] as const;
const shares = [
  { runMs: 5, periodMs: 100 },
  { runMs: 2, periodMs: 200 },
  { runMs: 2, periodMs: 400 },
];

function listFindings(cluster: SimCluster, name: string): readonly string[] {
  const findings = healthOf(cluster.node(name)).findings();
  return findings.flatMap(({ check, kind, message }) => (check === 'degraded' ? `${kind}: ${message}` : []));
}

describe('three nodes of which one is starved of CPU time @slow', function starvedNode() {
  this.timeout(360_000);

  for (const role of roles) {
    for (const { runMs, periodMs } of shares) {
      it(`drop no device while the ${role} gets ${(100 * runMs) / periodMs} % of the time`, async () => {
        const plant = new StarvedPlant(1);
        const { cluster } = plant.brokers;
        await plant.start();
        const leader = await findLeader(cluster);
        const victim =
          role === 'leader of the registry'
            ? leader
            : must(
                names.find((name) => name !== leader),
                'a voter',
              );
        const others = names.filter((name) => name !== victim);
        const [healthy = ''] = others;
        await plant.report(role === 'leader of a stream' ? victim : healthy, others);
        const placement = await cluster.settle(placementOf(cluster.node(victim)));
        const countOwned = (): number => placement.info().reduce((sum, { owned }) => sum + owned, 0);
        const ownedBefore = countOwned();
        // The worst case is a machine that is just fast enough to stay a member. Its usual work takes most of its share.
        const machine = plant.machine(victim);
        machine.eventCostMs = (0.8 * runMs) / periodMs;
        machine.byteCostMs = machine.eventCostMs / 50;

        const end = machine.starve(runMs, periodMs);
        await cluster.pass(20_000);
        const firstWaitMs = plant.slowestMs;
        plant.slowestMs = 0;
        await cluster.pass(100_000);
        assert.deepEqual(
          plant.devices.filter(({ state }) => state !== 'connected').map(({ clientId }) => clientId),
          [],
        );
        assert.ok(firstWaitMs < 10_000 && plant.slowestMs < 1000, `waits of ${firstWaitMs} and ${plant.slowestMs} ms`);
        assert.equal(countOwned(), 0);
        assert.match(
          listFindings(cluster, healthy).join(),
          new RegExp(`at-risk: Node ${victim} is starved of CPU time`),
        );
        assert.notEqual(await findLeader(cluster), victim);

        end();
        await cluster.until(() => countOwned() === ownedBefore);
        assert.deepEqual(
          names.flatMap((name) => listFindings(cluster, name)),
          [],
        );
        assert.ok(plant.devices.every(({ state }) => state === 'connected'));
        assert.deepEqual(await plant.findLost(), []);
      });
    }
  }

  for (const overload of [4, 20, 40]) {
    it(`drop no device while the leader of the registry has ${overload} times the work that its share allows`, async () => {
      const plant = new StarvedPlant(3);
      const { cluster } = plant.brokers;
      await plant.start();
      const victim = await findLeader(cluster);
      const others = names.filter((name) => name !== victim);
      await plant.report(must(others[0], 'a node'), others);
      // Each turn of its event loop takes seconds, but it still reads gossip.
      const machine = plant.machine(victim);
      machine.eventCostMs = overload / 100;
      machine.byteCostMs = machine.eventCostMs / 50;

      const end = machine.starve(2, 200);
      await cluster.pass(15_000);
      for (let passedMs = 15_000; passedMs < 45_000; passedMs += 1000) {
        const findings = others.flatMap((name) => listFindings(cluster, name));
        assert.match(findings.join(), new RegExp(`^at-risk: Node ${victim} is starved`), `after ${passedMs} ms`);
        await cluster.pass(1000);
      }
      assert.ok(plant.slowestMs < 10_000, `a wait of ${plant.slowestMs} ms`);

      end();
      await cluster.until(() => names.every((name) => cluster.node(name).members().length === 3));
      assert.ok(plant.devices.every(({ state }) => state === 'connected'));
      assert.deepEqual(await plant.findLost(), []);
    });
  }
});

describe('the CPU time of nodes with strict keys @slow', () => {
  let nodes: PlacedNodes;
  let machines: readonly BusyMachine[];
  let c: BusyMachine;

  /** Starts the nodes. `prepare` can change each machine first. */
  async function start(prepare?: (machine: BusyMachine, clock: Clock) => void): Promise<void> {
    nodes = new PlacedNodes(1, names, { strict: true, slots: 16 });
    const { cluster } = nodes;
    machines = names.map((name) => Object.assign(new BusyMachine(cluster, name), { eventCostMs: 0.005 }));
    c = must(machines[2], 'a machine');
    const starts = names.map((name) => cluster.start(name, withReplication(names)));
    for (const [index, name] of names.entries()) {
      const machine = must(machines[index], 'a machine');
      prepare?.(machine, cluster.network.machine(name).clock);
      Object.assign(hostOf(cluster.node(name)).environment, { readThrottling: () => machine.readThrottling() });
    }
    await cluster.settle(Promise.all(starts));
    for (const name of names) {
      nodes.placements.set(name, await cluster.settle(placementOf(cluster.node(name))));
      nodes.join(name);
    }
    await cluster.pass(7000);
  }

  /** Gives the owner of a key of c as much work as a whole core can do. The work moves with the key. */
  function loadKeyOfC(): void {
    const [slot = -1] = nodes.role('c').owned();
    for (const [index, name] of names.entries()) {
      const { clock } = nodes.cluster.network.machine(name);
      const work = (): void => {
        if (![...nodes.role(name).owned()].includes(slot)) {
          clock.setTimer(after(clock.now(), 50), work);
          return;
        }
        machines[index]?.spend(2);
        endTurnWith(clock, work);
      };
      clock.afterTurn(work);
    }
  }

  const degradedAt = (name: string): DegradedNodes => degradedNodesOf(nodes.cluster.node(name));

  /** Lets time pass, and returns the nodes that were degraded meanwhile. */
  async function watchDegraded(durationMs: number): Promise<readonly string[]> {
    const seen = new Set<string>();
    for (let passedMs = 0; passedMs < durationMs; passedMs += 250) {
      await nodes.cluster.pass(250);
      for (const name of names) for (const one of degradedNodesOf(nodes.cluster.node(name)).list()) seen.add(one);
    }
    return [...seen];
  }

  it('singles out no node while all are starved, and gives each a notice', async () => {
    await start();
    const ends = machines.map((machine) => machine.starve(5, 100));
    assert.deepEqual(await watchDegraded(30_000), []);
    for (const name of names) assert.match(listFindings(nodes.cluster, name).join(), /^notice: Node . is starved/);
    assert.ok(names.every((name) => readinessOf(nodes.cluster.node(name)).isReady));
    for (const end of ends) end();
    assert.deepEqual(await watchDegraded(5000), []);
    assert.deepEqual(
      names.flatMap((name) => listFindings(nodes.cluster, name)),
      [],
    );
  });

  it('does not single out the busiest of nodes with equal CPU limits', async () => {
    await start((machine) => (machine.quotaMs = 20));
    loadKeyOfC();
    assert.deepEqual(await watchDegraded(40_000), []);
    assert.match(listFindings(nodes.cluster, 'c').join(), /^notice: Node c is starved.*cgroup is throttled/);
  });

  it('degrades a busy node whose CPU limit is far below those of the others', async () => {
    await start((machine) => (machine.quotaMs = machine === c ? 20 : 200));
    loadKeyOfC();
    assert.deepEqual(await watchDegraded(8000), ['c']);
  });

  it('degrades a node that gets far less than the CPU limit that all have', async () => {
    await start((machine) => (machine.quotaMs = 20));
    c.starve(2, 200);
    assert.deepEqual(await watchDegraded(8000), ['c']);
  });

  it('does not compare a node with peers that do not measure', async () => {
    await start((machine, clock) => machine === c || delete clock.cpuMs);
    c.starve(5, 100);
    assert.deepEqual(await watchDegraded(8000), []);
    assert.match(listFindings(nodes.cluster, 'c').join(), /^notice: Node c is starved/);
  });

  it('counts the time for a handover from when the others can do without the starved node', async () => {
    await start();
    const { cluster } = nodes;
    const { placementTable } = hostOf(cluster.node('b')).clusterParts;
    placementTable.set(degradedRow, emptyBytes);
    c.starve(5, 100);
    await cluster.until(() => degradedAt('a').isStarved('c'));
    await cluster.pass(5000);
    placementTable.remove(degradedRow);
    await cluster.pass(3500);
    assert.equal(degradedAt('a').isHandoverOverdue('c'), false);
    await cluster.pass(1000);
    assert.equal(degradedAt('a').isHandoverOverdue('c'), true);
  });

  it('takes nothing by force from a node that is still degraded, but runs again', async () => {
    await start();
    const end = c.starve(5, 100);
    await nodes.cluster.until(() => degradedAt('a').isHandoverOverdue('c'));
    end();
    await nodes.cluster.pass(2000);
    assert.deepEqual(degradedAt('a').list(), ['c']);
    assert.equal(degradedAt('a').isHandoverOverdue('c'), false);
  });

  it('no longer reports a starved node that has left', async () => {
    await start();
    c.starve(5, 100);
    await nodes.cluster.until(() => listFindings(nodes.cluster, 'a').length > 0);
    await nodes.stop('c');
    await nodes.cluster.pass(1000);
    assert.deepEqual(listFindings(nodes.cluster, 'a'), []);
  });

  // With 5 ms per event, the node needs up to 29 s for its first response to gossip, and runs no timer before that.
  for (const { eventCostMs, withinMs } of [
    { eventCostMs: 1, withinMs: 15_000 },
    { eventCostMs: 5, withinMs: 35_000 },
  ]) {
    // The outcome must not depend on which timers are next when the starvation begins.
    for (const offsetMs of [0, 200, 400, 600, 800]) {
      it(`names the cause when a node is removed before it can judge itself (${eventCostMs} ms per event, from ${offsetMs} ms)`, async () => {
        await start();
        const { cluster } = nodes;
        await cluster.pass(offsetMs);
        c.eventCostMs = eventCostMs;
        const end = c.starve(2, 400);
        await cluster.pass(withinMs);
        assert.equal(cluster.node('a').members().length, 2);
        assert.match(listFindings(cluster, 'a').join(), /^at-risk: Node c is starved of CPU time/);
        end();
        c.eventCostMs = 0.005;
        await cluster.until(() => listFindings(cluster, 'a').length === 0);
      });
    }
  }

  it('does not report a single pause as starvation, even if the node is removed meanwhile', async () => {
    await start();
    const { cluster } = nodes;
    for (const pauseMs of [1500, 4500, 12_000]) {
      cluster.network.machine('c').loop.pause(pauseMs);
      for (let passedMs = 0; passedMs < pauseMs + 6000; passedMs += 20) {
        await cluster.pass(20);
        assert.doesNotMatch(listFindings(cluster, 'a').join(), /starved/);
      }
    }
    cluster.kill('c', 'reset');
    await cluster.pass(10_000);
    assert.deepEqual(listFindings(cluster, 'a'), []);
  });

  it('makes a starved node unready for as long as the others avoid it', async () => {
    await start();
    const { cluster } = nodes;
    const end = c.starve(5, 100);
    await cluster.until(() => degradedAt('a').isStarved('c'));
    end();
    await cluster.pass(5000);
    assert.deepEqual(readinessOf(cluster.node('c')), {
      isReady: false,
      reason: 'cpu: this node is starved of CPU time',
    });
    await cluster.until(() => degradedAt('a').list().length === 0);
    assert.deepEqual(readinessOf(cluster.node('c')), { isReady: true });
  });

  it('does not degrade a node for two pauses in a row', async () => {
    await start();
    const { loop } = nodes.cluster.network.machine('c');
    loop.pause(2000);
    await nodes.cluster.pass(2010);
    loop.pause(2000);
    assert.deepEqual(await watchDegraded(5000), []);
  });

  it('does not degrade a node that is busy with its own work', async () => {
    await start();
    c.slowDown(300);
    assert.deepEqual(await watchDegraded(20_000), []);
  });

  it('does not degrade a node for a long pause', async () => {
    await start();
    for (const pauseMs of [1500, 4000, 3000]) {
      nodes.cluster.network.machine('c').loop.pause(pauseMs);
      assert.deepEqual(await watchDegraded(pauseMs + 3000), []);
    }
  });

  it('lets a node refute a suspicion right after a long pause', async () => {
    await start();
    const { cluster } = nodes;
    const findStatus = (): string | undefined =>
      hostOf(cluster.node('a')).clusterParts.membership.findMember('c')?.status;
    cluster.network.machine('c').loop.pause(4500);
    await cluster.pass(4400);
    assert.equal(findStatus(), 'suspect');
    await cluster.pass(400);
    assert.equal(findStatus(), 'alive');
  });

  it('keeps a member that blocks for seconds again and again, with short breaks', async () => {
    await start();
    const { cluster } = nodes;
    const events: string[] = [];
    hostOf(cluster.node('a')).clusterParts.membership.listen(({ kind }) => events.push(kind));
    for (let round = 0; round < 8; round += 1) {
      cluster.network.machine('c').loop.pause(3500);
      await cluster.pass(3550);
    }
    assert.deepEqual(new Set(events), new Set(['suspect', 'alive']));
  });

  it('removes no node while all are stalled', async () => {
    await start();
    const events: string[] = [];
    for (const name of names) {
      hostOf(nodes.cluster.node(name)).clusterParts.membership.listen(({ kind }) => events.push(kind));
    }
    for (const machine of machines) machine.starve(2, 1500);
    await nodes.cluster.pass(30_000);
    assert.equal(events.includes('failed'), false);
  });

  it('names the throttling of the cgroup, also at a healthy node', async () => {
    await start();
    const { cluster } = nodes;
    const readThrottling = () => ({
      periods: cluster.simulator.now() / 100,
      throttledPeriods: cluster.simulator.now() / 125,
      limitCores: 0.05,
    });
    Object.assign(hostOf(cluster.node('c')).environment, { readThrottling });
    c.starve(5, 100);
    await cluster.pass(8000);
    const message =
      /^at-risk: Node c is starved of CPU time: it waits for a processor \d+ % of the time, and its cgroup is throttled in 80 % of the periods/;
    for (const name of ['a', 'c']) assert.match(listFindings(cluster, name).join(), message);
    assert.deepEqual(listFindings(cluster, 'b'), []);
  });

  it('takes the slots of a starved node that reads nothing, with one owner at a time and each change once', async () => {
    await start();
    const { cluster } = nodes;
    const keys = Array.from({ length: 16 }, (_, index) => `k${index}`);
    const patient = { repeat: true, timeoutMs: 30_000 };
    for (const key of keys) await nodes.call('a', key, 'one');
    c.starve(2, 400);
    const isServedTwice = (slot: number): boolean =>
      names.filter((name) => nodes.role(name).isServing(slot)).length > 1;
    const until = (isDone: () => boolean): Promise<void> =>
      cluster.until(() => {
        assert.ok(!keys.some((_, slot) => isServedTwice(slot)));
        return isDone();
      }, 10_000);
    await until(() => degradedNodesOf(cluster.node('c')).isStarved('c'));
    c.stopReading();
    const results: string[] = [];
    for (const key of keys) void nodes.send('a', key, 'two', patient).then((words) => results.push(words));
    await until(() => results.length === keys.length);
    assert.deepEqual(new Set(results), new Set(['one two']));
    assert.equal(cluster.node('a').members().length, 3);
  });
});
