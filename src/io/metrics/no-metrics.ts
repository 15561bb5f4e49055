import type { Counter, Gauge, Histogram, Metrics } from './api.ts';

const counter: Counter = { add: () => undefined };
const gauge: Gauge = { set: () => undefined };
const histogram: Histogram = { observe: () => undefined };

/** Counts nothing. The default if no metrics are given. */
export const noMetrics: Metrics = {
  counter: () => counter,
  gauge: () => gauge,
  histogram: () => histogram,
};
