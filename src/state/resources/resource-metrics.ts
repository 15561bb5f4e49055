import { declareGauge } from '../../io/metrics/declared-metric.ts';

/** The metrics of resources. */
export const resourceMetrics = {
  /** The value is the same on all healthy nodes. */
  revision: declareGauge('scalebus_resources_revision', 'The last revision that this node has applied'),
  /** `starting`, `ready`, `failed`, `unused`. */
  states: declareGauge<'state'>('scalebus_resources', 'Resources that select this node, by state'),
};
