import assert from 'node:assert/strict';
import { type Clock, toMonotonicMs } from '../../../src/base/clock.ts';
import { callWire } from '../../../src/host/operations/call-nodes.ts';
import { keepUpdated } from '../../../src/io/metrics/metric-updates.ts';
import { ProcessMetrics } from '../../../src/io/metrics/process-metrics.ts';
import { NodeClock } from '../../../src/io/nodejs/node-clock.ts';
import { nodeWires } from '../../../src/node/operations.ts';
import { readFigures } from '../../../src/node/summary/node-figures.ts';
import { ownSeriesMax } from '../../../src/state/streams/limited-series.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

describe('the statistics of a node', () => {
  it('count all consumers, including those without their own series, but no bridge queue', async () => {
    const cluster = new SimCluster(1, ['a']);
    const { streams, rpc } = await cluster.settle(cluster.start('a', { data: 'data', metrics: new ProcessMetrics() }));
    const fill = async (name: string, consumers: number): Promise<void> => {
      const stream = await streams.define(name);
      await Promise.all([1, 2, 3].map((value) => stream.append(value)));
      await Promise.all(Array.from({ length: consumers }, (_, index) => stream.consumer(`c${index}`).acknowledge(1)));
    };
    await cluster.settle(fill('jobs', ownSeriesMax + 10));
    await cluster.settle(fill('bridge.up', 1));
    await cluster.pass(2000);
    const { consumers } = await cluster.settle(callWire(rpc, nodeWires.figures, undefined, { node: 'a' }));
    assert.equal(consumers, 2 * (ownSeriesMax + 10));
  });

  it('update the metrics of many bridges once, and in many turns', async () => {
    const metrics = new ProcessMetrics();
    let [nowMs, turns, updates] = [0, 0, 0];
    const clock: Clock = Object.assign(new NodeClock(), {
      now: () => toMonotonicMs(nowMs),
      afterTurn: (run: () => void) => {
        turns += 1;
        run();
      },
    });
    for (let index = 0; index < 1000; index += 1) {
      keepUpdated({ metrics, clock }, 500, () => void ([nowMs, updates] = [nowMs + 1, updates + 1]));
    }
    await readFigures({ metrics, clock }, toMonotonicMs(0));
    assert.equal(updates, 1000);
    assert.ok(turns > 50, `${turns} turns`);
  });
});
