import assert from 'node:assert/strict';
import { CounterMetrics, counterMetricsPeriodMs } from '../../../src/io/metrics/counter-metrics.ts';
import { ProcessMetrics } from '../../../src/io/metrics/process-metrics.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

describe('counters of a module in the metrics', () => {
  it('are updated within half a second, and a final time on stop', () => {
    const metrics = new ProcessMetrics();
    const clock = new Simulator({ seed: 1 });
    const counters = { sent: 2, failed: 0 };
    let open = 3;
    const labels = { module: 'm' };
    const copy = new CounterMetrics({ metrics, clock }, () => [
      { name: 'm_total', help: 'events', labels, events: counters },
      { name: 'm_open', help: 'open', labels, value: open },
    ]);
    const read = (): unknown[] => [
      metrics.find('m_total', { module: 'm', event: 'sent' }),
      metrics.find('m_total', { module: 'm', event: 'failed' }),
      metrics.find('m_open', labels),
    ];
    assert.deepEqual(read(), [2, 0, 3]);
    counters.sent = 5;
    open = 4;
    clock.run(counterMetricsPeriodMs);
    assert.deepEqual(read(), [5, 0, 4]);
    counters.failed = 1;
    copy.stop();
    assert.deepEqual(read(), [5, 1, 0]);
    counters.sent = 9;
    clock.run(10 * counterMetricsPeriodMs);
    assert.deepEqual(read(), [5, 1, 0]);
  });
});
