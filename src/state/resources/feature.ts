/**
 * Declares the feature `resources`. A resource is a YAML document, such as a rule, a bridge or an account, that
 * `scalebus apply` stores in the registry. Each node that it selects runs it, so a cluster can be changed without a
 * restart.
 */
import { defineFeature, extend, type Feature } from '../../host/feature.ts';
import { tenantParts } from '../../host/tenant-part.ts';
import { registry } from '../registry/feature.ts';
import { streams } from '../streams/feature.ts';
import { sinks } from '../sinks/feature.ts';
import { NodeResources, type RunningResources } from './node-resources.ts';
import type { ResourcesHostOptions } from './start.ts';
import { placement } from '../placement/feature.ts';

/** Documents that change a running cluster. */
export const resources: Feature<RunningResources, NodeResources, ResourcesHostOptions> = defineFeature({
  name: 'resources',
  uses: [placement, registry, sinks, streams],
  load: () => import('./start.ts'),
  kinds: () => import('./kinds.ts'),
  documents: () => import('./kinds.ts'),
  operations: () => import('./operations.ts'),
  extensions: [extend(tenantParts, () => import('./tenant-part.ts'))],
  api: (host) => new NodeResources(() => host.use(resources), host.startup),
  onRunning: (host) => {
    host.api(registry).whenPresent(() => host.api(resources).start());
    // The registry may be unreachable. If this node has resources stored from an earlier run, start them without
    // waiting for it.
    if ((host.storage?.state.table('resources').size ?? 0) > 0) host.api(resources).start();
  },
});
