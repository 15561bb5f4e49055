import type { FeatureHost, RunningFeature } from '../../host/feature.js';
import { nodeTakersOf } from './api/keeper-of.js';

/** Begins to follow the takers of the cluster, and to serve those of this node. */
export function start(host: FeatureHost): RunningFeature {
  const takers = nodeTakersOf(host);
  takers.start();
  return { stop: () => takers.stop() };
}
