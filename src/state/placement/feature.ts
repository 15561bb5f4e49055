import { ClusterError } from '../../base/errors.ts';
import { replicationFactorOf } from '../../host/replication-factor.ts';
import { defineFeature, type Feature } from '../../host/feature.ts';
import type { HostNode } from '../../host/host-node.ts';
import { hostOf } from '../../host/host-of.ts';
import { registry } from '../registry/feature.ts';
import { sinks } from '../sinks/feature.ts';
import type { Placement } from './api.ts';
import { hasStoredRole, whenAnyRole } from './api/stored-roles.ts';
import { dataDirectoryContract } from './data-directory-contract.ts';
import type { PlacementHostOptions, RunningPlacement } from './start.ts';

/** The placement feature, which gives each key an owner and followers. */
export const placement: Feature<RunningPlacement, unknown, PlacementHostOptions> = defineFeature({
  name: 'placement',
  uses: [registry, sinks],
  startsWhileDraining: true,
  load: () => import('./start.ts'),
  onJoined: async (host) => {
    const state = host.storage?.state;
    if (state === undefined) return;
    // Lets other nodes query the newest stored change of each slot. Placement is started for that only if the role is
    // on this disk.
    host.clusterParts.rpc.register(
      dataDirectoryContract,
      {
        ends: async ({ role }) => (hasStoredRole(state, role) ? (await host.use(placement)).readEnds(role) : []),
        slots: async ({ role }) =>
          hasStoredRole(state, role) ? (await host.use(placement)).readSlots(role) : undefined,
      },
      { id: 'node' },
    );
    // The rules and objects of other nodes may need this node for their replicas.
    if (replicationFactorOf(host) !== undefined) await host.use(placement);
    else {
      whenAnyRole(host.clusterParts.placementTable, () => {
        host.use(placement).catch((error: unknown) => {
          const level = host.stopRequested.cancelled ? 'debug' : 'error';
          host.environment.logger[level]('this node keeps no replicas for other nodes', { error });
        });
      });
    }
  },
});

/** Returns placement, in which this node takes part from the first call on. Rejects with `not-started` during the start. */
export async function placementOf(node: HostNode): Promise<Placement> {
  if (node.state === 'starting') {
    throw new ClusterError('not-started', `node ${node.name} is starting; await start() first`);
  }
  return (await hostOf(node).use(placement)).placement;
}
