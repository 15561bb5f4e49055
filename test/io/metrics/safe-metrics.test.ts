import assert from 'node:assert/strict';
import { ProcessMetrics } from '../../../src/io/metrics/process-metrics.ts';
import { protectMetrics } from '../../../src/io/metrics/safe-metrics.ts';
import type { Metrics } from '../../../src/io/metrics/api.ts';

describe('the metrics that a program supplies', () => {
  it('receive every count', () => {
    const own = new ProcessMetrics();
    const metrics = protectMetrics(own, { error: () => assert.fail() });
    metrics.counter('calls_total', 'Calls.', { a: 'b' }).add(2);
    metrics.gauge('members', 'Members.').set(3);
    metrics.histogram('delay_ms', 'Delays.').observe(4);
    assert.deepEqual([own.find('calls_total', { a: 'b' }), own.find('members'), own.find('delay_ms')], [2, 3, 1]);
    metrics.forget?.('members', {});
    assert.equal(own.find('members'), undefined);
  });

  it('cause one log line for a histogram that always throws', () => {
    const fail = (): never => assert.fail('not supported');
    for (const histogram of [fail, () => ({ observe: fail })]) {
      let lines = 0;
      const metrics = protectMetrics({ counter: fail, gauge: fail, histogram }, { error: () => void (lines += 1) });
      for (const method of ['a', 'b', 'a']) metrics.histogram('delay_seconds', 'Delays.', { method }).observe(1);
      assert.equal(lines, 1);
    }
  });

  it('break nothing when they throw, and the error is logged', () => {
    const fail = (): never => {
      throw new Error('a metric with the name calls_total has already been registered');
    };
    const broken: Metrics = { counter: fail, gauge: () => ({ set: fail }), histogram: fail };
    const logged: unknown[] = [];
    const metrics = protectMetrics(broken, { error: (_text, fields) => void logged.push(fields?.['name']) });
    metrics.counter('calls_total', 'Calls.').add();
    metrics.gauge('members', 'Members.').set(1);
    assert.deepEqual(logged, ['calls_total', 'members']);
  });
});
