import type { FeatureHost } from '../../host/feature.js';
import { NodeRollouts } from './node-rollouts.js';
import { rolloutHandlers } from './rollout-service.js';
import { rolloutContract } from './wires.js';

/** Lets a node answer for rollouts, and lead them. */
export function start(host: FeatureHost): NodeRollouts {
  const rollouts = new NodeRollouts(host);
  host.rpc.register(rolloutContract, rolloutHandlers(host, rollouts), { id: 'node' });
  return rollouts;
}
