import { defineFeature, extend, type FeatureHost } from '../../host/feature.ts';
import { registry } from '../../state/registry/feature.ts';
import { sinks } from '../../state/sinks/feature.ts';
import { streamsExtension } from '../../state/streams/api/extension.ts';
import { streams } from '../../state/streams/feature.ts';
import { serviceOverrides } from '../devices/api/device-services.ts';
import { devices } from '../devices/feature.ts';
import type { EdgeHostOptions } from './start.ts';

/**
 * The edge feature, with both of its sides. An edge is a node or cluster at a remote site, which records streams
 * locally and sends them to its hub, the central cluster, whenever that is reachable.
 */
export const edge = defineFeature({
  name: 'edge',
  uses: [registry, sinks, streams, devices],
  operations: () => import('./operations.ts'),
  extensions: [
    extend(streamsExtension, () => import('./start.ts')),
    extend(serviceOverrides, () => import('./device-requests/hub-responses.ts')),
  ],
  // Start eagerly, because an edge must reach its hub, and the edges of a hub may call immediately.
  onJoined: async (host: FeatureHost<EdgeHostOptions>) => {
    if (host.options.edge !== undefined || host.options.access.accounts.size > 0) await host.use(streams);
  },
});
