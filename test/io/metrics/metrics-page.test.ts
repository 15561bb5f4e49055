import assert from 'node:assert/strict';
import { type Clock, toMonotonicMs } from '../../../src/base/clock.ts';
import { bytesToText } from '../../../src/base/text.ts';
import { packageVersion } from '../../../src/base/version.ts';
import { mergeMetricLines, readMetricLines } from '../../../src/io/metrics/metrics-page.ts';
import { NodeClock } from '../../../src/io/nodejs/node-clock.ts';
import { ProcessMetrics } from '../../../src/io/metrics/process-metrics.ts';

describe('the /metrics response', function page() {
  this.timeout(60_000);
  const clock = new NodeClock();

  function createMetrics(): ProcessMetrics {
    const metrics = new ProcessMetrics();
    for (let index = 0; index < 10_000; index += 1) {
      metrics.counter(`program_${index % 10}_total`, 'Events', { topic: `/thème/${index}` }).add(index);
    }
    metrics.gauge('small', 'One series').set(7);
    metrics.histogram('wait_ms', 'Waits', { kind: 'a' }).observe(3);
    return metrics;
  }

  it('has all series of one process, and is written in many turns', async () => {
    const metrics = createMetrics();
    let [nowMs, turns] = [0, 0];
    const slow: Clock = Object.assign(new NodeClock(), {
      now: () => toMonotonicMs((nowMs += 0.1)),
      afterTurn: (run: () => void) => {
        turns += 1;
        run();
      },
    });
    const text = bytesToText(
      await mergeMetricLines(clock, await readMetricLines({ clock: slow, metrics }, { processes: 1 })),
    );
    assert.equal(
      text.replaceAll(/^.*scalebus_(?:build_info|metrics_left_out|output_dropped|process_).*\n/gm, ''),
      metrics.toPrometheusText(),
    );
    assert.ok(text.includes(`\nscalebus_build_info{version="${packageVersion}",commit=""} 1\n`));
    assert.match(text, /^scalebus_metrics_left_out 0$/m);
    assert.match(text, /^scalebus_process_memory_bytes \d{8,}$/m);
    assert.match(text, /^# TYPE scalebus_process_busy_ms_total counter$/m);
    assert.ok(turns > 100, `${turns} turns`);
  });

  for (const processes of [4, 32]) {
    it(`stays below 1 MB with ${processes} processes, keeps small metrics, and counts what it omits`, async () => {
      const metrics = createMetrics();
      const all = await Promise.all(
        Array.from({ length: processes }, (_, process) => readMetricLines({ clock, metrics }, { process, processes })),
      );
      const bytes = await mergeMetricLines(clock, all.flat());
      assert.ok(bytes.length > 800_000 && bytes.length < 1_000_000, `${bytes.length} bytes`);
      const text = bytesToText(bytes);
      const count = (pattern: RegExp): number => text.match(pattern)?.length ?? 0;
      assert.equal(count(/^# TYPE small /gm), 1);
      assert.equal(count(/^small\{process="\d+"\} 7$/gm), processes);
      assert.equal(count(/^wait_ms_bucket\{process="\d+",kind="a",le="\+Inf"\} 1$/gm), processes);
      const leftOut = 10_000 - count(/^program_\d_total\{process="1",/gm);
      assert.ok(text.includes(`\nscalebus_metrics_left_out{process="1"} ${leftOut}\n`));
    });
  }
});
