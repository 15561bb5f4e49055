import assert from 'node:assert/strict';
import { call, defineService } from '../../src/cluster/rpc/contract.ts';
import { MemoryRpc } from '../testing/scenarios/rpc/memory-rpc.ts';
import { after, type Clock } from '../../src/base/clock.ts';
import { sleep } from '../../src/base/time/waiting.ts';
import { SimBrokers } from '../testing/scenarios/broker/sim-brokers.ts';
import { ProcessMetrics } from '../../src/io/metrics/process-metrics.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';
import { Simulator } from '../../src/testing/simulator.ts';
import { connect } from '../features/broker/cluster-fixture.ts';

/** The count and the whole milliseconds of the last series of a histogram. */
function read(metrics: ProcessMetrics, name: string): readonly [count: number, sumMs: number] {
  const family = metrics.snapshot().find((one) => one.name === `scalebus_${name}_duration_seconds`);
  const series = family?.kind === 'histogram' ? family.series.at(-1) : undefined;
  return [series?.count ?? 0, Math.round((series?.sum ?? 0) * 1000)];
}

const service = defineService('s', { version: '1.0.0', methods: { get: call<null, number>({}) } });

describe('the latency histograms', () => {
  for (const way of ['blocks', 'waits', 'fails']) {
    for (const caller of ['a', 'b']) {
      it(`show 50 ms for a handler on a that ${way}, called from ${caller}`, async () => {
        const [simulator, metrics] = [new Simulator({ seed: 1 }), new ProcessMetrics()];
        let blockedMs = 0;
        const clock: Clock = {
          now: () => after(simulator.now(), blockedMs),
          wallMs: () => simulator.wallMs(),
          setTimer: (at, fire) => simulator.setTimer(after(at, -blockedMs), fire),
          afterTurn: (run) => simulator.afterTurn(run),
        };
        const cluster = new MemoryRpc(clock, simulator.random, { metrics });
        await cluster.add('b');
        (await cluster.add('a')).rpc.register(service, {
          get: () => {
            if (way === 'waits') return sleep(clock, 50).then(() => 1);
            blockedMs += 50;
            return way === 'fails' ? assert.fail('it fails') : 1;
          },
        });
        const { rpc } = cluster.get(caller);
        await simulator.settle(rpc.whenAvailable(service), 2000);
        const client = rpc.client(service);
        await simulator.settle(Promise.allSettled([client.get(null)]), 1000);
        const [count, sumMs] = read(metrics, 'rpc_call');
        assert.ok(count === 1 && sumMs >= 50 && sumMs < 60, `${count} in ${sumMs} ms`);
        // Calls of one turn share a cached reading of the clock, and wait for each other.
        await simulator.settle(Promise.allSettled([1, 2, 3].map(() => client.get(null))), 1000);
        assert.deepEqual(read(metrics, 'rpc_served'), [4, 200]);
        await cluster.stop();
      });
    }
  }

  it('measure the handler of a consumer, even if it fails, and a slow disk', async () => {
    const [cluster, metrics] = [new SimCluster(1, ['a']), new ProcessMetrics()];
    const node = await cluster.settle(cluster.start('a', { data: 'data', metrics }));
    const jobs = await cluster.settle(node.streams.define('jobs'));
    jobs.consumer('worker', { retry: { attempts: 1 } }).handle(({ value }) => {
      if (value === 0) return undefined;
      return sleep(cluster.simulator, 50).then(() => assert.equal(value, 1));
    });
    await cluster.settle(Promise.all([0, 1, 2].map((value) => jobs.append(value))));
    await cluster.pass(5000);
    assert.deepEqual(read(metrics, 'consumer_handler'), [3, 100]);
    const [fastCount, fastMs] = read(metrics, 'log_sync');
    assert.ok(fastCount > 0 && fastMs <= fastCount * 2);
    // Each call of the disk then takes 200 ms on average.
    cluster.disk('a').faults.delayMaxMs = 400;
    for (let count = 0; count < 50; count += 1) await cluster.settle(jobs.append(0));
    const [count, sumMs] = read(metrics, 'log_sync');
    const meanMs = (sumMs - fastMs) / (count - fastCount);
    assert.ok(meanMs > 160 && meanMs < 240, `${meanMs} ms`);
    assert.equal(count, metrics.find('scalebus_log_syncs_total'));
  });

  it('measure MQTT messages that are acknowledged immediately, later, and behind a slow one', async () => {
    const metrics = new ProcessMetrics();
    const brokers = new SimBrokers(1, ['a'], {}, { metrics });
    brokers.openDevices = async ({ parts }) => ({
      accept: (client) =>
        client.listen({
          onMessage: ({ topic }) => (topic === 'slow' ? sleep(parts.clock, 50).then(() => 'taken' as const) : 'taken'),
          onSubscribe: () => 'granted',
          onUnsubscribe: () => undefined,
          onClosed: () => undefined,
        }),
      findCommandFilter: () => undefined,
      reportUnreceived: () => undefined,
    });
    await brokers.startAll();
    const client = await connect(brokers, 'a', { clientId: 'p', clean: true, keepalive: 0 });
    client.publish('fast', 'x', 0);
    client.publish('fast', 'x', 2);
    await brokers.cluster.pass(1000);
    assert.deepEqual(read(metrics, 'mqtt_acknowledgement'), [1, 0]);
    for (const topic of ['slow', 'fast']) client.publish(topic, 'x', 1);
    await brokers.cluster.pass(1000);
    const [count, sumMs] = read(metrics, 'mqtt_acknowledgement');
    assert.ok(count === 3 && sumMs > 90 && sumMs <= 100, `${count} in ${sumMs} ms`);
  });
});
