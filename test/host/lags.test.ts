import assert from 'node:assert/strict';
import { runSimHistory } from '../testing/scenarios/history/sim-history.ts';
import { Lags, lagsOf } from '../../src/host/lags.ts';
import type { Metrics } from '../../src/io/metrics/api.ts';
import { noMetrics } from '../../src/io/metrics/no-metrics.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';
import { Simulator } from '../../src/testing/simulator.ts';

describe('the lags of a node', () => {
  it('are in the metrics while something is queued, even if its age cannot be read', async () => {
    const clock = new Simulator({ seed: 1 });
    const series = new Map<string, number>();
    const metrics: Metrics = {
      ...noMetrics,
      gauge: (name, _help, labels) => ({ set: (value) => void series.set(`${name} ${labels?.['name']}`, value) }),
      forget: (name, labels) => void series.delete(`${name} ${labels['name']}`),
    };
    let waiting = 3;
    const remove = new Lags({ clock, metrics }).add(() => [
      { kind: 'rule', name: 'r', waiting, findOldestMs: () => 70 },
      { kind: 'rule', name: 'r', waiting, findOldestMs: () => 20 },
      { kind: 'bridge', name: 'b', waiting: 1, findOldestMs: () => new Promise(() => undefined) },
    ]);
    await clock.runAsync(6000);
    const ofBridge = { 'scalebus_lag_waiting b': 1, 'scalebus_lag_oldest_seconds b': 0 };
    const ofRule = { 'scalebus_lag_waiting r': 6, 'scalebus_lag_oldest_seconds r': 0.07 };
    assert.deepEqual(Object.fromEntries(series), { ...ofRule, ...ofBridge });
    waiting = 0;
    await clock.runAsync(6000);
    assert.deepEqual(Object.fromEntries(series), ofBridge);
    remove();
    assert.equal(series.size, 0);
  });

  it('have the count and the age for a consumer and a bridge, and the count for a history @slow', async () => {
    const cluster = new SimCluster(1, ['a']);
    const node = await cluster.settle(cluster.start('a', { data: '/data' }));
    const list = async (): Promise<string[]> =>
      (await cluster.settle(lagsOf(node).list())).map(
        ({ kind, name, waiting, oldestMs }) => `${kind} ${name} ${waiting} ${Math.round(oldestMs / 10_000)}`,
      );
    const stream = await cluster.settle(node.streams.define('s', { topics: ['/in'] }));
    await cluster.settle(stream.consumer('c').acknowledge(0));
    await cluster.settle(node.bridges.start('up', { server: 'tcp://nowhere', forwards: ['/in'] }));
    for (const value of [1, 2]) {
      node.bus.publish('/in', value);
      await cluster.pass(10_000);
    }
    assert.deepEqual((await list()).toSorted(), ['bridge up 2 2', 'consumer c of s 2 2']);
    await cluster.settle(stream.consumer('c').acknowledge(2));
    await cluster.settle(node.bridges.stop('up'));

    await cluster.settle(runSimHistory(node));
    await cluster.pass(2000);
    assert.deepEqual(await list(), []);
    const inbox = await cluster.settle(node.streams.open('history.test.inbox'));
    const topic = '/device/meter/m/message/property/report';
    // The history reads a record in a later turn than that of its receipt.
    const lags = await cluster.settle(
      inbox.append({ properties: { n: 1 } }, { topic }).then(() => lagsOf(node).list()),
    );
    assert.deepEqual(
      lags.map(({ kind, name, waiting }) => [kind, name, waiting]),
      [['history', 'test', 1]],
    );
  });
});
