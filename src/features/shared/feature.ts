import { replicationFactorOf } from '../../host/replication-factor.ts';
import { defineFeature, type Feature } from '../../host/feature.ts';
import { RoleSuccession } from '../../state/placement/api/role-succession.ts';
import { hasStoredRole } from '../../state/placement/api/stored-roles.ts';
import { placement } from '../../state/placement/feature.ts';
import type { SharedData } from './api.ts';
import { createSharedData } from './create-shared-data.ts';
import type { SharedClient } from './shared-client.ts';
import { roleName } from './shared-wire.ts';

/** Maps, counters, sets and queues that all nodes read and change. */
export const shared: Feature<SharedClient, SharedData, unknown> = defineFeature({
  name: 'shared',
  needs: [placement],
  load: () => import('./start.ts'),
  api: (host) => createSharedData(() => host.use(shared)),
  onRunning: (host) => {
    // Starts the feature, so that this node stores shared data even if its own program does not use any.
    const join = (): void => {
      if (host.stopping.aborted) return;
      host.use(shared).catch((error: unknown) => {
        const level = host.stopRequested.cancelled ? 'debug' : 'error';
        host.environment.logger[level]('this node keeps no replicas of shared data', { error });
      });
    };
    // A node that took over data from a leaving node has it on disk, even if its own program never uses it.
    const isStored = host.storage !== undefined && hasStoredRole(host.storage.state, roleName);
    // With replication (the option `copies`), every node starts the feature, because a write needs replicas on other
    // nodes even if only one node uses shared data.
    //
    // A node with neither stored data nor replication does not start it now. It only registers `join` with
    // `RoleSuccession`, which calls it when a stopping node needs another node to take over its shared data.
    if (isStored || replicationFactorOf(host) !== undefined) join();
    else new RoleSuccession(host.clusterParts.placementTable, roleName).offer(join);
  },
});
