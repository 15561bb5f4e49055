import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { ProcessMetrics } from '../../../src/io/metrics/process-metrics.ts';
import type { StreamDefinition } from '../../../src/state/streams/api.ts';
import { quietEdge } from '../../../src/testing/sim-network-faults.ts';
import { EdgePair } from './edge-pair.ts';

const collectAll: StreamDefinition = { sources: [{ edge: '*', stream: 'readings' }] };

/** A text that no compressor makes much shorter, different for each number. */
function noise(number: number, length: number): string {
  let text = '';
  for (let part = 0; text.length < length; part += 1) {
    text += createHash('sha256').update(`${number} ${part}`).digest('base64');
  }
  return text.slice(0, length);
}

/** The sum of a metric over its labels. */
function read(metrics: ProcessMetrics, name: string): number {
  const family = metrics.snapshot().find((one) => one.name === name);
  if (family === undefined || family.kind === 'histogram') throw new Error(`there is no metric ${name}`);
  return family.series.reduce((sum, { value }) => sum + value, 0);
}

describe('the transfer from an edge to its hub', () => {
  it('keeps many chunks in flight on a high-latency link @slow', async () => {
    const pair = new EdgePair(61);
    await pair.startEdge();
    await pair.define('edge', 'readings', { sync: 'never' });
    for (let part = 0; part < 20; part += 1) await pair.append('edge', 'readings', [noise(part, 250_000)]);
    await pair.startHub();
    await pair.define('hub', 'all', collectAll);
    pair.cluster.network.faults.setEverywhere({ ...quietEdge, delayMinMs: 250, delayMaxMs: 250 });
    const hub = await pair.settle(pair.cluster.node('hub').streams.open('all'));
    const count = async (): Promise<number> => ((await pair.settle(hub.info())).next ?? 1) - 1;
    while ((await count()) === 0) await pair.cluster.pass(100);
    await pair.cluster.pass(7000);
    // The simulated connection takes 1 MB/s. One part after the other needs 10 seconds.
    assert.equal(await count(), 20);
    await pair.stop();
  });

  it('compresses data if that makes it smaller, and stays below the configured rate', async () => {
    const metrics = new ProcessMetrics();
    const pair = new EdgePair(62, { edge: { bytesPerSecond: 20_000 }, edgeNode: { metrics } });
    await pair.start();
    await pair.define('hub', 'all', collectAll);
    await pair.define('edge', 'readings');
    await pair.append('edge', 'readings', ['a long text that repeats '.repeat(4000)]);
    await pair.cluster.pass(3000);
    assert.equal((await pair.values('hub', 'all')).length, 1);
    const packed = read(metrics, 'scalebus_edge_sent_bytes_total');
    assert.ok(packed > 0 && packed < 10_000, `${packed} bytes`);

    for (let part = 0; part < 10; part += 1) await pair.append('edge', 'readings', [noise(part, 20_000)]);
    await pair.cluster.pass(3000);
    const early = (await pair.values('hub', 'all')).length;
    assert.ok(early > 1 && early < 8, `${early} records`);
    await pair.cluster.pass(15_000);
    assert.equal((await pair.values('hub', 'all')).length, 11);
    await pair.stop();
  });

  it('reports its lag in records, bytes and time, even before the first connection to the hub', async () => {
    const metrics = new ProcessMetrics();
    const pair = new EdgePair(63, { edgeNode: { metrics } });
    await pair.startEdge();
    const startMs = pair.cluster.network.machine('edge').clock.wallMs();
    await pair.define('edge', 'readings');
    await pair.append('edge', 'readings', [noise(1, 10_000)]);
    await pair.cluster.pass(60_000);
    const [before] = (await pair.info('edge', 'readings')).upstream ?? [];
    assert.ok(before !== undefined && before.target === undefined && before.waiting === 1);
    assert.ok(before.waitingBytes >= 10_000 && before.oldestMs >= 60_000, JSON.stringify(before));
    assert.ok((before.unknownSinceMs ?? Infinity) <= startMs);
    assert.equal(read(metrics, 'scalebus_edge_waiting'), 1);
    assert.ok(read(metrics, 'scalebus_edge_hub_away_ms') > 50_000);

    await pair.startHub();
    await pair.define('hub', 'all', collectAll);
    await pair.cluster.pass(30_000);
    assert.deepEqual((await pair.info('edge', 'readings')).upstream, [
      { target: 'all', position: 2, waiting: 0, waitingBytes: 0, oldestMs: 0, unknownSinceMs: undefined },
    ]);
    assert.equal(read(metrics, 'scalebus_edge_waiting') + read(metrics, 'scalebus_edge_hub_away_ms'), 0);
    await pair.stop();
  });

  it('loses no records that the edge has not sent when its disk is full @slow', async () => {
    const metrics = new ProcessMetrics();
    const pair = new EdgePair(64, { edgeNode: { metrics } });
    await pair.start();
    await pair.define('hub', 'all', collectAll);
    await pair.define('edge', 'readings', { retention: { bytes: 1_000_000 } });
    await pair.append('edge', 'readings', ['first']);
    await pair.cluster.pass(5000);
    pair.cluster.kill('hub', 'reset');
    for (let part = 0; part < 30; part += 1) await pair.append('edge', 'readings', [part, noise(part, 100_000)]);
    const { first = 0, next = 0 } = await pair.info('edge', 'readings');
    assert.deepEqual([first, next], [2, 62], 'the limit of bytes spares what was not sent');
    const { faults, names } = pair.cluster.disk('edge');
    const { totalBytes } = faults;
    faults.totalBytes = names.usedBytes + 1000;
    await pair.cluster.pass(60_000);
    faults.totalBytes = totalBytes;
    await pair.cluster.pass(60_000);
    await pair.startHub();
    await pair.cluster.pass(30_000);
    const values = (await pair.values('hub', 'all')).filter((value) => typeof value === 'number' || value === 'first');
    assert.deepEqual(values, ['first', ...Array.from({ length: 30 }, (_, part) => part)]);
    assert.equal(read(metrics, 'scalebus_edge_lost_total'), 0);
    await pair.stop();
  });
});
