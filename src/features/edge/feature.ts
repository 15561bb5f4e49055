import { defineFeature, extend, type FeatureHost } from '../../host/feature.js';
import { registry } from '../../state/registry/feature.js';
import { sinks } from '../../state/sinks/feature.js';
import { streamsExtension } from '../../state/streams/api/extension.js';
import { streams } from '../../state/streams/feature.js';
import { serviceOverrides } from '../devices/api/device-services.js';
import { devices } from '../devices/feature.js';
import type { EdgeHostOptions } from './start.js';

/**
 * The edge feature, with both of its sides. An edge is a node or cluster at a remote site, which records streams
 * locally and sends them to its hub, the central cluster, whenever that is reachable.
 */
export const edge = defineFeature({
  name: 'edge',
  uses: [registry, sinks, streams, devices],
  operations: () => import('./operations.js'),
  extensions: [
    extend(streamsExtension, () => import('./start.js')),
    extend(serviceOverrides, () => import('./device-requests/hub-responses.js')),
  ],
  // Start eagerly, because an edge must reach its hub, and the edges of a hub may call immediately.
  onJoined: async (host: FeatureHost<EdgeHostOptions>) => {
    if (host.options.edge !== undefined || host.options.access.accounts.size > 0) await host.use(streams);
  },
});
