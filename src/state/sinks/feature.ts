import { defineFeature, extend, type Feature, type RunningFeature } from '../../host/feature.ts';
import { tenantParts } from '../../host/tenant-part.ts';
import { registry } from '../registry/feature.ts';
import { clusterDataOf } from './api/cluster-data.ts';

/**
 * Delivers events that need an acknowledgement, such as device reports, to their *sinks*: the streams, bridges and
 * rules that select them. It starts with each node that has a data directory, and on other nodes at its first use.
 */
export const sinks: Feature<RunningFeature, unknown, unknown> = defineFeature({
  // Names that are stored or sent call a sink a `taker`.
  name: 'takers',
  uses: [registry],
  stops: 'last',
  load: () => import('./start.ts'),
  extensions: [extend(tenantParts, () => import('./tenant-part.ts'))],
  onJoined: async (host) => {
    if (host.storage !== undefined) await host.use(sinks);
    else clusterDataOf(host).start();
  },
});
