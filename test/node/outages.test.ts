import assert from 'node:assert/strict';
import { silentLogger } from '../../src/base/logger.ts';
import { sleep } from '../../src/base/time/waiting.ts';
import { healthOf } from '../../src/host/node-health.ts';
import { SimFile } from '../../src/testing/sim-file.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';
import { CountedMetrics } from '../testing/counted-metrics.ts';
import { absences, isRemoved, Outage, profiles, startNodes, timeToWork, timeUntil, useAll } from './outages.ts';

const three = ['a', 'b', 'c'];
const five = [...three, 'd', 'e'];

function relayedLinks(cluster: SimCluster): readonly string[] {
  const subjects = cluster.running
    .flatMap((name) => healthOf(cluster.node(name)).listRaisedWarnings())
    .map((one) => one.subject);
  return subjects.filter((subject) => subject.startsWith('link '));
}

/** Three nodes with a fixed list instead of gossip. */
async function startListed(): Promise<SimCluster> {
  const cluster = new SimCluster(1, three);
  const nodes = three.map((name) => ({ name, address: `${name}:7700` }));
  await cluster.settle(Promise.all(three.map((name) => cluster.start(name, { nodes, seeds: undefined }))));
  return cluster;
}

/** Publishes a number every 100 ms. Returns a function that checks that all but the newest have arrived, once and in order. */
async function sendNumbers(cluster: SimCluster, from: string, to: string): Promise<() => void> {
  const got: unknown[] = [];
  let sent = 0;
  const subscription = cluster.node(to).bus.subscribe(`/numbers/${to}`, ({ value }) => void got.push(value));
  await cluster.settle(subscription.ready({ scope: 'cluster' }));
  const { failures } = new Outage(cluster, async () => cluster.node(from).bus.publish(`/numbers/${to}`, sent++));
  return () => {
    assert.deepEqual(failures, []);
    assert.deepEqual(got, Array.from(got.keys()));
    assert.ok(got.length >= sent - 1, `${got.length} of ${sent}`);
  };
}

for (const [kind, profile] of Object.entries(profiles)) {
  const seed = kind.length;
  const slow = kind === 'lan' ? '' : ' @slow';

  describe(`the outage, with ${kind}()`, () => {
    for (const directions of [1, 2]) {
      it(`is under 5 s when one link is cut in ${directions} directions, and zero when it heals${directions === 1 ? slow : ' @slow'}`, async () => {
        const { cluster, byRole } = await startNodes(seed, three, () => ({ profile }));
        const [leader = '', other = ''] = byRole();
        const checks = [await sendNumbers(cluster, leader, other), await sendNumbers(cluster, other, leader)];
        const outages = [useAll(cluster, leader, other), useAll(cluster, other, leader)].flatMap(Object.values<Outage>);
        cluster.network.faults.cut(leader, other);
        if (directions === 2) cluster.network.faults.cut(other, leader);
        await cluster.pass(14_000);
        assert.equal(relayedLinks(cluster).length, 2);
        const failures = outages.map((outage) => outage.failures.length);
        cluster.network.faults.heal();
        await cluster.until(() => relayedLinks(cluster).length === 0, 8000);
        await cluster.pass(2000);
        for (const { longestMs } of outages) assert.ok(longestMs < 4000, `${longestMs} ms`);
        assert.deepEqual(
          outages.map((outage) => outage.failures.length),
          failures,
        );
        for (const check of checks) check();
      });
    }

    for (const [absence, begin] of Object.entries(absences)) {
      it(`ends within 9 s for an unreachable node (${absence}), each time, and within 5 s after it heals @slow`, async () => {
        const { cluster, byRole } = await startNodes(seed, three, () => ({ profile }));
        const [away = '', other = ''] = byRole();
        const writes = new Outage(cluster, () => cluster.node(other).registry.put('/k', 'value'));
        for (const durationMs of [12_000, 12_000, 60_000]) {
          begin(cluster, away, durationMs);
          const removedMs = await timeUntil(cluster, () => isRemoved(cluster, away));
          assert.ok(removedMs < 9000, `removed after ${removedMs} ms`);
          await cluster.pass(durationMs - removedMs);
          cluster.network.faults.heal();
          const backMs = await timeToWork(cluster);
          assert.ok(backMs < 5000, `back after ${backMs} ms`);
        }
        assert.ok(writes.longestMs < 3000, `no writes for ${writes.longestMs} ms`);
      });
    }

    it(`is under 1.5 s for the registry when its leader is killed${slow}`, async () => {
      const { cluster, byRole } = await startNodes(seed, three, () => ({ profile }));
      const [leader = '', other = ''] = byRole();
      const writes = new Outage(cluster, () => cluster.node(other).registry.put('/k', 'value'));
      cluster.kill(leader, 'reset');
      await cluster.pass(3000);
      assert.ok(writes.longestMs < 1000, `${writes.longestMs} ms`);
      assert.ok(isRemoved(cluster, leader));
    });

    it('ends within 9 s when two of five nodes are unreachable together, each time @slow', async () => {
      const { cluster } = await startNodes(seed - 2, five, () => ({ profile }));
      for (let round = 0; round < 3; round += 1) {
        for (const name of ['a', 'b']) absences.pause(cluster, name, 30_000);
        const areRemoved = (): boolean => ['c', 'd', 'e'].every((name) => cluster.node(name).members().length === 3);
        const removedMs = await timeUntil(cluster, areRemoved);
        assert.ok(removedMs < 9000, `removed after ${removedMs} ms`);
        await cluster.pass(33_000 - removedMs);
      }
    });

    it('ends within 10 s after a partition of 15 minutes @slow', async () => {
      const { cluster } = await startNodes(seed, five, () => ({ profile }));
      cluster.network.faults.partition(three, ['d', 'e']);
      await cluster.pass(900_000);
      cluster.network.faults.heal();
      const backMs = await timeToWork(cluster);
      assert.ok(backMs < 10_000, `back after ${backMs} ms`);
    });
  });
}

describe('the outage', () => {
  it('includes no long suspicion when two of five nodes are killed, and only some members see a refusal @slow', async () => {
    const cluster = new SimCluster(4, five);
    await cluster.settle(Promise.all(five.map((name) => cluster.start(name))));
    await cluster.pass(3508);
    for (const name of ['e', 'b']) cluster.kill(name, 'reset');
    const removedMs = await timeUntil(cluster, () => isRemoved(cluster, 'e') && isRemoved(cluster, 'b'));
    assert.ok(removedMs < 1500, `removed after ${removedMs} ms`);
  });

  it('lasts only as long as the block for a blocked node, which keeps its links @slow', async () => {
    const metrics = new CountedMetrics();
    const { cluster } = await startNodes(1, three, () => ({ metrics }));
    const { calls, events } = useAll(cluster, 'a', 'b');
    const downs = (): unknown => metrics.values.get('scalebus_link_events_total{"event":"down"}');
    const before = downs();
    for (const blockMs of [1900, 2600, 3300, 4500]) {
      cluster.network.machine('b').loop.pause(blockMs);
      await cluster.pass(blockMs + 1200);
    }
    assert.equal(downs(), before);
    assert.deepEqual([...calls.failures, ...events.failures], []);
  });

  it('causes no dropped gossip when all members were blocked @slow', async () => {
    const metrics = new CountedMetrics();
    const { cluster } = await startNodes(1, three, () => ({ metrics }));
    cluster.network.machine('b').loop.pause(3200);
    cluster.network.machine('c').loop.pause(3400);
    await cluster.pass(6000);
    assert.ok(metrics.sum('scalebus_swim_total') > 0);
    assert.equal(metrics.values.get('scalebus_swim_total{"kind":"ignored-linkless"}'), undefined);
  });

  it('causes no relayed link and no disk warning while all nodes are blocked repeatedly @slow', async () => {
    const metrics = new CountedMetrics();
    const warnings: string[] = [];
    const logger = { ...silentLogger, warn: (text: string) => void warnings.push(text) };
    const { cluster } = await startNodes(2, three, () => ({ metrics, logger, copies: 1 }));
    const { calls, events } = useAll(cluster, 'a', 'b');
    const random = cluster.simulator.random.fork('blocks');
    const block = async (name: string): Promise<void> => {
      for (let count = 0; count < 60; count += 1) {
        const blockMs = 1000 + random.below(2000);
        cluster.network.machine(name).loop.pause(blockMs);
        await sleep(cluster.simulator, blockMs + 50 + random.below(4000));
      }
    };
    await cluster.settle(Promise.all(three.map(block)), 500_000);
    assert.equal(metrics.values.get('scalebus_link_events_total{"event":"down"}'), undefined);
    assert.deepEqual(
      warnings.filter((text) => !text.includes('session')),
      [],
    );
    assert.deepEqual([...calls.failures, ...events.failures], []);
  });

  it('is under 5 s for a cut link in a fixed list of nodes, and a dead node is not shown as relayed @slow', async () => {
    const cluster = await startListed();
    const check = await sendNumbers(cluster, 'a', 'b');
    const cutLink = async (): Promise<void> => {
      cluster.network.faults.cut('a', 'b');
      await cluster.pass(4500);
      check();
      await cluster.pass(30_000);
      assert.equal(relayedLinks(cluster).length, 2);
    };
    await cutLink();
    cluster.network.faults.heal();
    await cluster.until(() => relayedLinks(cluster).length === 0, 8000);
    await cutLink();
    check();
    cluster.kill('b', 'reset');
    await cluster.until(() => relayedLinks(cluster).length === 0, 15_000);
  });

  it('ends within 25 s for a silent node of a fixed list, which rejoins after the network heals @slow', async () => {
    const cluster = await startListed();
    const epochOf = (): number | undefined =>
      cluster
        .node('a')
        .members()
        .find(({ name }) => name === 'b')?.epoch;
    const epoch = epochOf();
    cluster.network.faults.isolate('b');
    await cluster.until(() => epochOf() !== epoch, 25_000);
    await cluster.pass(30_000);
    cluster.network.faults.heal();
    const isWhole = (name: string): boolean =>
      cluster
        .node(name)
        .members()
        .filter(({ status }) => status === 'alive').length === 3;
    await cluster.until(() => three.every(isWhole), 15_000);
  });

  it('is under 5 s again when the relay is killed @slow', async () => {
    const metrics = new Map(five.map((name) => [name, new CountedMetrics()]));
    const { cluster } = await startNodes(1, five, (name) => ({ metrics: metrics.get(name) ?? new CountedMetrics() }));
    const outages = Object.values(useAll(cluster, 'b', 'a'));
    cluster.network.faults.cut('a', 'b');
    await cluster.pass(6000);
    const [relay = ''] = [...metrics].find(([, one]) => one.sum('scalebus_link_relayed_bytes_total') > 0) ?? [];
    cluster.kill(relay, 'reset');
    await cluster.pass(8000);
    for (const { longestMs } of outages) assert.ok(longestMs < 4000, `${longestMs} ms`);
  });

  it('ends by itself for a voter that started with a full disk', async () => {
    const { cluster } = await startNodes(1, ['a']);
    await cluster.settle(cluster.node('a').registry.put('/k', 'kept'));
    cluster.kill('a', 'reset');
    const { faults, names } = cluster.disk('a');
    const filler = new SimFile();
    filler.write(new Uint8Array(100_000), 0);
    names.set('filler', filler);
    faults.totalBytes = names.usedBytes;
    const { registry } = await cluster.settle(cluster.start('a', { data: 'data', registry: { voters: ['a:7700'] } }));
    await cluster.pass(5000);
    await assert.rejects(cluster.settle(registry.put('/k', 'new')), /its disk is full/);
    faults.totalBytes = 2 ** 40;
    await cluster.until(() => registry.state === 'connected', 10_000);
    assert.equal((await cluster.settle(registry.get('/k')))?.value, 'kept');
  });
});
