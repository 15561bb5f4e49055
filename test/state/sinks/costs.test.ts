import assert from 'node:assert/strict';
import { headersMax } from '../../../src/base/limits.ts';
import { sleep } from '../../../src/base/time/waiting.ts';
import type { NodeOptions } from '../../../src/node/options/node-options.ts';
import type { KeepOutcome } from '../../../src/state/sinks/api.ts';
import { nodeSinksOf } from '../../../src/state/sinks/api/node-sinks-of.ts';
import { beatMs } from '../../../src/state/sinks/beat.ts';
import { SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';

const names = ['a', 'b', 'c'];
const plant = `
kind: rule
name: hot
from: /report/{device}
each: device
alarm: { raise: value > 80 }
---
kind: stream
name: reports
topics: [/report/*]
---
kind: stream
name: outputs
topics: [/output/*]
`;

async function startPlant(options: NodeOptions = {}): Promise<SimCluster> {
  const cluster = new SimCluster(1, names);
  await cluster.startAll({ ...withReplication(names), ...options });
  const { resources } = cluster.node('a');
  const { revision } = await cluster.settle(resources.apply([{ file: 'plant.yaml', text: plant }]));
  await cluster.settle(resources.wait(revision));
  await cluster.pass(8000);
  return cluster;
}

function report(cluster: SimCluster, device: number, node = names[device % names.length] ?? ''): Promise<KeepOutcome> {
  return nodeSinksOf(cluster.node(node)).keep(`/report/d${device}`, 20);
}

/** Resolves with the simulated time of one report. */
async function reportAlone(cluster: SimCluster): Promise<number> {
  const startMs = cluster.simulator.now();
  for (let device = 0; device < 20; device += 1) await report(cluster, device, 'b');
  return (cluster.simulator.now() - startMs) / 20;
}

/** Of all nodes. Each write to a connection is one piece on the simulated network. */
function count(cluster: SimCluster): readonly [writes: number, syncs: number] {
  return [cluster.network.faults.counts.pieces, names.reduce((sum, name) => sum + cluster.disk(name).counts.syncs, 0)];
}

describe('acknowledged reports on three nodes, with a rule and a stream', function () {
  this.timeout(120_000);

  for (const lingerMaxMs of [5, 10]) {
    it(`wait for their batch no longer than a lingerMax of ${lingerMaxMs} ms @slow`, async () => {
      const cluster = await startPlant({ lingerMaxMs });
      const { simulator } = cluster;
      await cluster.settle(Promise.all(Array.from({ length: 500 }, (_, device) => report(cluster, device))));
      await cluster.pass(1000);
      // With disks and a network that take almost no time, only the timers remain.
      cluster.network.faults.setEverywhere({ delayMinMs: 0.01, delayMaxMs: 0.01 });
      for (const name of names) cluster.disk(name).faults.delayMaxMs = 0.01;
      const waits: Promise<number>[] = [];
      for (let device = 0; device < 500; device += 1) {
        const startMs = simulator.now();
        // The last node reports rarely, so the leader of the stream would wait for its batch in vain.
        const node = device % 31 === 0 ? 'c' : names[device % 2];
        waits.push(report(cluster, device, node).then(() => simulator.now() - startMs));
        // The reports come in groups that overlap, which turns batching on.
        await cluster.pass(device % 4 < 3 ? 0.005 : 4);
      }
      const longestMs = Math.max(...(await cluster.settle(Promise.all(waits))));
      assert.ok(longestMs < lingerMaxMs + 1, `${longestMs} simulated ms`);
    });
  }

  it('share writes and syncs at 1,000 per second, and are not delayed when they arrive alone @slow', async () => {
    const cluster = await startPlant();
    // The first report of each slot is stored.
    await cluster.settle(Promise.all(Array.from({ length: 500 }, (_, device) => report(cluster, device))));
    await cluster.pass(1000);
    const [before, outcomes]: [readonly number[], Promise<KeepOutcome>[]] = [count(cluster), []];
    for (let device = 0; device < 500; device += 1) {
      outcomes.push(report(cluster, device));
      await cluster.pass(1);
    }
    assert.ok((await cluster.settle(Promise.all(outcomes))).every(({ kind }) => kind === 'kept'));
    const [writes = NaN, syncs = NaN] = count(cluster).map((now, at) => (now - (before[at] ?? 0)) / outcomes.length);
    await cluster.pass(100);
    const loneMs = await cluster.settle(reportAlone(cluster));
    // The rule adds no sync: these reports change nothing in it.
    assert.ok(writes < 1.45 && syncs < 0.35, `${writes} writes and ${syncs} syncs for a report`);
    assert.ok(loneMs < beatMs / 2, `${loneMs} simulated ms for a lone report`);
  });

  it('do not wait for an output whose sink is stuck @slow', async () => {
    const cluster = await startPlant();
    const durablePublisher = nodeSinksOf(cluster.node('b'));
    const claim = durablePublisher.claim({
      kind: 'bridge',
      name: 'stuck',
      patterns: ['/stuck'],
      group: 'stuck',
      isLocalFirst: true,
      take: () => new Promise(() => undefined),
    });
    await cluster.settle(claim.known());
    const ends: KeepOutcome[] = [];
    void durablePublisher.keepOutput('/stuck', 20, { id: 'stuck' }).outcome.then((end) => ends.push(end));
    await cluster.pass(1000);
    const loneMs = await cluster.settle(reportAlone(cluster));
    assert.ok(ends.length === 0 && loneMs < beatMs / 2, `${loneMs} simulated ms for a lone report`);
  });

  it('do not wait for the outputs that they cause themselves @slow', async () => {
    const cluster = await startPlant();
    const durablePublisher = nodeSinksOf(cluster.node('b'));
    const reportWithOutputs = async (): Promise<number> => {
      const startMs = cluster.simulator.now();
      for (let at = 0; at < 40; at += 1) {
        await report(cluster, 1, 'b');
        durablePublisher.keepOutput('/output/one', 20, { id: `output ${at}` });
        // The acknowledgement travels to the device, and its next report comes in a later turn.
        await sleep(cluster.simulator, 1);
      }
      return (cluster.simulator.now() - startMs) / 40;
    };
    const loneMs = await cluster.settle(reportWithOutputs());
    assert.ok(loneMs < beatMs / 2, `${loneMs} simulated ms for a lone report`);
  });

  it('do not wait at the leader of their stream for the outputs of another node @slow', async () => {
    const cluster = await startPlant();
    const keepOutput = (node: string, topic: string, at: number): unknown =>
      nodeSinksOf(cluster.node(node)).keepOutput(topic, 20, {
        id: `${node} ${at}`,
      });
    const times: number[] = [];
    for (let at = 0; at < 1000; at += 1) {
      keepOutput('b', '/output/one', at);
      keepOutput('c', '/report/output', at);
      const startMs = cluster.simulator.now();
      if (at % 47 === 46) void report(cluster, 1, 'b').then(() => times.push(cluster.simulator.now() - startMs));
      await cluster.pass(1);
    }
    const meanMs = times.reduce((sum, one) => sum + one, 0) / times.length;
    assert.ok(meanMs < beatMs / 2, `${meanMs} simulated ms for a lone report`);
  });

  it('let a burst of outputs share writes and syncs, also without reports @slow', async () => {
    const cluster = await startPlant();
    const durablePublisher = nodeSinksOf(cluster.node('b'));
    const [, before] = count(cluster);
    for (let at = 0; at < 500; at += 1) {
      durablePublisher.keepOutput('/output/one', 20, { id: `output ${at}` });
      await cluster.pass(1);
    }
    const syncs = (count(cluster)[1] - before) / 500;
    assert.ok(syncs < 0.35, `${syncs} syncs for an output`);
  });

  it('do not wait for an output that the bus has refused @slow', async () => {
    const cluster = await startPlant();
    const durablePublisher = nodeSinksOf(cluster.node('b'));
    // They leave no capacity for the mark by which the event passes the stream.
    const headers = Object.fromEntries(Array.from({ length: headersMax }, (_, at) => [`h${at}`, 'text']));
    assert.throws(() => durablePublisher.keepOutput('/report/full', 20, { id: 'full', headers }), {
      code: 'too-large',
    });
    const loneMs = await cluster.settle(reportAlone(cluster));
    assert.ok(loneMs < beatMs / 2, `${loneMs} simulated ms for a lone report`);
  });
});
