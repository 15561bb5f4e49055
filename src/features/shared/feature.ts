import { defineFeature, type Feature } from '../../host/feature.ts';
import { findStoringMembers } from '../../host/member-traits.ts';
import { hasStoredRole, watchRole } from '../../state/placement/api/stored-roles.ts';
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
    const { storage, clusterParts } = host;
    if (storage !== undefined && hasStoredRole(storage.state, roleName)) join();
    // As soon as any node uses shared data, all data nodes hold its replicas, or all nodes if none has data.
    else {
      watchRole(clusterParts.placementTable, roleName, () => {
        if (storage !== undefined || findStoringMembers(clusterParts).length === 0) join();
      });
    }
  },
});
