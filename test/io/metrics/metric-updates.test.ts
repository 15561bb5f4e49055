import assert from 'node:assert/strict';
import type { Metrics } from '../../../src/io/metrics/api.ts';
import { keepUpdated } from '../../../src/io/metrics/metric-updates.ts';
import { ProcessMetrics } from '../../../src/io/metrics/process-metrics.ts';
import { protectMetrics } from '../../../src/io/metrics/safe-metrics.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

describe('numbers that are copied to the metrics', () => {
  it('update the built-in metrics when these are read, at most once per period', () => {
    const [metrics, clock] = [new ProcessMetrics(), new Simulator({ seed: 1 })];
    let updates = 0;
    const end = keepUpdated({ metrics, clock }, 500, () => metrics.gauge('m', 'updates').set((updates += 1)));
    const reads = [
      () => metrics.find('m'),
      () => metrics.totals(['m']),
      () => metrics.readers(),
      () => metrics.toPrometheusText(),
    ];
    for (const [index, read] of reads.entries()) {
      assert.equal(clock.run(500), 0);
      read();
      read();
      assert.equal(updates, index + 1);
    }
    end();
    clock.run(500);
    assert.equal(metrics.find('m'), reads.length);
  });

  it("update a program's metrics periodically, without a read", () => {
    class Forwarding extends ProcessMetrics {}
    const given: readonly Metrics[] = [protectMetrics(new ProcessMetrics(), silentLogger), new Forwarding()];
    for (const metrics of given) {
      const clock = new Simulator({ seed: 1 });
      let updates = 0;
      keepUpdated({ metrics, clock }, 500, () => (updates += 1));
      clock.run(2000);
      assert.equal(updates, 4);
    }
  });
});
