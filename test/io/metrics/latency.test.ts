import assert from 'node:assert/strict';
import { bytesToText } from '../../../src/base/text.ts';
import { declareHistogram } from '../../../src/io/metrics/declared-metric.ts';
import { Latency } from '../../../src/io/metrics/latency.ts';
import { mergeMetricLines, readMetricLines } from '../../../src/io/metrics/metrics-page.ts';
import { ProcessMetrics } from '../../../src/io/metrics/process-metrics.ts';
import { NodeClock } from '../../../src/io/nodejs/node-clock.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

const name = 'scalebus_work_duration_seconds';
const declared = declareHistogram<'kind'>(name, 'Work', [0.01, 0.1]);

function readBuckets(metrics: ProcessMetrics): readonly number[] {
  return Array.from(metrics.toPrometheusText().matchAll(/le=".*"\} (\d+)/g), ([, count]) => Number(count));
}

describe('a latency histogram', () => {
  it('appears with its first measurement, in seconds, and counts a timing that is ended twice once', () => {
    const [clock, metrics] = [new Simulator({ seed: 1 }), new ProcessMetrics()];
    const timing = declared.in(metrics, { kind: 'a' })?.begin(clock);
    clock.run(50);
    assert.equal(metrics.toPrometheusText(), '');
    timing?.end();
    timing?.end();
    assert.deepEqual(readBuckets(metrics), [0, 1, 1]);
    assert.match(metrics.toPrometheusText(), /_sum\{kind="a"\} 0\.05\n/);
  });

  it('samples a burst with weights that cover all of it, and times each operation afterwards', () => {
    const [clock, metrics] = [new Simulator({ seed: 1 }), new ProcessMetrics()];
    const latency = declared.in(metrics, { kind: 'a' });
    const timed = Array.from({ length: 6230 }, () => latency?.begin(clock)).filter((one) => one !== undefined);
    assert.equal(timed.length, 200);
    for (const timing of timed) timing.end();
    clock.run(100);
    for (let count = 0; count < 5; count += 1) {
      const timing = latency?.begin(clock);
      clock.run(50);
      timing?.end();
    }
    assert.deepEqual(readBuckets(metrics), [6200, 6205, 6205]);
  });

  it("passes a weighted sample to a program's histogram as single values", () => {
    const calls: unknown[] = [];
    new Latency(() => ({ observe: (...values) => calls.push(values) })).record(50, 2);
    assert.deepEqual(calls, [[0.05], [0.05]]);
    const metrics = new ProcessMetrics();
    declared.in(metrics, { kind: 'a' })?.record(50, 2);
    assert.match(metrics.toPrometheusText(), /_sum\{kind="a"\} 0\.1\n/);
  });

  it('has at most 50 separate series, and one for all others', () => {
    const metrics = new ProcessMetrics();
    for (let at = 0; at < 4000; at += 1) declared.in(metrics, { kind: `k${at % 2000}` })?.record(1);
    assert.deepEqual(
      ['k49', 'k50', '(others)'].map((kind) => metrics.find(name, { kind })),
      [2, undefined, 3900],
    );
  });

  it('has a series for each process, under one description', async () => {
    const [clock, metrics] = [new NodeClock(), new ProcessMetrics()];
    declared.in(metrics, { kind: 'a' })?.record(50);
    const lines = await Promise.all(
      [1, 2].map((process) => readMetricLines({ clock, metrics }, { process, processes: 2 })),
    );
    const page = bytesToText(await mergeMetricLines(clock, lines.flat()));
    assert.deepEqual(page.match(/^# TYPE scalebus_work.*|\{.*le="0.1".*/gm), [
      `# TYPE ${name} histogram`,
      '{process="1",kind="a",le="0.1"} 1',
      '{process="2",kind="a",le="0.1"} 1',
    ]);
  });
});
