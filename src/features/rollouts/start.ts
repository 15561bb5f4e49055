import type { FeatureHost } from '../../host/feature.ts';
import { NodeRollouts } from './node-rollouts.ts';
import { rolloutHandlers } from './rollout-service.ts';
import { rolloutContract } from './wires.ts';

/** Registers the rollout service on this node, and enters the node in the leader election. */
export function start(host: FeatureHost): NodeRollouts {
  const rollouts = new NodeRollouts(host);
  host.rpc.register(rolloutContract, rolloutHandlers(host, rollouts), { id: 'node' });
  return rollouts;
}
