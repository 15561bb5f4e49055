import { defineFeature, extend, type FeatureHost } from '../../host/feature.js';
import { tenantParts } from '../../host/tenant-part.js';
import { resources } from '../../state/resources/feature.js';
import { streams } from '../../state/streams/feature.js';
import { bridges } from '../bridges/feature.js';
import { recordedHistory } from '../devices/api/recorded-history.js';
import { devices } from '../devices/feature.js';
import { createHistoryClient } from './history-client.js';
import { historyRef } from './load-history.js';
import type { HistoryHostOptions } from './start.js';
import { watchOrphanedInbox } from './watch-orphaned-inbox.js';

/** Records the readings and timeline of devices. It starts with the `history` option, or with a `history` resource. */
export const history = defineFeature({
  ...historyRef,
  needs: [streams],
  uses: [resources, devices, bridges],
  stops: 'storage',
  load: () => import('./start.js'),
  kinds: () => import('./kinds.js'),
  documents: () => import('./kinds.js'),
  operations: () => import('./operations.js'),
  extensions: [
    extend(tenantParts, () => import('./tenant-part.js')),
    extend(recordedHistory, () => import('./device-history.js')),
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
