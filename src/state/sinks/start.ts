import type { FeatureHost, RunningFeature } from '../../host/feature.js';
import { nodeSinksOf } from './api/durable-publisher-of.js';

/** Begins to follow the sinks of the cluster, and to serve those of this node. */
export function start(host: FeatureHost): RunningFeature {
  const sinks = nodeSinksOf(host);
  sinks.start();
  return { stop: () => sinks.stop() };
}
