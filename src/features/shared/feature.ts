import { copiesOf } from '../../host/copies.js';
import { defineFeature, type Feature } from '../../host/feature.js';
import { placement } from '../../state/placement/feature.js';
import type { SharedData } from './api.js';
import { createSharedData } from './create-shared-data.js';
import type { SharedClient } from './shared-client.js';

/** Maps, counters, sets and queues that all nodes read and change. */
export const shared: Feature<SharedClient, SharedData, unknown> = defineFeature({
  name: 'shared',
  needs: [placement],
  load: () => import('./start.js'),
  api: (host) => createSharedData(() => host.use(shared)),
  onRunning: (host) => {
    // A change needs other replicas, also where only one node uses shared data.
    if (copiesOf(host) === undefined) return;
    host.use(shared).catch((error: unknown) => {
      const level = host.stopAsked.cancelled ? 'debug' : 'error';
      host.environment.logger[level]('this node keeps no replicas of shared data', { error });
    });
  },
});
