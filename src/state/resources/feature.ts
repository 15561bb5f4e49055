/**
 * Declares the feature `resources`. A resource is a YAML document, such as a rule, a bridge or an account, that
 * `scalebus apply` stores in the registry. Each node that it selects runs it, so a cluster can be changed without a
 * restart.
 */
import { defineFeature, extend, type Feature } from '../../host/feature.js';
import { tenantParts } from '../../host/tenant-part.js';
import { registry } from '../registry/feature.js';
import { streams } from '../streams/feature.js';
import { sinks } from '../sinks/feature.js';
import { NodeResources, type RunningResources } from './node-resources.js';
import type { ResourcesHostOptions } from './start.js';
import { placement } from '../placement/feature.js';

/** Documents that change a running cluster. */
export const resources: Feature<RunningResources, NodeResources, ResourcesHostOptions> = defineFeature({
  name: 'resources',
  uses: [placement, registry, sinks, streams],
  load: () => import('./start.js'),
  kinds: () => import('./kinds.js'),
  documents: () => import('./kinds.js'),
  operations: () => import('./operations.js'),
  extensions: [extend(tenantParts, () => import('./tenant-part.js'))],
  api: (host) => new NodeResources(() => host.use(resources), host.startup),
  onRunning: (host) => {
    host.api(registry).whenPresent(() => host.api(resources).start());
    // The registry may be unreachable. If this node has resources stored from an earlier run, start them without
    // waiting for it.
    if ((host.storage?.state.table('resources').size ?? 0) > 0) host.api(resources).start();
  },
});
