import assert from 'node:assert/strict';
import { ProcessMetrics } from '../../../src/io/metrics/process-metrics.ts';
import { metricsToText } from '../../../src/io/metrics/metrics-text.ts';
import { LimitedSeries, type Reading } from '../../../src/state/streams/limited-series.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

/** The series whose lines begin with a name, without the prefix. */
function linesOf(metrics: ProcessMetrics, name: string): readonly string[] {
  const lines = metricsToText(metrics.snapshot()).split('\n');
  return lines.filter((line) => line.startsWith(`scalebus_${name}`)).map((line) => line.slice('scalebus_'.length));
}

describe('the metrics of streams', () => {
  it('count records, duplicates, dead letters and gaps, and report consumer lag', async () => {
    const metrics = new ProcessMetrics();
    const cluster = new SimCluster(61, ['a']);
    const options = { data: 'data', metrics };
    await cluster.settle(cluster.start('a', options), 60_000);
    const jobs = await cluster.settle(cluster.node('a').streams.define('jobs', { topics: ['/job'] }), 10_000);
    await cluster.settle(Promise.all([1, 2, 3].map((value) => jobs.append(value))), 10_000);
    await cluster.settle(jobs.consumer('idle').acknowledge(1), 10_000);
    jobs.consumer('worker', { retry: { attempts: 2, backoffMs: 10 } }).handle(({ value }) => {
      if (value === 2) throw new Error('not this one');
    });
    const read = async (): Promise<number> => {
      let count = 0;
      for await (const { sequence } of jobs.read({ untilNow: true })) count = sequence;
      return count;
    };
    assert.equal(await cluster.settle(read(), 10_000), 3);
    await cluster.pass(30_000);
    const ofWorker = linesOf(metrics, 'consumer_events_total{stream="jobs",consumer="worker"');
    assert.deepEqual(
      ofWorker.map((line) => line.slice(line.indexOf('event='))),
      ['event="delivered"} 4', 'event="redelivered"} 1', 'event="deadLettered"} 1'],
    );
    assert.deepEqual(linesOf(metrics, 'consumer_waiting'), [
      'consumer_waiting{stream="jobs",consumer="idle"} 2',
      'consumer_waiting{stream="jobs",consumer="worker"} 0',
    ]);
    const [idleMs, workerMs] = linesOf(metrics, 'consumer_oldest_ms').map((line) => Number(line.split(' ').at(-1)));
    assert.ok(idleMs !== undefined && idleMs >= 29_000 && idleMs <= 32_000, `${idleMs}`);
    assert.equal(workerMs, 0);
    cluster.kill('a', 'reset');
    await cluster.settle(cluster.start('a', options), 60_000);
    await cluster.pass(2000);
    const ofStream = linesOf(metrics, 'stream_events_total{stream="jobs"');
    assert.deepEqual(
      ofStream.map((line) => line.slice(line.indexOf('event='))),
      ['event="appended"} 4', 'event="read"} 3', 'event="missed"} 0', 'event="gaps"} 1'],
    );
    assert.ok(linesOf(metrics, 'stream_bytes{stream="jobs"}').some((line) => Number(line.split(' ').at(-1)) > 0));
    await cluster.settle(cluster.node('a').streams.remove('jobs'), 10_000);
    await cluster.pass(2000);
    assert.deepEqual(linesOf(metrics, 'consumer_waiting'), []);
    await cluster.settle(cluster.stop('a'), 60_000);
  });

  it('keep counting after a new definition has reopened the stream', async () => {
    const metrics = new ProcessMetrics();
    const cluster = new SimCluster(61, ['a']);
    const { streams } = await cluster.settle(cluster.start('a', { data: 'data', metrics }), 60_000);
    const jobs = await cluster.settle(streams.define('jobs'));
    let total = 0;
    for (const count of [5, 2, 3]) {
      await cluster.settle(streams.update('jobs', { retention: { events: 100 + count } }));
      await cluster.settle(Promise.all(Array.from({ length: count }, () => jobs.append(0))));
      await cluster.pass(2000);
      total += count;
      const series = 'stream_events_total{stream="jobs",event="appended"}';
      assert.deepEqual(linesOf(metrics, series), [`${series} ${total}`]);
    }
    await cluster.settle(cluster.stop('a'), 60_000);
  });

  it('have a bounded number of series, whose sums stay correct as streams are added and removed', () => {
    const metrics = new ProcessMetrics();
    const series = new LimitedSeries(metrics, {
      events: { name: 'scalebus_stream_events_total', help: '' },
      values: { bytes: { name: 'scalebus_stream_bytes', help: '' } },
    });
    const readings = (from: number, to: number, count: number): readonly Reading[] =>
      Array.from({ length: to - from }, (_, index) => ({
        labels: { stream: `s${from + index}` },
        source: metrics,
        events: { read: count },
        values: { bytes: from + index },
      }));
    series.update(readings(0, 150, 1));
    assert.equal(linesOf(metrics, 'stream_events_total').length, 101);
    assert.ok(
      linesOf(metrics, 'stream_events_total').includes('stream_events_total{stream="(others)",event="read"} 50'),
    );
    assert.ok(linesOf(metrics, 'stream_bytes').includes('stream_bytes{stream="(others)"} 149'));
    series.update(readings(100, 150, 3));
    assert.deepEqual(linesOf(metrics, 'stream_events_total'), [
      'stream_events_total{stream="(others)",event="read"} 150',
    ]);
    series.update(readings(200, 201, 7));
    assert.deepEqual(linesOf(metrics, 'stream_bytes'), [
      'stream_bytes{stream="(others)"} 0',
      'stream_bytes{stream="s200"} 200',
    ]);
  });
});
