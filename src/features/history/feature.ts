import { defineFeature, extend, type FeatureHost } from '../../host/feature.ts';
import { tenantParts } from '../../host/tenant-part.ts';
import { resources } from '../../state/resources/feature.ts';
import { streams } from '../../state/streams/feature.ts';
import { bridges } from '../bridges/feature.ts';
import { recordedHistory } from '../devices/api/recorded-history.ts';
import { devices } from '../devices/feature.ts';
import { createHistoryClient } from './history-client.ts';
import { historyRef } from './load-history.ts';
import type { HistoryHostOptions } from './start.ts';
import { watchOrphanedInbox } from './watch-orphaned-inbox.ts';

/** Records the readings and timeline of devices. It starts with the `history` option, or with a `history` resource. */
export const history = defineFeature({
  ...historyRef,
  needs: [streams],
  uses: [resources, devices, bridges],
  stops: 'storage',
  load: () => import('./start.ts'),
  kinds: () => import('./kinds.ts'),
  documents: () => import('./kinds.ts'),
  operations: () => import('./operations.ts'),
  extensions: [
    extend(tenantParts, () => import('./tenant-part.ts')),
    extend(recordedHistory, () => import('./device-history.ts')),
  ],
  api: createHistoryClient,
  onJoined: async (host: FeatureHost<HistoryHostOptions>) => {
    if ((host.options.history ?? false) !== false) await host.use(historyRef);
    else host.parts.access.hasHistory = () => host.clusterParts.rpc.instances('scalebus.history').length > 0;
  },
  onRunning: (host: FeatureHost<HistoryHostOptions>) => {
    // A node without the option can still hold the inbox (the stream of incoming reports) of a history that no node
    // runs.
    if ((host.options.history ?? false) === false) watchOrphanedInbox(host);
  },
});
