import type { FeatureHost } from '../../host/feature.js';
import { NodeRollouts } from './node-rollouts.js';
import { rolloutHandlers } from './rollout-service.js';
import { rolloutContract } from './wires.js';

/** Registers the rollout service on this node, and enters the node in the leader election. */
export function start(host: FeatureHost): NodeRollouts {
  const rollouts = new NodeRollouts(host);
  host.rpc.register(rolloutContract, rolloutHandlers(host, rollouts), { id: 'node' });
  return rollouts;
}
