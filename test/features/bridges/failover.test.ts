import assert from 'node:assert/strict';
import { findArrivalViolations } from '../../testing/scenarios/bridges/bridge-checker.ts';
import { targetFaults } from '../../testing/scenarios/bridges/sim-target.ts';
import { MemoryRegistry } from '../../../src/testing/memory-registry.ts';
import { BridgeLab } from './bridge-lab.ts';

describe('the failover of a bridge @slow', function () {
  this.timeout(120_000);

  for (const fault of targetFaults) {
    it(`switches servers in time, and fails back after its probes succeed: ${fault}`, async () => {
      const lab = await new BridgeLab().open({ will: { topic: 'gone' } });
      const { cluster, arrivals, targets } = lab;
      lab.publish(20, 3);
      await cluster.until(() => arrivals.length > 0);
      targets[0].set(fault);
      lab.publish(20, 3);
      const tookMs = await lab.time(() => arrivals.at(-1)?.target === 't1');
      assert.ok(tookMs < (fault === 'stopped' || fault === 'unreachable' ? 2200 : 200), `${tookMs} ms`);
      await cluster.pass(60_000);
      assert.equal((await lab.info()).state, 'backup');
      targets[0].set();
      const { repeated } = (await lab.info()).counters;
      let steps = 0;
      for (; arrivals.at(-1)?.target !== 't0' && steps < 200; steps += 1) {
        lab.publish(1, 3);
        await cluster.pass(100);
      }
      assert.ok(steps >= 100 && steps < 180, `${steps} steps`);
      assert.equal((await lab.info()).counters.repeated, repeated);
      assert.deepEqual(findArrivalViolations(arrivals, lab.published, true), []);
      const [backup, ...more] = targets[1].logins;
      assert.deepEqual([backup?.clientId, backup?.clean, more.length], [targets[0].logins[0]?.clientId, false, 0]);
      assert.ok(targets[0].logins.every(({ clientId, will }) => clientId.endsWith('-probe') === (will === undefined)));
    });
  }

  it('finishes in-flight messages before it fails back', async () => {
    const lab = await new BridgeLab().open();
    const { cluster, targets } = lab;
    targets[0].set('killed');
    await cluster.pass(1000);
    cluster.network.faults.setEdge('t1', 'a', { delayMinMs: 500, delayMaxMs: 500 });
    targets[0].set();
    for (let step = 0; step < 100; step += 1) {
      lab.publish(1);
      await cluster.pass(200);
    }
    assert.equal(lab.arrivals.at(-1)?.target, 't0');
    assert.deepEqual(lab.texts.map(Number), lab.published);
  });

  it("backs off progressively, and drains a day's backlog without a new message @slow", async () => {
    const lab = await new BridgeLab().open({ backoff_max: '1h' });
    const { cluster, arrivals, targets } = lab;
    for (const target of targets) target.set('refuses');
    for (let hour = 0; hour < 24; hour += 1) {
      lab.publish(500, 50);
      cluster.network.machine('a').loop.stall(3_540_000, 'timer');
      await cluster.pass(3_600_000);
    }
    assert.ok(targets[0].logins.length < 40, `${targets[0].logins.length} attempts`);
    assert.equal((await lab.info()).counters.waiting, 12_000);
    targets[2].set();
    await cluster.until(() => arrivals.length > 0, 3 * 3_600_000);
    assert.ok((await lab.time(() => arrivals.length === 12_000)) < 500);
    assert.deepEqual(lab.texts.map(Number), lab.published);
  });

  it('moves to another node with its position when its node is killed, and counts duplicates', async () => {
    const lab = await new BridgeLab(['a', 'b', 'c']).open({ queue: { copies: 2 } });
    const { cluster, targets } = lab;
    const leader = (await lab.info()).parts[0]?.node ?? '';
    lab.publish(10);
    await cluster.pass(500);
    targets[0].set('stopped');
    lab.publish(5);
    await cluster.pass(500);
    assert.equal((await lab.info()).counters.inFlight, 5);
    cluster.kill(leader, 'silent');
    lab.publish(7);
    await cluster.pass(60_000);
    const { taken, delivered, repeated } = (await lab.info()).counters;
    assert.deepEqual([taken, delivered, repeated], [22, 22, 5]);
    assert.deepEqual(lab.texts.map(Number), lab.published);
  });

  for (const whenSplit of ['both', 'one']) {
    it(`sends from ${whenSplit} of the two sides of a partition`, async () => {
      const lab = new BridgeLab(['a', 'b', 'c']);
      const { cluster, arrivals } = lab;
      const registry = new MemoryRegistry(cluster.network.machine('registry').clock);
      await lab.open({ whenSplit, rate: 5 }, { registry, copies: 2 });
      const leader = (await lab.info()).parts[0]?.node ?? '';
      lab.publish(300);
      await cluster.pass(1000);
      cluster.network.faults.partition(
        [leader],
        cluster.running.filter((name) => name !== leader),
      );
      registry.cutOff(leader);
      await cluster.pass(120_000);
      const firstOfOther = arrivals.findIndex(({ from }) => from !== leader);
      assert.ok(firstOfOther > 0);
      assert.equal(arrivals.findLastIndex(({ from }) => from === leader) < firstOfOther, whenSplit === 'one');
      assert.deepEqual(findArrivalViolations(arrivals, lab.published, true), []);
    });
  }

  it('spreads its parts over the nodes, and drains the queues of removed parts', async () => {
    const lab = await new BridgeLab(['a', 'b', 'c']).open({ parts: 3, rate: 10 });
    lab.publish(90, 30);
    await lab.apply({ parts: 1 });
    await lab.cluster.pass(3000);
    assert.equal(new Set(lab.arrivals.map(({ from }) => from)).size, 3);
    assert.equal(new Set(lab.targets[0].logins.map(({ clientId }) => clientId)).size, 3);
    assert.deepEqual(findArrivalViolations(lab.arrivals, lab.published, true), []);
  });
});

describe('the probes of a bridge', function () {
  this.timeout(120_000);

  for (const fault of ['stopped', 'unreachable'] as const) {
    it(`find the first server again while the second one is ${fault}`, async () => {
      const lab = new BridgeLab();
      const { cluster, targets } = lab;
      targets[0].set('refuses');
      targets[1].set(fault);
      await lab.open({ probe: { every: '200ms', over: '0s' } });
      assert.equal((await lab.info()).state, 'backup');
      targets[0].set();
      await cluster.pass(10_000);
      assert.equal((await lab.info()).state, 'connected');
    });
  }
});
