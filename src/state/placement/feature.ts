import { ClusterError } from '../../base/errors.js';
import { copiesOf } from '../../host/copies.js';
import { defineFeature, type Feature } from '../../host/feature.js';
import type { HostNode } from '../../host/host-node.js';
import { hostOf } from '../../host/host-of.js';
import type { HostParts } from '../../host/host-parts.js';
import { registry } from '../registry/feature.js';
import { sinks } from '../sinks/feature.js';
import type { Placement } from './api.js';
import { hasStoredRole } from './api/stored-roles.js';
import { folderContract } from './folder-contract.js';
import type { PlacementHostOptions, RunningPlacement } from './start.js';

/** One owner and one follower for each key. */
export const placement: Feature<RunningPlacement, unknown, PlacementHostOptions> = defineFeature({
  name: 'placement',
  uses: [registry, sinks],
  startsWhileDraining: true,
  load: () => import('./start.js'),
  onJoined: async (host) => {
    const state = host.storage?.state;
    if (state === undefined) return;
    host.clusterParts.rpc.register(
      folderContract,
      { ends: async ({ role }) => (hasStoredRole(state, role) ? (await host.use(placement)).readEnds(role) : []) },
      { id: 'node' },
    );
    // Rules of other nodes may need this one for their replicas.
    if (copiesOf(host) !== undefined) await host.use(placement);
  },
});

/** What a module that is built on a node takes from it: a gateway, a rule runner, a module of the program. */
export interface NodeParts extends HostParts {
  /**
   * Placement finds one node that owns each key, and keeps a replica on another one. This node takes part from the first call on. Rejects with
   * `not-started` before `start()` has resolved.
   */
  placement(): Promise<Placement>;
}

/** The parts of a node as programs get them. */
export function partsOf(node: HostNode): NodeParts {
  return { ...node.parts, placement: () => placementOf(node) };
}

/** See `NodeParts.placement`. */
export async function placementOf(node: HostNode): Promise<Placement> {
  if (node.state === 'starting') {
    throw new ClusterError('not-started', `node ${node.name} is starting; await start() first`);
  }
  return (await hostOf(node).use(placement)).placement;
}
