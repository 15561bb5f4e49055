import assert from 'node:assert/strict';
import { declareCounter, declareGauge } from '../../../src/io/metrics/declared-metric.ts';
import { metricsToText } from '../../../src/io/metrics/metrics-text.ts';
import { noMetrics } from '../../../src/io/metrics/no-metrics.ts';
import { ProcessMetrics } from '../../../src/io/metrics/process-metrics.ts';

describe('a declared metric', () => {
  const events = declareCounter<'job' | 'event'>('scalebus_events_total', 'Events');
  const size = declareGauge('scalebus_size', 'Size');

  it('makes its series with its name, kind and help', () => {
    const metrics = new ProcessMetrics();
    events.in(metrics, { job: 'a', event: 'done' }).add(2);
    size.in(metrics).set(3);
    const text = metricsToText(metrics.snapshot());
    assert.match(text, /^# HELP scalebus_events_total Events\n# TYPE scalebus_events_total counter\n.*job="a".* 2$/m);
    assert.match(text, /^# HELP scalebus_size Size\n# TYPE scalebus_size gauge\nscalebus_size 3$/m);
  });

  it('makes readings, with empty labels if it has none', () => {
    assert.deepEqual(size.reading(3), { name: size.name, help: 'Size', labels: {}, value: 3 });
    const reading = events.reading({ done: 2 }, { job: 'a' });
    assert.deepEqual(reading, { name: events.name, help: 'Events', labels: { job: 'a' }, events: { done: 2 } });
  });

  it('does not compile with undeclared or missing labels', () => {
    const more = { job: 'a', event: 'done', node: 'n' };
    // @ts-expect-error: a label is missing
    events.in(noMetrics, { job: 'a' });
    // @ts-expect-error: a label is not declared
    events.in(noMetrics, more);
    // @ts-expect-error: it has no labels
    size.in(noMetrics, { job: 'a' });
    // @ts-expect-error: it has no label `event`
    declareCounter('scalebus_plain_total', 'Plain').reading({ done: 1 });
  });
});
