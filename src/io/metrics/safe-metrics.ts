import type { Logger } from '../../base/logger.ts';
import type { MetricLabels, Metrics } from './api.ts';

/**
 * Wraps the `Metrics` of a program, so that an error thrown by them is logged and does not affect any event or call.
 */
export function protectMetrics(metrics: Metrics, logger: Pick<Logger, 'error'>): Metrics {
  const attempt = <T>(name: string, run: () => T): T | undefined => {
    try {
      return run();
    } catch (error) {
      logger.error('the metrics of this program threw, so a number is missing: correct them', { name, error });
      return undefined;
    }
  };
  // A program that has no use for histograms may have a stub that always throws. Log it only once.
  const broken = new Set<string>();
  const attemptUntilBroken = <T>(name: string, run: () => T): T | undefined => {
    try {
      return broken.has(name) ? undefined : run();
    } catch (error) {
      broken.add(name);
      logger.error('a histogram of this program threw, so it gets no more values: correct it', { name, error });
      return undefined;
    }
  };
  return {
    counter: (name, help, labels) => {
      const counter = attempt(name, () => metrics.counter(name, help, labels));
      return { add: (count) => attempt(name, () => counter?.add(count)) };
    },
    gauge: (name, help, labels) => {
      const gauge = attempt(name, () => metrics.gauge(name, help, labels));
      return { set: (value) => attempt(name, () => gauge?.set(value)) };
    },
    histogram: (name, help, labels, buckets) => {
      const histogram = attemptUntilBroken(name, () => metrics.histogram(name, help, labels, buckets));
      return { observe: (value) => attemptUntilBroken(name, () => histogram?.observe(value)) };
    },
    forget: (name: string, labels: MetricLabels) => attempt(name, () => metrics.forget?.(name, labels)),
  };
}
