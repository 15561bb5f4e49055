import type { FeatureHost, RunningFeature } from '../../host/feature.ts';
import { nodeSinksOf } from './api/node-sinks-of.ts';

/**
 * Starts watching the *sinks* of the cluster, and receiving events for those of this node. A sink is a stream, rule or
 * bridge that must have a report before it is acknowledged.
 */
export function start(host: FeatureHost): RunningFeature {
  const sinks = nodeSinksOf(host);
  sinks.start();
  return { stop: () => sinks.stop() };
}
